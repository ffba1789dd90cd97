-- Counts the latest $2 dead letters of queue $1, and picks about $3 of them at random. Only the picked rows are read from the table.
with entries as not materialized (
  select failed_at, seq from {schema}.outbox_tasks where queue = /*unescape*/($1) and failed_at > '-infinity'
  order by failed_at desc, seq desc limit $2),
counted as materialized (select count(*) as total from entries)
select (select total from counted) as total, e.*
from (select * from entries where random() * (select total from counted) < $3::bigint) picked cross join lateral (
  select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type,
    /*escape*/(aggregate_id) as aggregate_id, /*escape*/(event_type) as event_type, status::text, created_at, available_at,
    settled_at, failed_at, retry_count, max_retries, lost_count, /*escape*/(last_error) as last_error, null as receipt,
    false as is_snoozed
  from {schema}.outbox_tasks t
  where queue = /*unescape*/($1) and failed_at > '-infinity' and t.failed_at = picked.failed_at and t.seq = picked.seq limit 1) e
