-- Internal. Returns the positions at which a scan starts. They lie before the cursor if a watched transaction has ended, because it
-- may have committed rows there. The function is STABLE, so that it uses the scan's snapshot, and the planner inlines it.
create or replace function {schema}.outbox_scan_start_v1(
    p_from bigint, p_due_from timestamptz, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[])
  returns table (scan_from bigint, scan_due_from timestamptz) language sql stable
as $outbox$
  select least(p_from, min(rescan_from)), least(p_due_from, min(rescan_due_from))
  from unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
  where pg_visible_in_snapshot(transaction_id, (select pg_current_snapshot()));
$outbox$;
