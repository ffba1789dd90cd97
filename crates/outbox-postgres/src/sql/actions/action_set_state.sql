select {schema}.outbox_set_action_state_v1($1, $2, $3, $4, $5, $6)
