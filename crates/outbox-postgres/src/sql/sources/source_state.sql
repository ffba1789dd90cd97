select token, seen from {schema}.outbox_source_state_v1($1)
