INSERT INTO outbox_relays (relay, version, host, started_at, seen_at, stopped_at, report)
VALUES (?1, ?2, ?3, ?4, ?5, CASE WHEN ?6 THEN ?5 END, ?7)
ON CONFLICT (relay) DO UPDATE SET version = excluded.version, host = excluded.host, started_at = excluded.started_at,
    seen_at = excluded.seen_at, stopped_at = excluded.stopped_at, report = excluded.report
