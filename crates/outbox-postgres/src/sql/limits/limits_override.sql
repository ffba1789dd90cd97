select {schema}.outbox_override_limits_v1(/*unescape*/($1), $2, $3, $4, $5::int, $6, $7, $8)
