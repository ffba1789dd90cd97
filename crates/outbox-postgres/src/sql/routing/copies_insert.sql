-- Inserts the copies of fan-out in the given order. $7 is the endpoint of a copy, or NULL. $1 and $8 are its two CopyIds. The commit
-- waits for the disk, because consumers see a copy's seq, which must not be assigned again after a crash.
with wanted as materialized (
  select *, case
      when id_by_row is not null and source_seq > (select {schema}.outbox_source_after_seq_v1())
        and not exists (select from {schema}.outbox_tasks where id = id_by_event offset 0)
      then id_by_row else id_by_event end as id
  from unnest($1::uuid[], $2::uuid[], $3::bigint[], $4::text[], $5::text[], $6::boolean[], $7::text[], $8::uuid[])
    with ordinality c(id_by_event, source_id, source_seq, queue, headers, keeps_destination, endpoint, id_by_row, position)
  where (select set_config('outbox.keeps_seq', 'on', true)) is not null),
copies as (
  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
    headers, destination, priority, available_at)
  select c.id, c.queue, coalesce('endpoint:' || c.endpoint, source.aggregate_type),
    case when c.endpoint is null then source.aggregate_id else source.aggregate_type || '/' || source.aggregate_id end,
    source.event_type, source.payload, source.payload_bytes, source.content_type, c.headers::json,
    case when c.keeps_destination then source.destination else c.endpoint end, source.priority,
    -- Only unique jobs with an available_at are merged. The insert trigger replaces this time with the current one.
    case when c.endpoint is null and source.aggregate_type = 'outbox-unique' then now() end
  from wanted c
  cross join lateral (select * from {schema}.outbox_tasks where id = c.source_id and seq = c.source_seq offset 0) source
  -- ON CONFLICT alone would wait for a transaction that has changed an existing copy, for example to ack a job.
  where not exists (select from {schema}.outbox_tasks where id = c.id offset 0)
  order by c.position
  on conflict (id) do nothing)
select {schema}.outbox_require_flush_v1()::text, (
  select {schema}.outbox_source_record_copies_v1(array_agg(id), array_agg(source_id), array_agg(endpoint is not null))::text
  from wanted where id_by_row is not null having count(*) > 0)
