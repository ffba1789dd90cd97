-- Deletes one batch of old history, and returns whether more may remain. Relays and workers call this periodically. The entries of
-- the audit log itself are kept.
create or replace function {schema}.outbox_tidy_v1() returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_deleted_tries int; v_deleted_events int; v_deleted_selections int; v_deleted_ages int; v_queue text;
begin
  perform {schema}.outbox_require_privilege('UPDATE');

  -- Delete old heartbeats, attempts and snoozes.
  delete from {schema}.outbox_relays where seen_at < now() - interval '1 day';
  delete from {schema}.outbox_tries where ctid = any(array(
    select ctid from {schema}.outbox_tries where at < now() - interval '30 days' order by at limit 10000));
  get diagnostics v_deleted_tries = row_count;
  delete from {schema}.outbox_snoozes where ctid = any(array(
    select ctid from {schema}.outbox_snoozes where first_at < now() - interval '30 days' order by first_at limit 10000));

  -- Delete the entries of outbox_ages whose event is gone. A trigger usually does that, but none fires if a partition is dropped, for
  -- example. Checking the lowest seq values is enough, because the entries before a leftover one are eventually deleted.
  -- Skip this step under forced row-level security, which may hide existing events from the owner.
  delete from {schema}.outbox_ages where ctid = any(array(
    select row_location from (select ctid as row_location, * from {schema}.outbox_ages order by seq limit 10000) age
    where not row_security_active(quote_ident({schema_literal}) || '.outbox_tasks')
      and (select seq = age.seq and queue = age.queue and settled_at is null from {schema}.outbox_tasks where id = age.id) is not true));
  get diagnostics v_deleted_ages = row_count;

  -- Delete the lists of the events that old actions have changed.
  delete from {schema}.outbox_action_events where ctid = any(array(
    select e.row_location from {schema}.outbox_actions a, lateral (
      select ctid as row_location from {schema}.outbox_action_events where action = a.no order by id limit 10000) e
    where a.at < now() - interval '90 days' limit 10000));
  get diagnostics v_deleted_events = row_count;

  -- End the abandoned actions, and delete their selections. An action is abandoned if it has not run for 7 days, or if its process
  -- died while it was storing the selection. A move that still holds its queues stays until an operator ends it.
  update {schema}.outbox_actions set command = null, runner = null
  where command is not null
    and lease_until < now() - case when selected = total then interval '7 days' else interval '10 minutes' end
    and (held_queues is null or {schema}.outbox_hold_end_v1(what, state, events, total - processed, lease_until) is distinct from 'infinity');
  delete from {schema}.outbox_action_selection where ctid = any(array(
    select s.row_location from {schema}.outbox_actions a, lateral (
      select ctid as row_location from {schema}.outbox_action_selection where action = a.no order by ordinal limit 10000) s
    where a.command is null and a.processed < a.selected limit 10000));
  get diagnostics v_deleted_selections = row_count;

  -- Rebuild the blocks of the keys that plain SQL has changed. Claims usually do that, but a queue may be paused or have no relay.
  for v_queue in
    select queue from {schema}.outbox_queues
    where queue in (select queue from {schema}.outbox_changed_keys where changed_at < now() - interval '1 minute')
    for update skip locked
  loop
    perform {schema}.outbox_rebuild_blocks_v1({schema}.outbox_take_changed_keys_v1(v_queue, '-infinity', 10000));
  end loop;
  return greatest(v_deleted_tries, v_deleted_events, v_deleted_selections, v_deleted_ages) = 10000;
end $outbox$;
