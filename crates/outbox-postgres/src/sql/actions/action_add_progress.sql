select {schema}.outbox_count_action_events_v1($1, $2, $3, $4)
