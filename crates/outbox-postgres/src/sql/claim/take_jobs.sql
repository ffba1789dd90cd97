-- Acks the jobs $26 to $28, and leases the next ones. The other parameters are those of claim_jobs.sql.
select {event_columns}, job_token,
  outcome, job_count, made_at, more, null::bigint as missed, next_due_us, limit_wait_us, $13 as next_epoch, next_from, next_due_from,
  next_block_from, $17 as next_search_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from,
  $21 as next_unclaimable_rows, acked_numbers, acked_queues, acked_types, acked_retry_counts, acked_seconds
from {schema}.outbox_take_jobs_v1($1, $4, $5, $22, $2, $23, $24, $25, $11, $7, $13, $14, $15, $16, $18, $19, $20, $26, $27, $28)
