-- Returns the next ?2 dead letters in key order, after the position (?3, ?4, ?5). Keys are handled as in orphans_parked.sql.
-- As in purge_scan_settled.sql, the rest of the current key needs a search of its own.
-- The second search appends a NUL character to the key, because with `>` SQLite would step through the rows of the current key.
SELECT seq, NULL, hex(aggregate_type), hex(aggregate_id) FROM (
    SELECT aggregate_type, aggregate_id, seq
    FROM outbox_tasks INDEXED BY outbox_failed
    WHERE queue = ?1 AND failed_at IS NOT NULL
      AND aggregate_type = +CAST(unhex(?3) AS TEXT) AND aggregate_id = +CAST(unhex(?4) AS TEXT) AND seq > ?5
    UNION ALL
    SELECT aggregate_type, aggregate_id, seq
    FROM outbox_tasks INDEXED BY outbox_failed
    WHERE queue = ?1 AND failed_at IS NOT NULL
      AND (aggregate_type, aggregate_id) >= (+CAST(unhex(?3) AS TEXT), CAST(unhex(?4) AS TEXT) || char(0))
    ORDER BY aggregate_type, aggregate_id, seq
    LIMIT ?2)
