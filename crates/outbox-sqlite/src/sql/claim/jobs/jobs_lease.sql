-- Marks the jobs of the claims ?1 to ?2 as running. A running job looks like a retry that is due when its
-- lease ends, so claims do not scan it. See claim_rows.sql for why one statement updates all rows.
UPDATE outbox_tasks
SET status = 'PROCESSING', claim_token = c.token, available_at = c.lease_until, updated_at = c.claimed_at,
    last_error = coalesce(last_error, 'no answer yet'), held_since = NULL
FROM outbox_claims AS c
WHERE c.token BETWEEN ?1 AND ?2 AND seq = c.seq_from
