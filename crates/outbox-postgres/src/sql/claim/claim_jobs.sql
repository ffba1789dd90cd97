-- Selects jobs and leases them. The parameters up to $21 are those of claim.sql. Returns one row with the outcome and the jobs'
-- tokens, or no row if the queue's policy is no longer $22. The client then reads the jobs with claim_read_jobs.sql. Jobs that were
-- lost at least $26 times are snoozed again, unless $26 is NULL.
--
-- Conditions read parameters through subqueries. Otherwise a plan for the actual values looks cheaper, and
-- PostgreSQL plans the statement again for every claim.
with selected as materialized (
  select *
  from {schema}.outbox_claim_v4($1, $2, true, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16,
    $17::jsonb, $18, $19, $20, $21)
  where (select job_policy from {schema}.outbox_queues where queue = $1) = $22)
select outcome, job_tokens, waited_seconds, more, missed, next_due_us, limit_wait_us, next_epoch, next_from, next_due_from,
  next_block_from, next_search_from::text, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from,
  next_unclaimable_rows,
  -- Commit asynchronously. The statement that reads the jobs waits for the flush instead, without holding the queue lock.
  pg_catalog.set_config('synchronous_commit', 'off', true)
from selected, lateral (
  select array_agg(job_token) as job_tokens, array_agg(date_part('epoch', made_at) - date_part('epoch', due_at)) as waited_seconds
  from {schema}.outbox_lease_jobs_v3($1, $4, $5, coalesce(locations, '{}'), $24, $25, $2, $23, next_block_from, $11)
  where case when event_lost_count >= (select $26)
    then {schema}.outbox_settle_job_v1(event_id, job_token, $2, $3, 'H', $27, $28) <> 'ok' else true end) leased
