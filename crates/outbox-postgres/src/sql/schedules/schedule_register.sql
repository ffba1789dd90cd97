select {schema}.outbox_register_schedule_v1($1)
