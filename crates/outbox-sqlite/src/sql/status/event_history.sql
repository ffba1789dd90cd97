-- Returns one event with its payload and claim. The first 17 columns match find_events.sql.
SELECT 0, t.seq, t.id, t.queue, t.aggregate_type, t.aggregate_id, t.event_type, t.status, t.created_at, t.available_at,
    t.settled_at, t.failed_at, t.retry_count, t.max_retries, t.lost_count, t.last_error, t.receipt,
    t.payload, t.content_type, t.headers, t.destination, c.relay, c.lease_until,
    t.held_since IS NOT NULL AS is_snoozed
FROM outbox_tasks AS t LEFT JOIN outbox_claims AS c ON c.token = t.claim_token
WHERE t.id = ?1
