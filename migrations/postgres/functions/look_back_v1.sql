-- Whether a row that could go lies before the place where a claimer's scans start. Under a pinned snapshot this reads every
-- entry that vacuum may not remove, so it is asked without the queue's lock; a claim goes back only where it says yes.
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
