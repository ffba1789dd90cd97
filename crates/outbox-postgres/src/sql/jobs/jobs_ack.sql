-- Returns one row per job type. The result is sent while the queue is locked, so it must fit the socket buffers.
select queue, /*escape*/(job_type) as job_type, array_agg(n) as places, array_agg(retry_count) as retry_counts,
  array_agg(seconds) as seconds
from {schema}.outbox_ack_jobs_v1($1, $2, $3) acked group by queue, acked.job_type
