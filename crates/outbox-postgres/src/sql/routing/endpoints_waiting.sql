-- Counts up to $3 waiting deliveries for each queue in $1 and endpoint in $2. Rows that no claim has seen yet are not counted.
select (
  select count(*) from (
    select from {schema}.outbox_tasks t
    where t.queue = /*unescape*/(e.queue) and aggregate_type = 'endpoint:' || e.id and settled_at is null
      and available_at is not null and status = 'PENDING'
    order by aggregate_id, seq limit $3) waiting) as waiting
from unnest($1::text[], $2::text[]) with ordinality e(queue, id, position) order by position
