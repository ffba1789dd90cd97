-- Counts the ready, delayed, retrying, snoozed and running events of queue $1, with the scans of find_in_phase.sql. Each count
-- is followed by whether its scan stopped at the limit of $2 rows. The limits are subqueries so that the planner, which cannot
-- see their value, prefers the index scans.
select ready.events, ready.scanned >= $2::bigint, later.delayed, later.scanned >= $2, later.retrying, later.scanned >= $2,
  snoozed.events, snoozed.scanned >= $2, running.events, running.events >= $2
from (
  select count(*) filter (where is_ready) as events, count(*) as scanned from (
    (select status = 'PENDING' as is_ready from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and settled_at is null and available_at is null
      order by seq desc limit (select $2))
    union all
    (select status = 'PENDING' from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' and available_at <= now()
      order by available_at desc, seq desc limit (select $2))
    union all
    select parked.is_ready from {schema}.outbox_blocked_keys b left join lateral (
        select status = 'PENDING' and available_at = 'infinity' as is_ready from {schema}.outbox_tasks t
        where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and seq >= b.follow_from and settled_at is null and available_at is not null
        order by seq desc limit (select $2)) parked on true
      where b.queue = /*unescape*/($1)
    limit (select $2)) scanned) ready,
  (select count(*) filter (where is_waiting and retry_count = 0) as delayed,
      count(*) filter (where is_waiting and retry_count > 0) as retrying, count(*) as scanned
    from (select status = 'PENDING' and held_since is null as is_waiting, retry_count from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' and available_at > now()
      order by available_at, seq limit (select $2)) scanned) later,
  (select count(*) filter (where is_snoozed) as events, count(*) as scanned
    from (select status = 'PENDING' and available_at > now() and available_at < 'infinity' as is_snoozed from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and settled_at is null and held_since is not null
      order by held_since desc limit (select $2)) scanned) snoozed,
  (select count(*) as events from (
    select from {schema}.outbox_claims c cross join lateral (
      select from {schema}.outbox_tasks where id = c.job_id and claim_token = c.token and status = 'PROCESSING' offset 0) job
    where c.queue = /*unescape*/($1) and c.job_id is not null limit $2) scanned) running
