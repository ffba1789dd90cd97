-- Records a snooze of the job ?1 at the time ?2, with the reason ?3. It must run before the job is settled, because the job's
-- last_error equals ?4 if its previous outcome was a snooze too.
INSERT OR REPLACE INTO outbox_snoozes (seq, count, first_at, last_at, reason)
SELECT ?1, coalesce(earlier.count, 0) + 1, coalesce(earlier.first_at, ?2), ?2, ?3
FROM outbox_tasks AS t LEFT JOIN outbox_snoozes AS earlier ON earlier.seq = t.seq AND t.last_error = ?4
WHERE t.seq = ?1
