select {schema}.outbox_change_events_v1($1, $2, /*unescape*/($3), $4)
