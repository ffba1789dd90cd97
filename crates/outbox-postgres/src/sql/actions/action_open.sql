select {schema}.outbox_open_action_v1($1, $2, $3, $4, $5, $6, $7, $8, $9)
