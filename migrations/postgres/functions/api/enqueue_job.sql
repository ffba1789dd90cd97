-- Enqueues a job that has no ordering key. Applications call this function:
--
--   select outbox_enqueue_job('mail', 'welcome', '{"to": "a@example.org"}');
--
-- The optional arguments, the result and the required privileges are those of outbox_enqueue.
create or replace function {schema}.outbox_enqueue_job(
    queue text, type text, payload json default null, delay interval default null, available_at timestamptz default null,
    priority int default null, max_retries int default null, idempotency_key text default null, headers json default null)
  returns uuid language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  if coalesce(queue, '') = '' or coalesce(type, '') = '' then
    raise exception 'outbox_enqueue_job: queue and type must not be NULL or empty' using errcode = 'invalid_parameter_value';
  end if;
  return {schema}.outbox_enqueue('outbox-job', gen_random_uuid()::text, payload, type, headers, queue => queue, delay => delay,
    available_at => available_at, max_retries => max_retries, priority => priority, idempotency_key => idempotency_key);
end $outbox$;
