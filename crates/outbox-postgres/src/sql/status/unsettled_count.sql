-- Counts the unsettled rows of queue $1, up to $2 in each of their two indexes. The queue has no ready rows below seq $3.
-- Each ORDER BY makes the planner use an index.
select count(*) as count from (
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null order by seq limit $2)
  union all
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and available_at is not null
    order by aggregate_type, aggregate_id, seq limit $2)) unsettled
