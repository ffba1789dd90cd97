select {schema}.outbox_fire_schedule_v1($1, $2, $3, $4, $5, $6, $7::json, $8::json)
