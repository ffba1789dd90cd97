select {schema}.outbox_begin_action_v1($1, $2, $3)
