-- Internal. Stage 5 of outbox_claim_v3: lists the transactions that were open during the scan, because they may still commit
-- rows before the new cursor. Each gets the positions to rescan from when it has ended: those that it already has in the
-- old list, or else the old cursor. Returns one row. The planner inlines this function.
create or replace function {schema}.outbox_claim_watch_list_v1(
    p_scan_snapshot pg_snapshot, p_own_id xid8, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[])
  returns table (watch xid8[], watch_from bigint[], watch_due_from timestamptz[])
  language sql stable
as $outbox$
  select coalesce(array_agg(transaction_id), '{}'),
    coalesce(array_agg(coalesce(rescan_from, p_from)), '{}'),
    coalesce(array_agg(coalesce(rescan_due_from, p_due_from)), '{}')
  from (
    select pg_snapshot_xip(p_scan_snapshot) as transaction_id
    union all
    -- pg_snapshot_xip stops at the snapshot's xmax, which follows the newest transaction that has ended. The transactions
    -- from there up to this one are open too.
    select id::text::xid8 from generate_series(pg_snapshot_xmax(p_scan_snapshot)::text::bigint, p_own_id::text::bigint - 1) id
  ) open_transactions
  left join unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
    using (transaction_id);
$outbox$;
