select {schema}.outbox_save_schedule_v1($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14::json, $15::json, $16::bigint::int)
