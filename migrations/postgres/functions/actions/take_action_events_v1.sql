-- Removes up to p_limit events with the same change from the front of a bulk action's selection, and counts them as processed.
-- The process that runs the action calls this with its fencing token p_runner, and must pass the result to
-- outbox_change_events_v1 in the same transaction. `what` is NULL if that process no longer owns the action, if a move's hold
-- has expired, or if nothing is left.
create or replace function {schema}.outbox_take_action_events_v1(
    p_action bigint, p_runner bigint, p_limit int, out what text, out ids uuid[], out target text)
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
declare v_first_ordinal bigint; v_end_ordinal bigint;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  select processed into v_first_ordinal from {schema}.outbox_actions a
  where no = p_action and runner = p_runner and command is not null and selected = total
    and (a.what <> 'move' or held_queues is null or events > 0 or lease_until > clock_timestamp()) for update;
  if not found then return; end if;
  select change, s.target into what, target from {schema}.outbox_action_selection s
  where action = p_action and ordinal = v_first_ordinal;
  select coalesce(min(ordinal), v_first_ordinal + p_limit) into v_end_ordinal from {schema}.outbox_action_selection s
  where action = p_action and ordinal >= v_first_ordinal and ordinal < v_first_ordinal + p_limit
    and (change, s.target) is distinct from (what, outbox_take_action_events_v1.target);
  with taken as (
    delete from {schema}.outbox_action_selection s
    where action = p_action and ordinal >= v_first_ordinal and ordinal < v_end_ordinal
    returning {schema}.outbox_recorded_id_v1(s.id, s.action, s.max_seq, s.max_created_at) as id)
  select coalesce(array_agg(id), '{}') into ids from taken;
  update {schema}.outbox_actions set processed = processed + cardinality(ids) where no = p_action;
end $outbox$;
