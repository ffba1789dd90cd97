select {schema}.outbox_add_action_events_v1($1, $2, $3, $4, $5, /*unescape*/($6))
