-- Internal. Locks the queues of the events p_ids, and the target queue p_to if there is one. outbox_change_events_v1 calls this
-- before it changes the events, so that no claim is running on an ordered queue during the change. The caller's later statements
-- see everything that the previous lock holders committed. Raises SQLSTATE 40001 if an event has moved to another queue in the
-- meantime.
create or replace function {schema}.outbox_lock_events_v1(p_ids uuid[], p_to text) returns void language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_queues text[];
begin
  -- Get a transaction id before setting any available_at from the clock. A relay's scan cursor tracks only transactions that have
  -- an id, and could otherwise move past that time before this transaction commits.
  perform pg_current_xact_id();
  v_queues := array(select distinct queue from {schema}.outbox_tasks where id = any(p_ids) union select p_to where p_to <> '');
  -- A queue that no relay serves may have no row to lock yet.
  insert into {schema}.outbox_queues (queue) select * from unnest(v_queues) on conflict do nothing;
  perform from {schema}.outbox_queues where queue = any(v_queues) order by queue for update;
  if exists (select from {schema}.outbox_tasks where id = any(p_ids) and queue <> all(v_queues)) then
    raise exception 'events were moved to another queue meanwhile' using errcode = '40001';
  end if;
  -- All claims of these queues now wait for this transaction, so it must not wait long for a row that another transaction has
  -- locked.
  perform set_config('lock_timeout', '200ms', true);
end $outbox$;
