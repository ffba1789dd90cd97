-- Returns whether a relay's scan cursor may have skipped work in an ordered queue: a PENDING row that is ready with a seq below
-- p_from, one that was due before p_due_from, or a manual change that no claim has processed. Relays call this for their periodic
-- safety scan. Only if it returns true does the next claim scan the queue from the beginning.
--
-- While an old snapshot is open, this check reads every dead index entry that vacuum cannot remove. It therefore runs separately
-- from the claim, without the queue lock.
create or replace function {schema}.outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamptz) returns boolean
  language plpgsql stable
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off
  set jit = off
as $outbox$
begin
  perform from {schema}.outbox_tasks
  where queue = p_queue and seq < p_from and settled_at is null and available_at is null and status = 'PENDING'
  order by seq limit 1;
  if found then return true; end if;
  perform from {schema}.outbox_tasks
  where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at < p_due_from
    and status = 'PENDING'
  order by available_at, seq limit 1;
  return found or {schema}.outbox_has_changed_keys_v1(p_queue, '-infinity');
end $outbox$;
