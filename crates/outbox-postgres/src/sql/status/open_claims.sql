-- Returns the open claims per queue and relay. A claim is overdue if it expired more than $1 ms ago.
select /*escape*/(c.queue) as queue, /*escape*/(c.relay) as relay, sum(task_count)::bigint as events,
  count(*) filter (where lease_until < clock_timestamp() - $1::bigint * interval '1 ms') as overdue,
  (extract(epoch from max(lease_until)) - extract(epoch from clock_timestamp()))::float8 as expires_in
from {schema}.outbox_claims c group by c.queue, c.relay order by c.queue, c.relay
