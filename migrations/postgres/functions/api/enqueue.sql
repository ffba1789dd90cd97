-- Writes an event to the outbox. An application in any language calls this in the transaction that changes its business data:
--
--   select outbox_enqueue('Order', '101', '{"total": 4200}', event_type => 'OrderCreated');
--
-- Only the first two arguments are required. For each of the others, NULL selects the default. Pass at most one of payload and
-- payload_bytes, one of delay and available_at, and one of idempotency_key and id. An event without either payload is a
-- tombstone. Returns the event's id, or NULL if a row with that id already exists. The existing row is left unchanged.
--
-- The function runs with the caller's privileges. INSERT on outbox_tasks is both necessary and sufficient, so granting EXECUTE to
-- PUBLIC gives no role additional access. The inserts use neither RETURNING nor a conflict target, because both require SELECT.
create or replace function {schema}.outbox_enqueue(
    aggregate_type text, aggregate_id text, payload json default null, event_type text default null,
    headers json default null, destination text default null, queue text default null, delay interval default null,
    available_at timestamptz default null, max_retries int default null, priority int default null,
    content_type text default null, idempotency_key text default null, id uuid default null,
    payload_bytes bytea default null)
  returns uuid language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_queue text := coalesce(queue, 'default');
  v_error text;
  v_hint text;
  v_inserted_count bigint;
  -- A UUIDv7: the time in milliseconds overwrites the start of a random UUID, and two more bits turn its version 4 into 7.
  v_id uuid := encode(set_bit(set_bit(overlay(uuid_send(gen_random_uuid())
    placing substring(int8send(floor(extract(epoch from clock_timestamp()) * 1000)::bigint) from 3) from 1 for 6),
    52, 1), 53, 1), 'hex')::uuid;
