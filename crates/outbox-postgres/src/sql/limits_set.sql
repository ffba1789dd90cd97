select {schema}.outbox_set_limits_v1($1, $2, $3, $4::int)
