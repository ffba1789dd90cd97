-- Returns matching events for each queue and kind of row. If $1 is NULL, all queues are searched. A result
-- row without an id is not an event. Its `cut` column reports whether the search reached its scan limit.
select f.looked >= k.most as cut, e.*
from (
  select /*unescape*/($1)::text as queue where $1 is not null
  union select queue from {schema}.outbox_queues where $1 is null
  union select strange from {schema}.outbox_strange_queues_v1() strange where $1 is null) q
cross join unnest($2::text[], $10::bigint[]) k(kind, most)
cross join lateral {schema}.outbox_find_events_v3(q.queue, k.kind, $3::text[],
  /*unescape*/($4), /*unescape*/($5), /*unescape*/($6), $7,
  timestamptz 'epoch' + $8 * interval '1 microsecond', timestamptz 'epoch' + $9 * interval '1 microsecond', k.most, $11,
  /*unescape*/($12), $13, timestamptz 'epoch' + $14 * interval '1 microsecond', $15, $16) f
left join lateral (
  select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type,
    /*escape*/(aggregate_id) as aggregate_id, /*escape*/(event_type) as event_type, status::text, created_at, available_at,
    settled_at, failed_at, retry_count, max_retries, lost_count, /*escape*/(last_error) as last_error,
    /*escape*/(left(receipt, 1000)) as receipt,
    held_since is not null as is_snoozed
  from {schema}.outbox_tasks where ctid = f.place offset 0) e on true
