select id, /*escape*/(target) as target from {schema}.outbox_selected_events_v1($1)
