-- Returns the oldest unfinished row of each kind in queue $1. OutstandingWork in outbox-store describes the kinds. At most $2
-- rows are read per index, and the queue has no ready rows below seq $3. $4 is the last_error of a snoozed job.
--
-- The scalar and lateral subqueries force one index lookup per row, which a join would leave to the planner.
with this as materialized (
  select name, exists (select from {schema}.outbox_queues where queue = name and job_policy is not null) as has_jobs
  from (select /*unescape*/($1)::text as name) parameter),
ready as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, created_at, updated_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null order by seq limit $2),
timed as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, created_at, updated_at, available_at, held_since,
    greatest(retry_count, lost_count) as failures, last_error = $4 as was_snoozed
  from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' order by available_at, seq limit $2),
parked as materialized (
  select id, seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at is not null
  order by aggregate_type, aggregate_id, seq limit $2),
snoozed as materialized (
  select id, seq, aggregate_type, aggregate_id, created_at, held_since from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and held_since is not null order by held_since limit $2),
-- A short run must not interrupt the report of jobs that keep snoozing or failing, but a long one may well succeed.
recently_run as materialized (select * from timed where status = 'PENDING' or updated_at > now() - interval '2 minutes'),
snoozed_jobs as materialized (
  select id, seq, aggregate_type, aggregate_id, created_at from this, snoozed where has_jobs
  union select id, seq, aggregate_type, aggregate_id, created_at from recently_run where was_snoozed),
snoozed_again as materialized (
  select snoozed_jobs.*, first_at, last_at
  from {schema}.outbox_snoozes_v1(array(select seq from snoozed_jobs)) s join snoozed_jobs using (seq) where s.count > 1),
retried as materialized (select * from recently_run where failures > 0 and held_since is null),
-- The keys that have a parked row, each with its first such row.
waiting_keys as materialized (
  select b.*, follower.id as follower_id, follower.seq as follower_seq, greatest(b.since, follower.created_at) as waits_since
  from (
    select * from {schema}.outbox_blocked_keys where queue = /*unescape*/($1) and no > 0 order by no limit $2) b
  cross join lateral (
    select id, seq, created_at from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq >= b.follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
    order by seq limit 1) follower),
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
  select 'unblocked', waits_since, follower_id, follower_seq, aggregate_type, aggregate_id from waiting_keys where released
  union all
  select case when head.failed_at is not null then 'failed_blocker'
      when has_jobs and head.status = 'PROCESSING' then 'running_blocker' else 'other_blocker' end,
    -- The `since` of a key with events remains when the key moves on to its next blocking event.
    greatest(waits_since, case when not has_jobs
      then coalesce(head.failed_at, head.held_since, case when head.retry_count <= 1 then head.updated_at end) end),
    head.id, hold_after, aggregate_type, aggregate_id
  from this, waiting_keys b left join lateral (
    (select id, status, retry_count, updated_at, held_since, failed_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and settled_at is null and available_at is not null)
    union all
    (select id, status, retry_count, updated_at, held_since, failed_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and failed_at is not null)
    limit 1) head on true
  where not released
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
  select 'snoozed', least(created_at, first_at), id, seq, aggregate_type, aggregate_id from snoozed_again
  union all
  select 'snoozed_again', now() - (last_at - first_at), id, seq, aggregate_type, aggregate_id from snoozed_again
  union all
  select 'retried', created_at, id, seq, aggregate_type, aggregate_id from retried
  union all
  (select 'second_latest_failure', updated_at, null, 0, '', '' from retried order by updated_at desc offset 1 limit 1)
  union all
  (select 'failed_twice', created_at, null, 0, '', '' from retried where failures > 1 order by created_at desc limit 1))
-- Epoch values are subtracted because subtracting an infinite timestamp is an error.
select distinct on (kind) kind, (extract(epoch from now()) - extract(epoch from since))::float8 as age,
  count(*) over (partition by kind) as count, id, seq,
  /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id
from found order by kind, since, seq
