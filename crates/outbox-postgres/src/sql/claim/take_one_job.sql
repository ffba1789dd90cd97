-- Acks at most one job, and leases the next one. The parameters and the columns are those of take_jobs.sql.
select {event_columns}, $4 + 1 as job_token,
  outcome, pg_catalog.clock_timestamp() as made_at, more, null::bigint as missed, next_due_us, null::bigint as limit_wait_us,
  $13 as next_epoch, next_from, pg_catalog.now() as next_due_from, $16 as next_block_from, $17 as next_search_from,
  pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from, $21 as next_unclaimable_rows,
  case when acked_queue is not null then '{1}'::bigint[] end as acked_numbers, array[acked_queue] as acked_queues,
  array[acked_type] as acked_types, array[acked_retry_count] as acked_retry_counts, array[acked_seconds] as acked_seconds
from {schema}.outbox_take_one_job_v1($1, $4, $5, $22, $23, $24, $25, $13, $14, $15, $16, $18, $19, $20, $26[1], $27[1], $28[1])
