-- Returns the ids of all matching events in seq order. Takes the same arguments as find_events.sql.
select e.id
from (
  select /*unescape*/($1)::text as queue where $1 is not null
  union select queue from {schema}.outbox_queues where $1 is null
  union select strange from {schema}.outbox_strange_queues_v1() strange where $1 is null) q
cross join unnest($2::text[], $10::bigint[]) k(kind, most)
cross join lateral {schema}.outbox_find_events_v3(q.queue, k.kind, $3::text[],
  /*unescape*/($4), /*unescape*/($5), /*unescape*/($6), $7,
  timestamptz 'epoch' + $8 * interval '1 microsecond', timestamptz 'epoch' + $9 * interval '1 microsecond', k.most, $11,
  /*unescape*/($12), $13, timestamptz 'epoch' + $14 * interval '1 microsecond', $15, $16) f
cross join lateral (select id, seq from {schema}.outbox_tasks where ctid = f.place offset 0) e
order by e.seq