begin
  -- Fast path. One expression shows that most events are valid, and the full validation below takes about 10% longer. These
  -- events have short headers without escape sequences, and a new id, which cannot conflict with an existing row.
  if num_nulls(aggregate_type, aggregate_id) = 0 and num_nulls(payload, payload_bytes) > 0
    and num_nonnulls(delay, available_at, max_retries, priority, idempotency_key, id) = 0
    -- No value is empty or contains CR or LF, and their total length is within the lowest limit for a single value.
    and concat_ws(E'\x01', aggregate_type, aggregate_id, event_type, queue, destination, content_type)
      ~ '^[^\r\n\x01]+(\x01[^\r\n\x01]+)*$'
    and octet_length(concat(aggregate_type, aggregate_id, event_type, queue, destination, content_type)) <= 128
    and coalesce(octet_length(payload::text), octet_length(payload_bytes), 0) <= 16777216
    and (headers is null or octet_length(headers::text) <= 255 and headers::text !~* '"outbox-'
      and headers::text ~ '^ *[{] *"[a-z0-9-]+" *: *"[^"\\]*"( *, *"[a-z0-9-]+" *: *"[^"\\]*")* *[}]$')
  then
    insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes,
      content_type, headers, destination)
    values (v_id, v_queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers, destination);
    return v_id;
  end if;

  -- The limits are those of the crate outbox-schema.
  select case
      when value is null then format('%s: must not be NULL', name)
      when octet_length(value) > max_bytes then format('%s: %s bytes, at most %s are allowed', name, octet_length(value), max_bytes)
      when value = '' then format('%s: must not be empty', name)
      else format('%s: must not contain CR or LF', name)
    end,
    case
      when value is null then 'The aggregate type and id form the ordering key, for example ''Order'' and ''101''.'
      when octet_length(value) > max_bytes then 'Brokers and indexes limit the length. Put long values in the payload.'
      when value = '' and is_required then 'The aggregate type and id form the ordering key, for example ''Order'' and ''101''.'
      when value = '' then 'Omit the argument, or pass NULL, to use the default.'
      else 'Remove the line break. The value may be used in a header or a destination name.'
    end
  into v_error, v_hint
  from (values
      ('aggregate_type', aggregate_type, 255, true), ('aggregate_id', aggregate_id, 1024, true),
      ('event_type', event_type, 255, false), ('queue', queue, 128, false), ('destination', destination, 1024, false),
      ('content_type', content_type, 255, false), ('idempotency_key', idempotency_key, 1024, false))
    argument (name, value, max_bytes, is_required)
  where value is null and is_required or octet_length(value) > max_bytes or value = '' or value ~ E'[\r\n]'
  limit 1;

  if v_error is null and headers is not null then
    if json_typeof(headers) <> 'object' then
      v_error := format('headers: is a JSON %s', json_typeof(headers));
      v_hint := 'Pass an object with string values, such as ''{"tenant": "acme"}''.';
    elsif headers::text ~ E'(^|[^\\\\])(\\\\\\\\)*\\\\u0000' then
      v_error := 'headers: must not contain NUL';
      v_hint := 'Remove the NUL character, or put the value in the payload.';
    elsif (select count(*) from json_each(headers)) > 64 then
      v_error := format('headers: %s headers, at most 64 are allowed', (select count(*) from json_each(headers)));
      v_hint := 'Put event data in the payload instead of in headers.';
    else
      select case
          when octet_length(key) > 255
            then format('headers: a name of %s bytes, at most 255 are allowed', octet_length(key))
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' then format('headers: %s is not a valid header name', to_json(key))
          when key ~* '^outbox-' then format('headers: %s is reserved for the relay', to_json(key))
          when json_typeof(value) <> 'string' then format('headers: %s is a JSON %s', to_json(key), json_typeof(value))
          when octet_length(value #>> '{}') > 4096 then format('headers: %s has %s bytes, at most 4096 are allowed',
            to_json(key), octet_length(value #>> '{}'))
          else format('headers: %s must not contain CR or LF', to_json(key))
        end,
        case
          when octet_length(key) > 255 or octet_length(value #>> '{}') > 4096
            then 'Put event data in the payload instead of in headers.'
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$'
            then 'Header names may contain ASCII letters, digits and !#$%&''*+-.^_`|~, as in HTTP.'
          when key ~* '^outbox-' then 'Use a name that does not begin with outbox-.'
          when json_typeof(value) <> 'string' then 'Header values must be strings: "1", not 1.'
          else 'Remove the line break, which would terminate the header.'
        end
      into v_error, v_hint
      from json_each(headers)
      where octet_length(key) > 255 or key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' or key ~* '^outbox-'
        or json_typeof(value) <> 'string' or octet_length(value #>> '{}') > 4096 or value #>> '{}' ~ E'[\r\n]'
      limit 1;
    end if;
  end if;

  if v_error is not null then
    null;
  elsif payload is not null and payload_bytes is not null then
    v_error := 'payload: given together with payload_bytes';
    v_hint := 'Pass only one of them, or omit both to write a tombstone.';
  elsif coalesce(octet_length(payload::text), octet_length(payload_bytes)) > 16777216 then
    v_error := format('payload: %s bytes, at most 16777216 are allowed',
      coalesce(octet_length(payload::text), octet_length(payload_bytes)));
    v_hint := 'Store the data elsewhere and send a reference to it.';
  elsif delay is not null and available_at is not null then
    v_error := 'delay: given together with available_at';
    v_hint := 'Pass either a relative delay or an absolute available_at time.';
  elsif delay < interval '0' then
    v_error := 'delay: must not be negative';
    v_hint := 'Omit delay to deliver the event immediately.';
  elsif delay > interval '3650 days' or available_at > clock_timestamp() + interval '3650 days' then
    v_error := case when delay is null then 'available_at' else 'delay' end || ': at most 3650 days are allowed';
    v_hint := 'Schedule the event for an earlier time.';
  elsif max_retries < 0 then
    v_error := format('max_retries: is %s, must not be negative', max_retries);
    v_hint := 'Use 0 for a single attempt, or NULL for the queue''s setting.';
  elsif priority not between -32768 and 32767 then
    v_error := format('priority: is %s, must be from -32768 to 32767', priority);
    v_hint := 'A priority above 0 goes first, for jobs without a key and in unordered queues.';
  elsif idempotency_key is not null and id is not null then
    v_error := 'id: given together with idempotency_key';
    v_hint := 'The id is derived from the idempotency key, so pass only one of them.';
  end if;
  if v_error is not null then
    raise exception using message = v_error, hint = v_hint, errcode = 'invalid_parameter_value';
  end if;

  if idempotency_key is not null then
    v_id := {schema}.outbox_id_for_key(v_queue, idempotency_key);
  elsif id is not null then
    v_id := id;
  end if;

  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes,
    content_type, headers, destination, max_retries, priority, available_at)
  values (v_id, v_queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
    destination, max_retries, coalesce(priority, 0),
    -- Use the clock instead of now(), because the transaction may have begun long ago.
    case when delay > interval '0' then clock_timestamp() + delay else available_at end)
  on conflict do nothing;
  get diagnostics v_inserted_count = row_count;
  return case when v_inserted_count = 1 then v_id end;
end $outbox$;
