-- Finds the latest matching events of kind ?1 in queue ?2, scanning at most ?10 rows. The first column is
-- true if the scan reached that limit. If nothing matches, the result is one row with a NULL seq.
-- ?12 is the search text and ?13 the id prefix. ?14 and ?15 are the time and seq at which the previous page ended.
WITH seen AS MATERIALIZED (
    -- Running jobs are 'parked' rows. They are also found through their claims, so that a backlog cannot hide them.
    SELECT * FROM (
        SELECT t.seq FROM outbox_claims AS c CROSS JOIN outbox_tasks AS t ON t.seq = c.seq_from AND t.claim_token = c.token
        WHERE ?1 = 'parked' AND c.queue = ?2 AND c.job_id IS NOT NULL AND t.status = 'PROCESSING' LIMIT ?10)
    UNION SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_parked
        WHERE ?1 = 'parked' AND queue = ?2 AND settled_at IS NULL AND available_at IS NOT NULL
          AND (?5 IS NULL OR aggregate_type = ?5 AND aggregate_id = ?6)
        ORDER BY aggregate_type DESC, aggregate_id DESC, seq DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_ready
        WHERE ?1 = 'ready' AND queue = ?2 AND settled_at IS NULL AND available_at IS NULL
        ORDER BY seq DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_failed
        WHERE ?1 = 'failed' AND queue = ?2 AND failed_at IS NOT NULL
          AND (?5 IS NULL OR aggregate_type = ?5 AND aggregate_id = ?6)
        ORDER BY aggregate_type DESC, aggregate_id DESC, seq DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_settled
        WHERE ?1 = 'settled' AND queue = ?2 AND settled_at IS NOT NULL AND failed_at IS NULL
          AND settled_at >= coalesce(?8, 0) AND settled_at < min(coalesce(?9, 9223372036854775807), coalesce(?14 + 1, 9223372036854775807))
          AND (?14 IS NULL OR settled_at < ?14 OR seq < ?15)
        ORDER BY settled_at DESC, seq DESC LIMIT ?10)),
fits AS MATERIALIZED (
    SELECT t.seq, coalesce(t.failed_at, t.settled_at, t.created_at) AS at
    FROM seen CROSS JOIN outbox_tasks AS t ON t.seq = seen.seq
    WHERE t.status IN (SELECT value FROM json_each(?3)) AND (?4 IS NULL OR coalesce(t.event_type, '') = ?4)
      AND (?5 IS NULL OR t.aggregate_type = ?5 AND t.aggregate_id = ?6)
      AND (?7 IS NULL OR instr(lower(t.last_error), lower(?7)) > 0)
      AND coalesce(t.settled_at, t.created_at) >= coalesce(?8, 0)
      AND coalesce(t.settled_at, t.created_at) < coalesce(?9, 9223372036854775807)
      AND (?12 IS NULL OR t.aggregate_id = ?12 OR instr(lower(t.event_type), lower(?12)) > 0
        OR substr(t.id, 1, length(?13)) = ?13)
      AND (?14 IS NULL OR (coalesce(t.failed_at, t.settled_at, t.created_at), t.seq) < (?14, ?15))
    ORDER BY at DESC, t.seq DESC LIMIT ?11)
SELECT (SELECT count(*) FROM seen) >= ?10, t.seq, t.id, t.queue, t.aggregate_type, t.aggregate_id, t.event_type, t.status,
    t.created_at, t.available_at, t.settled_at, t.failed_at, t.retry_count, t.max_retries, t.lost_count, t.last_error, t.receipt
FROM (SELECT 1) LEFT JOIN fits ON 1 LEFT JOIN outbox_tasks AS t ON t.seq = fits.seq
