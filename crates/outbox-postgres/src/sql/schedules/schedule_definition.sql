select {schema}.outbox_schedule_definition_v1($1)
