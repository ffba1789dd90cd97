-- Deletes one batch of old history, and returns whether more may remain. Relays and workers call this periodically. It deletes
-- old heartbeats, old attempts and snoozes, ages without a row, the lists of events that old actions changed, and the
-- selections of abandoned actions. The entries of the audit log itself are kept.
-- It also processes manual changes that no claim has picked up.
create or replace function {schema}.outbox_tidy_v1() returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_deleted_tries int; v_deleted_events int; v_deleted_selections int; v_deleted_ages int; v_queue text;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  delete from {schema}.outbox_relays where seen_at < now() - interval '1 day';
  delete from {schema}.outbox_tries where ctid = any(array(
    select ctid from {schema}.outbox_tries where at < now() - interval '30 days' order by at limit 10000));
  get diagnostics v_deleted_tries = row_count;
  delete from {schema}.outbox_snoozes where ctid = any(array(
    select ctid from {schema}.outbox_snoozes where first_at < now() - interval '30 days' order by first_at limit 10000));
  -- Rows that leave without a trigger, as in a dropped partition, leave their ages behind. Sooner or later, those have the
  -- lowest seqs. Forced row-level security may hide all rows from the owner.
  delete from {schema}.outbox_ages where ctid = any(array(
    select row_location from (select ctid as row_location, * from {schema}.outbox_ages order by seq limit 10000) age
    where not row_security_active(quote_ident({schema_literal}) || '.outbox_tasks')
      and (select seq = age.seq and queue = age.queue and settled_at is null from {schema}.outbox_tasks where id = age.id) is not true));
  get diagnostics v_deleted_ages = row_count;
  delete from {schema}.outbox_action_events where ctid = any(array(
    select e.row_location from {schema}.outbox_actions a, lateral (
      select ctid as row_location from {schema}.outbox_action_events where action = a.no order by id limit 10000) e
    where a.at < now() - interval '90 days' limit 10000));
  get diagnostics v_deleted_events = row_count;
  -- End the actions that have not run for 7 days, or whose process died while it stored their selection.
  update {schema}.outbox_actions set command = null, runner = null
  where command is not null
    and lease_until < now() - case when selected = total then interval '7 days' else interval '10 minutes' end;
  delete from {schema}.outbox_action_selection where ctid = any(array(
    select s.row_location from {schema}.outbox_actions a, lateral (
      select ctid as row_location from {schema}.outbox_action_selection where action = a.no order by ordinal limit 10000) s
    where a.command is null and a.processed < a.selected limit 10000));
  get diagnostics v_deleted_selections = row_count;
  -- No claim processes the plain SQL changes of a paused or unserved queue.
  for v_queue in
    select queue from {schema}.outbox_queues
    where queue in (select queue from {schema}.outbox_changed_keys where changed_at < now() - interval '1 minute')
    for update skip locked
  loop
    perform {schema}.outbox_rebuild_blocks_v1({schema}.outbox_take_changed_keys_v1(v_queue, '-infinity', 10000));
  end loop;
  return greatest(v_deleted_tries, v_deleted_events, v_deleted_selections, v_deleted_ages) = 10000;
end $outbox$;
