-- Acks the jobs $24 to $26, and leases the next ones. The other parameters are those of claim_jobs.sql.
select {event_columns}, job_token,
  outcome, next_from, next_due_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from,
  next_block_from, null::timestamptz as next_retry_from, next_due_us, made_at, null::bigint as missed, null::bigint as held_rows,
  more, $16 as epoch, job_count, acked_numbers, acked_queues, acked_types, acked_retry_counts, acked_seconds
from {schema}.outbox_take_jobs_v1($1, $2, $3, $19, $20, $21, $22, $23, $6, $18, $16, $8, $9, $10, $11, $12, $13, $24, $25, $26)
