-- Internal. Plain SQL changes rows without the queue lock, so its trigger cannot update their
-- blocks, and lists their keys in outbox_changed_keys instead. This function rebuilds the blocks of the keys that were listed
-- since p_since. The scan used their outdated blocks, so it returns p_batch without those keys, or NULL if no row is left.
create or replace function {schema}.outbox_claim_apply_changes_v1(p_queue text, p_since timestamptz, p_batch tid[])
  returns tid[] language plpgsql
as $outbox$
declare
  c_max_changes constant int := 2000;
  v_changes {schema}.outbox_changed_keys[];
begin
  v_changes := {schema}.outbox_take_changed_keys_v1(p_queue, p_since, c_max_changes);
  perform {schema}.outbox_rebuild_blocks_v1(v_changes);
  -- If there are further changes, any key may be affected.
  if cardinality(v_changes) >= c_max_changes then return null; end if;
  return (
    select array_agg(ctid) from {schema}.outbox_tasks
    where ctid = any(p_batch)
      and (aggregate_type, aggregate_id) not in (select change.aggregate_type, change.aggregate_id from unnest(v_changes) change)
      -- A row that was updated since the scan has a new ctid, and later rows of its key must not overtake it.
      and (select count(*) from {schema}.outbox_tasks where ctid = any(p_batch)) = cardinality(p_batch));
end $outbox$;
