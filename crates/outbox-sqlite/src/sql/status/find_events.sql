-- Finds the latest matching events of kind ?1 in queue ?2, scanning at most ?10 rows. The first column is
-- true if the scan reached that limit. If nothing matches, the result is one row with a NULL seq.
-- ?12 is the search text and ?13 the id prefix. ?14 and ?15 are the time and seq at which the previous page ended.
-- ?16 is the current time. ?5 and ?6 are an ordering key, or only its aggregate type. ?17 is a source's tenant.
-- Dead letters are searched here only by key. Otherwise, find_dead_letters.sql takes the same arguments.
WITH seen AS MATERIALIZED (
    -- Running jobs are 'parked' rows. They are also found through their claims, so that a backlog cannot hide them.
    SELECT * FROM (
        SELECT t.seq FROM outbox_claims AS c CROSS JOIN outbox_tasks AS t ON t.seq = c.seq_from AND t.claim_token = c.token
        WHERE ?1 IN ('parked', 'running') AND c.queue = ?2 AND c.job_id IS NOT NULL AND t.status = 'PROCESSING' LIMIT ?10)
    UNION SELECT * FROM (
        SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_parked
        WHERE ?1 = 'parked' AND queue = ?2 AND settled_at IS NULL AND available_at IS NOT NULL
          AND (?5 IS NULL OR aggregate_type = ?5 AND (?6 IS NULL OR aggregate_id = ?6)) AND (?17 IS NULL OR {is_of_tenant})
        ORDER BY aggregate_type DESC, aggregate_id DESC, seq DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_ready
        WHERE ?1 = 'ready' AND queue = ?2 AND settled_at IS NULL AND available_at IS NULL
        ORDER BY seq DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_due
        WHERE ?1 = 'due' AND queue = ?2 AND settled_at IS NULL AND available_at <= ?16 AND available_at < 9223372036854775807
        ORDER BY available_at DESC, seq DESC LIMIT ?10)
    -- A blocked key without parked rows counts as one scanned row, so that the limit also applies to the keys.
    UNION ALL SELECT * FROM (
        SELECT t.seq FROM outbox_blocked_keys AS b LEFT JOIN outbox_tasks AS t INDEXED BY outbox_parked
            ON t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
            AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
        WHERE ?1 = 'behind' AND b.queue = ?2 LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_due
        WHERE ?1 IN ('delayed', 'retrying') AND queue = ?2 AND settled_at IS NULL
          AND available_at > ?16 AND available_at < 9223372036854775807
        ORDER BY available_at, seq LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_held
        WHERE ?1 = 'snoozed' AND queue = ?2 AND settled_at IS NULL AND held_since IS NOT NULL
        ORDER BY held_since DESC LIMIT ?10)
    UNION ALL SELECT * FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_failed
        WHERE ?1 = 'failed' AND queue = ?2 AND failed_at IS NOT NULL AND aggregate_type = ?5 AND (?6 IS NULL OR aggregate_id = ?6)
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
      AND CASE ?1
        WHEN 'behind' THEN t.available_at = 9223372036854775807
        WHEN 'delayed' THEN t.retry_count = 0 AND t.held_since IS NULL
        WHEN 'retrying' THEN t.retry_count > 0 AND t.held_since IS NULL
        WHEN 'snoozed' THEN t.available_at > ?16 AND t.available_at < 9223372036854775807
        ELSE 1 END
      AND (?5 IS NULL OR t.aggregate_type = ?5 AND (?6 IS NULL OR t.aggregate_id = ?6)) AND (?17 IS NULL OR {is_of_tenant})
      AND (?7 IS NULL OR instr(lower(t.last_error), lower(?7)) > 0)
      AND coalesce(t.settled_at, t.created_at) >= coalesce(?8, 0)
      AND coalesce(t.settled_at, t.created_at) < coalesce(?9, 9223372036854775807)
      AND (?12 IS NULL OR t.aggregate_id = ?12 OR instr(lower(t.event_type), lower(?12)) > 0
        OR substr(t.id, 1, length(?13)) = ?13)
      AND (?14 IS NULL OR (coalesce(t.failed_at, t.settled_at, t.created_at), t.seq) < (?14, ?15))
    ORDER BY at DESC, t.seq DESC LIMIT ?11)
SELECT (SELECT count(*) FROM seen) >= ?10, t.seq, t.id, t.queue, t.aggregate_type, t.aggregate_id, t.event_type, t.status,
    t.created_at, t.available_at, t.settled_at, t.failed_at, t.retry_count, t.max_retries, t.lost_count, t.last_error,
    substr(t.receipt, 1, 1000),
    t.held_since IS NOT NULL AS is_snoozed
FROM (SELECT 1) LEFT JOIN fits ON 1 LEFT JOIN outbox_tasks AS t ON t.seq = fits.seq
