-- Records a source's next batch and inserts its events in the given order, unless the token has changed. $1 to $11 are the
-- arguments of outbox_source_commit_v1. $7 to $9, and $12 to $24, have one element for each event.
with fence as materialized (
  select {schema}.outbox_source_commit_v1($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11) as recorded_seqs),
inserted as (
  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
    headers, destination, max_retries, priority, created_at, available_at)
  select id, queue, aggregate_type, aggregate_id, event_type, payload::json, payload_bytes, content_type,
    headers::json, destination, max_retries, priority,
    least(timestamptz 'epoch' + created_us * interval '1 microsecond', now()), now() + due_in_ms * interval '1 millisecond'
  from unnest($7::bigint[], $9::uuid[], $12::text[], $13::text[], $14::text[], $15::text[], $16::text[], $17::bytea[], $18::text[],
      $19::text[], $20::text[], $21::int[], $22::smallint[], $23::bigint[], $24::bigint[])
    with ordinality event(row_seq, id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
      headers, destination, max_retries, priority, created_us, due_in_ms, position)
  -- This is NULL if the token has changed.
  where row_seq <> all((select recorded_seqs from fence)::bigint[])
    -- ON CONFLICT alone would wait for a transaction that has changed an existing event, for example to ack a job.
    and not exists (select from {schema}.outbox_tasks existing where existing.id = event.id offset 0)
  order by position
  on conflict (id) do nothing)
select recorded_seqs is not null from fence
