-- Internal. Lists the transactions that are open in p_snapshot and older than the claim's own, because they may still commit rows
-- before the new cursor. Each gets the positions to rescan from when it has ended: those that it already has in the old list, or else
-- the old cursor. scan_from and scan_due_from are where a scan with this snapshot has to start.
--
-- The loops take much less time than starting a query would.
create or replace function {schema}.outbox_watch_list_v1(
    p_snapshot pg_snapshot, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[],
    out watch xid8[], out watch_from bigint[], out watch_due_from timestamptz[], out scan_from bigint, out scan_due_from timestamptz)
  language plpgsql
as $outbox$
declare
  v_id xid8 := pg_snapshot_xmax(p_snapshot);
  v_last_old_id xid8;
  v_old_index int;
begin
  scan_from := p_from; scan_due_from := p_due_from;
  for v_index in 1 .. cardinality(p_watch) loop
    v_last_old_id := greatest(v_last_old_id, p_watch[v_index]);
    continue when not pg_visible_in_snapshot(p_watch[v_index], p_snapshot);
    scan_from := least(scan_from, p_watch_from[v_index]); scan_due_from := least(scan_due_from, p_watch_due_from[v_index]);
  end loop;

  -- The snapshot's own list stops at its xmax, which follows the newest transaction that has ended. The transactions from there up
  -- to this one are open too.
  watch := string_to_array(split_part(p_snapshot::text, ':', 3), ',');
  while v_id < pg_current_xact_id() loop
    watch := watch || v_id; v_id := (v_id::text::bigint + 1)::text;
  end loop;
  watch_from := '{}'; watch_due_from := '{}';
  foreach v_id in array watch loop
    -- Subtransactions can add thousands of new ids. Only a few ids, of top-level transactions, stay listed and need a search.
    v_old_index := case when v_id <= v_last_old_id then array_position(p_watch, v_id) end;
    watch_from := watch_from || coalesce(p_watch_from[v_old_index], p_from);
    watch_due_from := watch_due_from || coalesce(p_watch_due_from[v_old_index], p_due_from);
  end loop;
end $outbox$;
