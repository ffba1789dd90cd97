-- Ends the backoff of the event p_id, if it still waits after p_retry_count failed attempts. A schedule's tick calls this for the
-- run that holds it up. Unless p_counts is true, the event's retry_count is lowered, so that another failure leaves it unchanged.
create or replace function {schema}.outbox_retry_early_v1(p_id uuid, p_retry_count int, p_counts boolean) returns void
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_queue text;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  perform {schema}.outbox_lock_events_v1(array[p_id], null);
  -- A time that is read after taking the queue lock is beyond the position that any scan for due rows has reached.
  update {schema}.outbox_tasks
  set available_at = clock_timestamp(), retry_count = retry_count - (not p_counts)::int, updated_at = now()
  where id = p_id and status = 'PENDING' and retry_count = p_retry_count and available_at > now() and isfinite(available_at)
  returning queue into v_queue;
  if found then
    perform pg_notify('outbox_wake_up',
      hashtextextended(v_queue, (quote_ident({schema_literal}) || '.outbox_tasks')::regclass::oid::bigint)::text);
  end if;
end $outbox$;
