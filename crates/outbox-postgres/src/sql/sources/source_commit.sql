-- Records a source's next batch and inserts its events in the given order, unless the token has changed. $1 to $6 are the
-- arguments of outbox_source_advance_v1, and the others have one element for each event.
with fence as materialized (select {schema}.outbox_source_advance_v1($1, $2, $3, $4, $5, $6) as is_current),
inserted as (
  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
    headers, destination, max_retries, priority, created_at, available_at)
  select id, queue, aggregate_type, aggregate_id, event_type, payload::json, payload_bytes, content_type,
    headers::json, destination, max_retries, priority,
    least(timestamptz 'epoch' + created_us * interval '1 microsecond', now()), now() + due_in_ms * interval '1 millisecond'
  from unnest($7::uuid[], $8::text[], $9::text[], $10::text[], $11::text[], $12::text[], $13::bytea[], $14::text[], $15::text[],
      $16::text[], $17::int[], $18::smallint[], $19::bigint[], $20::bigint[])
    with ordinality event(id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, max_retries, priority, created_us, due_in_ms, position)
  where (select is_current from fence)
    -- ON CONFLICT alone would wait for a transaction that has changed an existing event, for example to ack a job.
    and not exists (select from {schema}.outbox_tasks existing where existing.id = event.id offset 0)
  order by position
  on conflict (id) do nothing)
select is_current from fence
