-- Returns one row, with the first unmarked row and a mark. No unmarked row is below `start`, so the scans skip the deleted rows that
-- an old snapshot keeps. The mark is the highest from there on, or else the one that an earlier read has found.
SELECT pg_current_snapshot()::text AS snapshot, current_setting('transaction_read_only') AS read_only,
    -- This changes after a restart, a crash or a failover, which can reuse transaction ids, and with a new table.
    concat_ws(' ', date_part('epoch', pg_postmaster_start_time()), {replay_position}, pg_typeof(NULL::{schema}.outbox_tasks)::oid) AS epoch,
    (SELECT seq FROM {schema}.outbox_tasks WHERE NOT held AND seq >= start ORDER BY seq LIMIT 1) AS first_unmarked,
    mark.seq AS held_seq, mark.inserted_us AS held_inserted_us
FROM (
    -- Adding 0 keeps the planner from answering min() with a scan of the primary key.
    SELECT least({position}::bigint,
        (SELECT min(seq + 0) FROM {schema}.outbox_tasks
            WHERE NOT held AND xid >= {xmax}::xid8 AND xid < pg_snapshot_xmax(pg_current_snapshot())),
        (SELECT min(seq + 0) FROM {schema}.outbox_tasks WHERE NOT held AND xid = ANY(ARRAY(
            SELECT id FROM unnest({open}::xid8[]) AS id WHERE pg_visible_in_snapshot(id, pg_current_snapshot()))))) AS start
    OFFSET 0) AS cursor
LEFT JOIN LATERAL (
    (SELECT seq, inserted_us FROM {schema}.outbox_tasks WHERE held AND seq + 0 >= start ORDER BY seq + 0 DESC LIMIT 1)
    UNION ALL SELECT seq, inserted_us FROM {schema}.outbox_tasks WHERE held AND seq + 0 = {mark}::bigint
    LIMIT 1) AS mark ON true
OFFSET 0
