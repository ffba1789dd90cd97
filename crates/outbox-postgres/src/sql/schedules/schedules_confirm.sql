select {schema}.outbox_confirm_schedules_v1($1, $2, $3)
