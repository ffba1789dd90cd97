-- Returns the oldest unfinished row of each kind in queue $1. OutstandingWork in outbox-store describes the kinds. At most $2
-- rows are read per index, and the queue has no ready rows below seq $3. $4 is the last_error of a snoozed job, $5 and $6 begin the
-- reasons of a returned job, and $7 is OutstandingWork::SEVERAL.
--
-- The scalar and lateral subqueries force one index lookup per row, which a join would leave to the planner.
with this as materialized (
  select name, exists (select from {schema}.outbox_queues where queue = name and job_policy is not null) as has_jobs
  from (select /*unescape*/($1)::text as name) parameter),
ready as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, created_at, updated_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null order by seq limit $2),
timed as materialized (
  select id, seq, aggregate_type, aggregate_id, status, created_at, updated_at, available_at, held_since,
    retry_count, lost_count, last_error = $4 as was_snoozed, claim_token
  from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' order by available_at, seq limit $2),
parked as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at is not null
  order by aggregate_type, aggregate_id, seq limit $2),
snoozed as materialized (
  select id, seq, aggregate_type, aggregate_id, held_since from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and held_since is not null order by held_since limit $2),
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
    (select id, status, created_at, updated_at, available_at, held_since, failed_at, retry_count
      from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and settled_at is null and available_at is not null)
    union all
    (select id, status, created_at, updated_at, available_at, held_since, failed_at, 0 from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and failed_at is not null)
    limit 1) head on true
  where not released),
snoozed_jobs as materialized (
  select id, seq, aggregate_type, aggregate_id, null::timestamptz as running_since from this, snoozed where has_jobs
  union select id, seq, aggregate_type, aggregate_id, case status when 'PROCESSING' then updated_at end from timed where was_snoozed),
snoozes as materialized (
  select * from {schema}.outbox_snoozes_v1(array(select seq from snoozed_jobs)) join snoozed_jobs using (seq)),
-- The history can also have the attempts before an operator's retry, so only the latest ones count.
first_failures as materialized (
  select seq, least(updated_at, (
    select min(at) from (
      select at from {schema}.outbox_tries_v1(seq, created_at) where aggregate_type not like 'endpoint:%'
      order by at desc limit retry_count) latest)) as first_at
  from (select seq, aggregate_type, created_at, updated_at, retry_count from timed where retry_count > 0 or lost_count > 0
    union select seq, aggregate_type, created_at, updated_at, retry_count from blockers where retry_count > 0) attempted
  where isfinite(updated_at)),
-- The time in retries stops while the row waits for a worker, and during a run, which may well succeed.
retried as materialized (
  select timed.*, now() - (
    case status when 'PROCESSING' then updated_at else least(greatest(available_at, first_at), now()) end - first_at) as retried_since
  from timed join first_failures using (seq) where held_since is null and was_snoozed is not true),
found (kind, since, id, seq, aggregate_type, aggregate_id) as (
  -- Cancelled and discarded rows are in the same index.
  (select 'delivered', settled_at, null::uuid, 0::bigint, '', '' from (
    select settled_at, status from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is not null and failed_at is null order by settled_at desc limit $2) settled
    where status = 'PUBLISHED' limit 1)
  union all
  (select 'ready', created_at, id, seq, aggregate_type, aggregate_id from ready
    where status in ('PENDING', 'PROCESSING') order by seq limit 1)
  union all
  select 'due', available_at, id, seq, aggregate_type, aggregate_id from timed
  where available_at <= now() and status in ('PENDING', 'PROCESSING')
  union all
  select case when released then 'unblocked' else 'blocked' end, waits_since, follower_id, follower_seq, aggregate_type, aggregate_id
  from waiting_keys
  union all
  select case when failed_at is not null then 'failed_blocker'
      when has_jobs and status = 'PROCESSING' then 'running_blocker' else 'other_blocker' end,
    -- The blocking event has held up its key since its first run, unless it now waits in the backlog itself.
    greatest(waits_since, coalesce(failed_at,
      least(first_failures.first_at, snoozes.first_at, case when has_jobs or b.id is null then blocked_since else updated_at end)
        + (now() - least(greatest(coalesce(available_at, now()), 'epoch'), now())))),
    b.id, seq, b.aggregate_type, b.aggregate_id
  from this, blockers b left join first_failures using (seq) left join snoozes using (seq)
  where has_jobs or held_since is null
  union all
  select 'stranded', updated_at, id, seq, aggregate_type, aggregate_id from (
    select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from ready where status = 'PROCESSING'
    union select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from timed where status = 'PROCESSING'
    union select id, seq, aggregate_type, aggregate_id, claim_token, updated_at from parked where status = 'PROCESSING') claimed
  where (select true from {schema}.outbox_claims where token = claim_token) is null
  union all
  select 'stranded', updated_at, id, seq, aggregate_type, aggregate_id from parked p
  where status = 'PENDING' and available_at = 'infinity' and (
    select true from {schema}.outbox_blocked_keys b
    where b.queue = /*unescape*/($1) and b.aggregate_type = p.aggregate_type and b.aggregate_id = p.aggregate_id
    order by no desc limit 1) is null -- Reading the newest block first skips the deleted ones.
  union all
  select 'snoozed', held_since, id, seq, aggregate_type, aggregate_id from this, snoozed where not has_jobs
  union all
  select case when count >= $7 and (starts_with(reason, $5) or starts_with(reason, $6)) then 'returned' else 'polling' end,
    now() - (last_at - first_at), id, seq, aggregate_type, aggregate_id from snoozes
  -- A run that has lasted twice as long as the earlier ones may well succeed.
  where running_since is null or running_since >= now() - 2 * (last_at - first_at) / greatest(count - 1, 1)
  union all
  select 'retried', retried_since, id, seq, aggregate_type, aggregate_id from retried
  union all
  (select 'several_retried', retried_since, id, seq, aggregate_type, aggregate_id from retried
    order by retried_since offset $7 - 1 limit 1)
  union all
  -- A short run must not interrupt the report of a failing queue, but a long one may well succeed.
  (select 'several_failed', updated_at, null, 0, '', '' from retried
    where status = 'PENDING' or updated_at > now() - interval '2 minutes' order by updated_at desc offset $7 - 1 limit 1))
-- Epoch values are subtracted because subtracting an infinite timestamp is an error.
select distinct on (kind) kind, (extract(epoch from now()) - extract(epoch from since))::float8 as age,
  count(*) over (partition by kind) as count, id, seq,
  /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id
from found order by kind, since, seq
