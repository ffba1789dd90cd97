select {event_columns}, job_token from {schema}.outbox_read_jobs_v1($1)
