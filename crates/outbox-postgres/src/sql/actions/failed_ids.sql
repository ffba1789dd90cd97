select failed_id, failed_seq from {schema}.outbox_failed_v1($1, /*unescape*/($2), $3, $4)
