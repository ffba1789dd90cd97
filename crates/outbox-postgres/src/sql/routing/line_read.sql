select seq, /*escape*/(event_type) as event_type, retry_count from {schema}.outbox_read_line_v1($1, $2, $3, $4, $5, $6)
