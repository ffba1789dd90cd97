-- Returns one row per violation of a table invariant. Runs on both engines. invariants.rs fills in the
-- placeholders.
WITH changed AS ({changed_keys}),
-- The rules for blocked keys do not apply to unordered queues without a limit per key, or to changed keys that the next claim has
-- yet to repair.
tasks AS (
    SELECT t.seq, t.available_at, b.hold_after, b.follow_from
    FROM outbox_tasks t LEFT JOIN outbox_blocked_keys b USING (queue, aggregate_type, aggregate_id)
    WHERE t.settled_at IS NULL AND (t.queue, t.aggregate_type, t.aggregate_id) NOT IN (SELECT * FROM changed)
      AND t.queue NOT IN (SELECT queue FROM outbox_queues WHERE NOT ordered AND coalesce(job_policy, '') NOT LIKE '%per_key%')),
-- The jobs that still belong to their claims. SQLite negates the token of an acked job.
jobs AS (
    SELECT t.seq, t.queue, t.aggregate_type, t.aggregate_id, t.status, t.available_at, t.last_error,
        c.queue AS claim_queue, c.task_count, c.seq_from, c.key_type, c.key_id
    FROM outbox_claims c JOIN outbox_tasks t ON t.id = c.job_id AND abs(t.claim_token) = c.token)
SELECT 'row ' || seq || ': status disagrees with settled_at' FROM outbox_tasks
WHERE (status IN ('PENDING', 'PROCESSING')) <> (settled_at IS NULL)
UNION ALL
SELECT 'row ' || seq || ': failed_at is set, but it is not FAILED' FROM outbox_tasks
WHERE failed_at IS NOT NULL AND status <> 'FAILED'
UNION ALL
SELECT 'row ' || seq || ': PENDING with a claim token' FROM outbox_tasks WHERE status = 'PENDING' AND claim_token IS NOT NULL
UNION ALL
SELECT 'row ' || seq || ': parked without a block that covers it' FROM tasks
WHERE available_at = {infinity} AND (hold_after IS NULL OR seq <= hold_after OR seq < follow_from)
UNION ALL
SELECT 'key ' || aggregate_id || ': blocked, but the blocking event is neither unsettled nor a dead letter' FROM outbox_blocked_keys b
WHERE NOT released AND (queue, aggregate_type, aggregate_id) NOT IN (SELECT * FROM changed)
  AND (queue, aggregate_type, aggregate_id, hold_after) NOT IN (
      SELECT queue, aggregate_type, aggregate_id, seq FROM outbox_tasks WHERE settled_at IS NULL OR failed_at IS NOT NULL)
UNION ALL
SELECT 'key ' || aggregate_id || ': more than one block' FROM outbox_blocked_keys
GROUP BY queue, aggregate_type, aggregate_id HAVING count(*) > 1
UNION ALL
SELECT 'job ' || seq || ': disagrees with its claim' FROM jobs
WHERE status <> 'PROCESSING' OR queue <> claim_queue OR task_count <> 1 OR seq <> seq_from
   OR aggregate_type <> key_type OR aggregate_id <> key_id
UNION ALL
SELECT 'job ' || seq || ': running, but claims would not treat it as a retry' FROM jobs
WHERE available_at IS NULL OR available_at = {infinity} OR last_error IS NULL
UNION ALL
SELECT 'job ' || seq || ': running without a block that covers it' FROM jobs JOIN tasks USING (seq)
WHERE key_id IS NOT NULL AND (hold_after IS NULL OR seq < hold_after)
UNION ALL
SELECT 'key ' || aggregate_id || ': more than one running job' FROM jobs
WHERE aggregate_type <> 'outbox-job' AND queue IN (SELECT queue FROM outbox_queues WHERE ordered)
GROUP BY queue, aggregate_type, aggregate_id HAVING count(*) > 1
UNION ALL
SELECT 'row ' || seq || ': has left its queue, but still has an age' FROM outbox_ages
WHERE (seq, queue) NOT IN (SELECT seq, queue FROM outbox_tasks WHERE settled_at IS NULL)
