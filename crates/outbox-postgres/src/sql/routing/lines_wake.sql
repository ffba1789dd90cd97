select woken_count, last_seq from {schema}.outbox_wake_lines_v1($1, $2, $3, $4, $5, $6)
