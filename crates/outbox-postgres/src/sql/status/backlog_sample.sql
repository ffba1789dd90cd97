-- Picks $4 rows of queue $1 at random from the first $2 entries of three indexes. BacklogSample in outbox-store describes the
-- kinds. The queue has no ready rows below seq $3.
--
-- The sample is drawn from the columns of an index, so that only the picked rows are read from the table. Each inner ORDER BY
-- makes the planner use that index.
with picked (kind, total, place) as (
  select 'ready', total, (
      select ctid from {schema}.outbox_tasks t
      where queue = /*unescape*/($1) and t.seq = entry.seq and settled_at is null and available_at is null limit 1)
  from (
    select *, count(*) over () as total from (
      select seq from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null order by seq limit $2) entries
    order by random() limit $4) entry
  union all
  select 'parked', total, (
      select ctid from {schema}.outbox_tasks t
      where queue = /*unescape*/($1) and (t.aggregate_type, t.aggregate_id, t.seq) = (entry.aggregate_type, entry.aggregate_id, entry.seq)
        and settled_at is null and available_at is not null
      limit 1)
  from (
    select *, count(*) over () as total from (
      select aggregate_type, aggregate_id, seq from {schema}.outbox_tasks
      where queue = /*unescape*/($1) and settled_at is null and available_at is not null
      order by aggregate_type, aggregate_id, seq limit $2) entries
    order by random() limit $4) entry
  union all
  select 'retried', total, (select ctid from {schema}.outbox_tasks t where t.id = entry.id)
  from (
    select id, count(*) over () as total from {schema}.outbox_ages_v1(/*unescape*/($1), 'failed', $2)
    order by random() limit $4) entry)
select kind, total, e.* from picked cross join lateral (
  select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type,
    /*escape*/(aggregate_id) as aggregate_id, /*escape*/(event_type) as event_type, status::text, created_at, available_at,
    settled_at, failed_at, retry_count, max_retries, lost_count, null as receipt, held_since is not null as is_snoozed,
    case kind when 'retried' then /*escape*/(last_error) end as last_error
  from {schema}.outbox_tasks where ctid = place offset 0) e
