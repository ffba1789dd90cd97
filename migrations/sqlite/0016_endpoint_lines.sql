-- Pauses of customers' endpoints, and a delivery log that hides the endpoints' lines and the relay's own errors.

ALTER TABLE outbox_endpoints ADD COLUMN paused_until INTEGER CHECK (typeof(paused_until) IN ('integer', 'null'));
CREATE INDEX outbox_endpoints_repaired ON outbox_endpoints (id) WHERE failing_since IS NULL AND paused_until IS NOT NULL;

DROP VIEW outbox_deliveries;
CREATE VIEW outbox_deliveries AS
SELECT id, seq, queue, destination AS endpoint_id,
    CASE WHEN json_valid(headers) THEN json_extract(headers, '$."x-outbox-tenant"') END AS tenant,
    CASE WHEN json_valid(headers) THEN json_extract(headers, '$."x-outbox-origin"') END AS event_id, event_type,
    CASE
        WHEN status = 'PUBLISHED' THEN 'delivered'
        WHEN status = 'PROCESSING' THEN 'sending'
        WHEN failed_at IS NOT NULL THEN 'failed'
        WHEN status = 'FAILED' THEN 'cancelled'
        WHEN last_error <> 'waiting for its endpoint' THEN 'retrying'
        ELSE 'waiting' END AS status,
    retry_count + (status = 'PUBLISHED') AS attempts,
    CASE WHEN status <> 'PUBLISHED' AND last_error <> 'waiting for its endpoint'
            AND last_error NOT GLOB 'the sink is down*' AND last_error NOT GLOB 'invalid configuration: *'
        THEN substr(last_error, 1,
            instr(last_error || '; the event cannot be marked FAILED', '; the event cannot be marked FAILED') - 1) END AS error,
    receipt, created_at,
    -- The lines begin in the year 9000.
    CASE WHEN status = 'PENDING' AND available_at < 221845392000000 THEN available_at END AS next_attempt_at,
    settled_at AS finished_at
FROM outbox_tasks WHERE aggregate_type GLOB 'endpoint:*';
