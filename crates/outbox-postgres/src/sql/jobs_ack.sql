select n, queue, /*escape*/(job_type) as job_type, retry_count, seconds from {schema}.outbox_ack_jobs_v1($1, $2, $3)
