-- Enqueues a job whose waiting duplicates are merged when one of them starts. Applications call this function:
--
--   select outbox_enqueue_unique_job('search', 'reindex', 'doc:42', '{"doc": 42}', delay => '30 s');
--
-- It always inserts a row, so it never waits for another producer. The optional arguments, the result and the required privileges
-- are those of outbox_enqueue.
create or replace function {schema}.outbox_enqueue_unique_job(
    queue text, type text, unique_key text, payload json default null, delay interval default null,
    available_at timestamptz default null, max_retries int default null, headers json default null)
  returns uuid language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_key text := type || '/' || unique_key;
begin
  if coalesce(queue, '') = '' or coalesce(type, '') = '' or coalesce(unique_key, '') = '' then
    raise exception 'outbox_enqueue_unique_job: queue, type and unique_key must not be NULL or empty'
      using errcode = 'invalid_parameter_value';
  elsif octet_length(v_key) > 1024 or v_key ~ E'[\r\n]' then
    raise exception 'outbox_enqueue_unique_job: type and unique_key must have at most 1023 bytes together, and no CR or LF'
      using errcode = 'invalid_parameter_value', hint = 'Use a shorter key or a hash of it, and put the long value in the payload.';
  end if;
  -- Duplicates are found through the index outbox_parked, which contains only rows with an available_at.
  if coalesce(delay, interval '0') = interval '0' then delay := null; available_at := coalesce(available_at, now()); end if;
  return {schema}.outbox_enqueue('outbox-unique', v_key, payload, type, headers, queue => queue, delay => delay,
    available_at => available_at, max_retries => max_retries);
end $outbox$;
