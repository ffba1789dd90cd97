-- Creates the claim of the job in row ?1. ?8 is true if the job blocks its key, and ?9 if the queue is unordered.
INSERT INTO outbox_claims
    (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to, job_id, worker, lease_ms, keep, key_type, key_id,
    slot_key_type, slot_key_id)
SELECT ?2, queue, ?3, ?4, ?4 + ?5, 1, seq, seq, id, ?6, ?5, ?7,
    CASE WHEN ?8 THEN aggregate_type END, CASE WHEN ?8 THEN aggregate_id END,
    CASE WHEN ?9 THEN aggregate_type END, CASE WHEN ?9 THEN aggregate_id END
FROM outbox_tasks WHERE seq = ?1
