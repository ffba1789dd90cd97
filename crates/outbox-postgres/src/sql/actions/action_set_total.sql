select {schema}.outbox_set_action_total_v1($1, $2, $3, $4)
