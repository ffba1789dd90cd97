-- Picks ?3 rows of queue ?1 at random from the first ?2 entries of three indexes. BacklogSample in outbox-store describes the
-- kinds. Only the picked rows are read from the table. The columns in the middle are those of find_events.sql.
WITH ready AS NOT MATERIALIZED (
    SELECT seq FROM outbox_tasks INDEXED BY outbox_ready WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL LIMIT ?2),
parked AS NOT MATERIALIZED (
    SELECT seq FROM outbox_tasks INDEXED BY outbox_parked WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL LIMIT ?2),
retried AS NOT MATERIALIZED (SELECT seq FROM outbox_ages WHERE queue = ?1 AND kind = 'failed' AND is_current LIMIT ?2),
picked (kind, total, seq) AS MATERIALIZED (
    SELECT 'ready', (SELECT count(*) FROM ready), seq FROM (SELECT seq FROM ready ORDER BY random() LIMIT ?3)
    UNION ALL SELECT 'parked', (SELECT count(*) FROM parked), seq FROM (SELECT seq FROM parked ORDER BY random() LIMIT ?3)
    UNION ALL SELECT 'retried', (SELECT count(*) FROM retried), seq FROM (SELECT seq FROM retried ORDER BY random() LIMIT ?3))
SELECT kind, t.seq, t.id, t.queue, t.aggregate_type, t.aggregate_id, t.event_type, t.status,
    t.created_at, t.available_at, t.settled_at, t.failed_at, t.retry_count, t.max_retries, t.lost_count, t.last_error, t.receipt,
    t.held_since IS NOT NULL AS is_snoozed, total
FROM picked CROSS JOIN outbox_tasks AS t ON t.seq = picked.seq
