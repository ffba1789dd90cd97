-- Returns the history of each endpoint in $2, whose queue is in $1, with up to $3 dead letters counted.
select (select created_at from {schema}.outbox_endpoints where id = e.id) as created_at, (
  select count(*) from (
    select from {schema}.outbox_tasks t
    where t.queue = /*unescape*/(e.queue) and aggregate_type = 'endpoint:' || e.id and failed_at is not null
    order by aggregate_id, seq limit $3) failed) as dead_letters
from unnest($1::text[], $2::text[]) with ordinality e(queue, id, position) order by position
