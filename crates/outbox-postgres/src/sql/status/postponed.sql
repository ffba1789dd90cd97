-- Returns the events that wait for another attempt, grouped by queue, the error's first line, destination and type.
-- Scans at most $1 snoozed rows and $1 failed rows per queue. An event stays in its group during an attempt, but a
-- running job does not.
select /*escape*/(q.queue) as queue, g.is_snoozed, /*escape*/(g.last_error) as error, /*escape*/(g.destination) as destination,
  /*escape*/(g.event_type) as event_type, g.example, g.events, g.attempts, g.scanned >= $1 as is_capped,
  (extract(epoch from now()) - extract(epoch from g.attempted_at))::float8 as waited,
  (extract(epoch from g.due_at) - extract(epoch from now()))::float8 as due_in
from {schema}.outbox_queues q cross join lateral (
  select is_snoozed, case when is_postponed then split_part(last_error, chr(10), 1) end as last_error,
    case when is_postponed then destination end as destination, event_type, count(*) as events, max(retry_count) as attempts,
    min(id::text)::uuid as example, min(updated_at) as attempted_at, coalesce(min(available_at), now()) as due_at,
    sum(count(*)) over (partition by is_snoozed) as scanned
  from (
    (select true as is_snoozed, true as is_postponed, id, last_error, destination, event_type, retry_count, updated_at, available_at
      from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and held_since is not null
      order by held_since limit $1)
    union all
    select false, retry_count > 0 and available_at < 'infinity' and held_since is null and (status = 'PENDING' or q.job_policy is null),
      id, last_error, destination, event_type, retry_count, updated_at, available_at
    from {schema}.outbox_ages_v1(q.queue, 'failed', $1) age, lateral (
      select status, settled_at, held_since, last_error, destination, event_type, retry_count, updated_at, available_at
      from {schema}.outbox_tasks where id = age.id offset 0) t where settled_at is null) x
  group by 1, 2, 3, 4) g
where g.last_error is not null
order by 1, 2, 3, 4
