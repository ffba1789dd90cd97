-- Completes a plain SQL update of a row's status, queue or key, by making the row's other columns consistent with it. It also
-- lists the keys that the row left and entered in outbox_changed_keys, for the next claim to process, and wakes sleeping relays.
-- The triggers outbox_put_back and outbox_moved call this function, so it runs twice for an update that fires both.
create or replace function {schema}.outbox_on_update() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;

  if new.status <> old.status or new.settled_at is null or new.status in ('PENDING', 'PROCESSING') then
    perform {schema}.outbox_transition_v1(array[ctid], new.status, null, new.receipt,
      -- outbox_reschedule_job gives a waiting row a settled_at, and that row keeps its counts.
      p_reset_counts => new.settled_at is not null and (old.status <> 'PENDING' or old.settled_at is not null),
      p_settled_at => case when old.settled_at is not null then now() end,
      p_keep_backoff => new.available_at is distinct from old.available_at)
    from {schema}.outbox_tasks where id = new.id;
  end if;

  insert into {schema}.outbox_changed_keys (queue, aggregate_type, aggregate_id, seq)
  select queue, aggregate_type, aggregate_id, seq from (
    select old.queue, old.aggregate_type, old.aggregate_id, old.seq, false as is_parked
    where {schema}.outbox_affects_block_v1(old.failed_at, old.settled_at, old.available_at, old.last_error)
    union all
    select queue, aggregate_type, aggregate_id, seq, available_at = 'infinity' from {schema}.outbox_tasks
    where id = new.id and {schema}.outbox_affects_block_v1(failed_at, settled_at, available_at, last_error) is true) changed_key
  -- Ordering may have been turned off since the row was parked. Claims find it only through a block.
  where is_parked or (select ordered from {schema}.outbox_queues q where q.queue = changed_key.queue) is not false;

  if found or new.status in ('PENDING', 'PROCESSING') then
    perform pg_notify('outbox_wake_up', hashtextextended(old.queue, tg_relid::bigint)::text),
      pg_notify('outbox_wake_up', hashtextextended(new.queue, tg_relid::bigint)::text);
  end if;
  return null;
end $outbox$;
