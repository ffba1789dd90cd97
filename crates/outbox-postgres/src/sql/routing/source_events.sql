-- Returns what a fan-out needs to know of the events $1, in the given order and without reading their payloads.
select id, seq, /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id,
  /*escape*/(event_type) as event_type, /*escape*/(content_type) as content_type, /*escape*/(headers) as headers,
  payload is not null as is_json, payload_bytes is not null as is_binary,
  {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size
from unnest($1::uuid[]) with ordinality wanted(source_id, position)
cross join lateral (select * from {schema}.outbox_tasks where id = wanted.source_id offset 0) source
order by wanted.position
