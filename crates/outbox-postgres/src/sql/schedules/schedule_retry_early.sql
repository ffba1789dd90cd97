select {schema}.outbox_retry_early_v1($1, $2::bigint::int, $3)
