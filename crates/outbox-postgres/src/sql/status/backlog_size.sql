-- Counts up to $2 rows of queue $1 that have been waiting for $4 milliseconds. The queue has no ready rows below seq $3.
-- Each ORDER BY makes the planner use an index. Snoozed jobs and deliveries to endpoints count only while they are due.
--
-- Ready and due rows are counted in their indexes. The index of ready rows lacks created_at, so only the last
-- 1,000 rows that are old enough are read from the table. Rows that were inserted before them count as old.
with last_ready as materialized (
  select count(*) as size, min(seq) as first_seq from (
    select seq from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null
      and created_at <= now() - $4 * interval '1 millisecond'
    order by seq desc limit 1000) old_enough),
-- A postponed event waits from held_since instead of from its due time, so it is taken out of the due rows.
postponed as materialized (
  select count(*) filter (where held_since <= now() - $4 * interval '1 millisecond') as size,
    count(*) filter (where available_at <= now() - $4 * interval '1 millisecond') as due
  from (
    select held_since, available_at from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and held_since is not null
      and aggregate_type not like 'endpoint:%'
      and not exists (select from {schema}.outbox_queues where queue = /*unescape*/($1) and job_policy is not null)
    order by held_since limit $2) held)
select least($2, count(*) + (select size from last_ready) + (select size - due from postponed)) as count from (
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null
      and seq < (select first_seq from last_ready where size = 1000)
    order by seq)
  union all
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity'
      and available_at <= now() - $4 * interval '1 millisecond'
    order by available_at, seq)
  union all
  select from {schema}.outbox_blocked_keys b cross join lateral (
    select from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq >= b.follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
      and created_at <= now() - $4 * interval '1 millisecond' and held_since is null
    order by seq limit $2) parked
  where b.queue = /*unescape*/($1) and b.aggregate_type not like 'endpoint:%'
  limit $2 + (select due from postponed)) waiting
