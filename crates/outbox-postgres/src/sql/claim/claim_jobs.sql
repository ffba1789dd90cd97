-- Selects jobs with one of the two claim functions, and leases them. The parameters up to $18 are those of claim.sql.
-- Returns one row with the outcome and the jobs' tokens, or no row if the queue's policy is no longer $19. The client then reads
-- the jobs with claim_read_jobs.sql. Jobs that were lost at least $24 times are snoozed again, unless $24 is NULL.
--
-- Conditions read parameters through subqueries. Otherwise a plan for the actual values looks cheaper, and
-- PostgreSQL plans the statement again for every claim.
with cursor as materialized (
  select epoch, case when epoch = $16 then $8 else 0 end as seq_from,
    case when epoch = $16 then $9 else '-infinity' end as due_from, case when epoch = $16 then $13 else 0 end as block_from
  from (select {schema}.outbox_cursor_epoch_v1() as epoch offset 0) it
  where (select job_policy from {schema}.outbox_queues where queue = $1) = $19),
selected as materialized (
  select outcome, next_from, next_due_from, next_watch, next_watch_from, next_watch_due_from, next_block_from, next_retry_from,
    next_due_us, made_at, missed, more, epoch, event_ctid as cc
  from cursor,
    {schema}.outbox_claim_v3($1, $2, $3, null, $5, $6, $7, seq_from, due_from, $10, $11, $12, block_from, $14, $15, $5, $5, $17, $18)
  where (select $20)
  union all
  select outcome, next_from, next_due_from, next_watch, next_watch_from, next_watch_due_from, next_block_from, next_retry_from,
    next_due_us, made_at, missed, more, epoch, event_ctid
  from cursor,
    {schema}.outbox_claim_unordered_v2($1, $2, $3, null, $5, $6, $7, seq_from, due_from, $10, $11, $12, block_from, $17, $18)
  where not (select $20))
select outcome, next_from, next_due_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from,
  next_watch_due_from, next_block_from, next_retry_from, next_due_us, made_at, missed, more,
  null::bigint as held_rows, epoch, job_tokens, waited_seconds,
  -- Commit asynchronously. The statement that reads the jobs waits for the flush instead, without holding the queue lock.
  pg_catalog.set_config('synchronous_commit', 'off', true)
-- The LIMIT keeps the estimated cost below the threshold for JIT, which stays enabled behind a pooler.
from (select * from selected where outcome is not null limit 1) summary, lateral (
  select array_agg(job_token) as job_tokens, array_agg(date_part('epoch', made_at) - date_part('epoch', due_at)) as waited_seconds
  from {schema}.outbox_lease_jobs_v2($1, $2, $3, array(select cc from selected where outcome is null), $22, $23, $20, $21,
    next_block_from)
  where case when event_lost_count >= (select $24)
    then {schema}.outbox_settle_job_v1(event_id, job_token, $20, $14, 'H', $25, $26) <> 'ok' else true end) leased
