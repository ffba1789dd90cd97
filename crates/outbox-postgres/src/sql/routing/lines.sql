-- Returns the first row of up to $4 lines of queue $1 whose times lie between $2 and $3, with one index lookup for each.
with recursive first_rows as (
  select $2::timestamptz - interval '1 us' as available_at, null::text as destination, null::uuid as id, null::bigint as seq,
    null::timestamptz as created_at, null::timestamptz as updated_at
  union all
  select next.* from first_rows previous cross join lateral (
    select available_at, destination, id, seq, created_at, updated_at from {schema}.outbox_tasks
    where queue = $1 and settled_at is null and available_at < 'infinity' and available_at > previous.available_at
      and available_at <= $3 and last_error is not null
    order by available_at, seq limit 1) next)
select available_at, /*escape*/(destination) as destination, id, seq, created_at, updated_at
from first_rows where id is not null limit $4
