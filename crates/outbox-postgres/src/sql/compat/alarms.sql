-- Returns, per queue, the number of snoozed events, one of their errors, and the number of claims that
-- expired more than $1 ms ago. Events snoozed by a sink outage (error prefix $2) are excluded, because
-- outages have their own alarm. So are jobs that a worker has snoozed (error $3).
select /*escape*/(queue) as queue, sum(held)::bigint as snoozed, /*escape*/(min(reason)) as reason, sum(expired)::bigint as expired
from (
  select queue, 1 as held, last_error as reason, 0 as expired from {schema}.outbox_tasks
  where settled_at is null and held_since is not null and not starts_with(last_error, $2) and last_error <> $3
  union all
  select queue, 0, null, 1 from {schema}.outbox_claims
  where lease_until < clock_timestamp() - $1::bigint * interval '1 ms'
) found
group by found.queue order by found.queue
