select queue, /*escape*/(job_type) as job_type, retry_count, seconds from {schema}.outbox_take_acked_v1($1, $2)
