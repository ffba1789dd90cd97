-- Returns the oldest unfinished row of each kind in queue $1. OutstandingWork in outbox-store describes the kinds. At most $2
-- rows are read per index, or $4 failed rows. The queue has no ready rows below seq $3. $5 and $6 begin the reasons of a
-- returned job, and $7 is OutstandingWork::SEVERAL. The types $8 have succeeded $9 milliseconds ago.
--
-- The scalar and lateral subqueries force one index lookup per row, which a join would leave to the planner.
with this as materialized (
  select name, exists (select from {schema}.outbox_queues where queue = name and job_policy is not null) as has_jobs
  from (select /*unescape*/($1)::text as name) parameter),
ready as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, created_at, updated_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null order by seq limit $2),
due as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' and available_at <= now()
  order by available_at, seq limit $2),
parked as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at is not null
  order by aggregate_type, aggregate_id, seq limit $2),
-- The keys that have a parked row, each with its first such row. A requeue resets that row's updated_at, and the start of a job
-- resets the key's `since`, so the earlier time counts.
waiting_keys as materialized (
  select b.*, follower.id as follower_id, follower.seq as follower_seq,
    least(follower.updated_at, greatest(b.since, follower.created_at)) as waits_since
  from (
    select * from {schema}.outbox_blocked_keys where queue = /*unescape*/($1) and no > 0 order by no limit $2) b
  cross join lateral (
    select id, seq, created_at, updated_at from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq >= b.follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
    order by seq limit 1) follower),
blockers as materialized (
  select b.aggregate_type, b.aggregate_id, b.hold_after as seq, b.since as blocked_since, b.waits_since, head.*
  from waiting_keys b left join lateral (
    (select id, status, updated_at, available_at, held_since, failed_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and settled_at is null and available_at is not null)
    union all
    (select id, status, updated_at, available_at, held_since, failed_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and failed_at is not null)
    limit 1) head on true
  where not released),
tried as materialized (
  select * from this, (values ('failed', $4), ('snoozed', $2)) kinds(kind, max_rows),
    {schema}.outbox_ages_v1(name, kind, max_rows) with ordinality age, lateral (
      select seq, aggregate_type, aggregate_id, coalesce(event_type, '') as event_type, retry_count, lost_count, settled_at,
        now() - least(now(), case status when 'PROCESSING' then greatest(updated_at, last_at) end) as running_for
      from {schema}.outbox_tasks where id = age.id offset 0) t where settled_at is null),
-- A run may well succeed, so its time counts only once it has failed.
failed as (select *, first_at + running_for as since from tried where kind = 'failed'),
-- Cancelled and discarded rows are in the same index.
published as materialized (
  select * from (
    select coalesce(event_type, '') as event_type, settled_at, status, receipt from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is not null and failed_at is null order by settled_at desc limit $2) settled
  where status = 'PUBLISHED' and left(receipt, 12) is distinct from 'merged into '),
successes as materialized (
  select event_type, max(times[1]) as succeeded_at, max(times[$7]) as several_succeeded_at from (
    select event_type, array_agg(settled_at order by settled_at desc) as times from published group by 1
    union all select event_type, array_agg(now() - ms * interval '1 ms' order by ms)
    from unnest(/*unescape_each*/($8)::text[], $9::bigint[]) reported(event_type, ms) group by 1) sources group by 1),
found (kind, since, id, seq, aggregate_type, aggregate_id) as (
  (select 'delivered', settled_at, null::uuid, 0::bigint, '', '' from published limit 1)
  union all
  (select 'ready', created_at, id, seq, aggregate_type, aggregate_id from ready
    where status in ('PENDING', 'PROCESSING') order by seq limit 1)
  union all
  select 'unchanged', updated_at, id, seq, aggregate_type, aggregate_id from ready
  union all
  select 'due', available_at, id, seq, aggregate_type, aggregate_id from due where status in ('PENDING', 'PROCESSING')
  union all
  select case when released then 'unblocked' else 'blocked' end, waits_since, follower_id, follower_seq, aggregate_type, aggregate_id
  from waiting_keys
  union all
  select case when failed_at is not null then 'failed_blocker'
      when has_jobs and status = 'PROCESSING' then 'running_blocker' else 'other_blocker' end,
    -- The blocking event has held up its key since its first run, unless it now waits in the backlog itself.
    greatest(waits_since, coalesce(failed_at,
      least(((select jsonb_object_agg(seq, first_at order by first_at desc) from tried) ->> seq::text)::timestamptz,
          case when has_jobs or b.id is null then blocked_since else updated_at end)
        + (now() - least(greatest(coalesce(available_at, now()), 'epoch'), now())))),
    b.id, seq, b.aggregate_type, b.aggregate_id
  from this, blockers b where has_jobs or held_since is null
  union all
  select 'stranded', updated_at, id, seq, aggregate_type, aggregate_id from (
    select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from ready where status = 'PROCESSING'
    union select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from due where status = 'PROCESSING'
    union select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from parked where status = 'PROCESSING') claimed
  where (select true from {schema}.outbox_claims where token = claim_token) is null
  union all
  -- The rows of a manual change have no blocks until a claim or a sweep processes that change.
  select case when (select {schema}.outbox_has_changed_keys_v1(name, '-infinity') from this) then 'unblocked' else 'stranded' end,
    updated_at, id, seq, aggregate_type, aggregate_id from parked p
  where status = 'PENDING' and available_at = 'infinity' and (
    select true from {schema}.outbox_blocked_keys b
    where b.queue = /*unescape*/($1) and b.aggregate_type = p.aggregate_type and b.aggregate_id = p.aggregate_id
    order by no desc limit 1) is null -- Reading the newest block first skips the deleted ones.
  union all
  (select 'snoozed', held_since, id, seq, aggregate_type, aggregate_id from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and held_since is not null and (select not has_jobs from this)
    order by held_since limit 1)
  union all
  select case when snooze_count >= $7 and (snooze_reason ^@ $5 or snooze_reason ^@ $6) then 'returned' else 'polling' end,
    now() - (last_at - first_at), id, seq, aggregate_type, aggregate_id from tried
  -- A run that has lasted twice as long as the earlier ones may well succeed.
  where kind = 'snoozed' and running_for <= 2 * (last_at - first_at) / greatest(snooze_count - 1, 1)
  union all
  select 'retried', since, id, seq, aggregate_type, aggregate_id from failed
  union all
  select 'lost', since, id, seq, aggregate_type, aggregate_id from failed where lost_count > 0
  union all
  -- The last rows before the limit stand for those beyond it, whose types are unknown.
  (select 'several_retried', since, id, seq, aggregate_type, aggregate_id from (
      select *, count(*) filter (where (several_succeeded_at >= first_at) is not true) over (partition by event_type) as new_failures
      from failed left join successes using (event_type) where (retry_count, lost_count) <> (0, 1)) retried
    where exists (select from failed) and (succeeded_at >= first_at and new_failures <= $7 * $7 and ordinality <= $4 - $7) is not true
    order by since offset $7 - 1 limit 1)
  union all
  -- A short run must not interrupt the report of a failing queue, but a long one may well succeed.
  (select 'several_failed', last_at, null, 0, '', '' from failed
    where running_for < interval '2 minutes' order by last_at desc offset $7 - 1 limit 1))
-- Epoch values are subtracted because subtracting an infinite timestamp is an error.
select distinct on (kind) kind, (extract(epoch from now()) - extract(epoch from since))::float8 as age,
  count(*) over (partition by kind) as count, id, seq,
  /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id
from found order by kind, since, seq
