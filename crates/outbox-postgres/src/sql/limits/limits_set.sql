select {schema}.outbox_set_limits_v2($1, $2, $3, $4::int, $5)
