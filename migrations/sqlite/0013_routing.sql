-- Customers' webhook endpoints, and the log of their deliveries.

CREATE TABLE outbox_endpoints (
    id            TEXT    NOT NULL PRIMARY KEY,
    queue         TEXT    NOT NULL,
    tenant        TEXT    NOT NULL,
    url           TEXT    NOT NULL,
    secret        TEXT    NOT NULL,
    -- A JSON array of event types. NULL selects all types.
    event_types   TEXT,
    created_at    INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    disabled_at   INTEGER,
    failing_since INTEGER,
    last_error    TEXT
);
CREATE INDEX outbox_endpoints_tenant ON outbox_endpoints (queue, tenant);

-- Triggers validate the rows, because INSERT OR IGNORE would silently skip a row that fails a constraint.
CREATE TRIGGER outbox_endpoint_insert_guard BEFORE INSERT ON outbox_endpoints
BEGIN
    SELECT CASE
        WHEN typeof(NEW.id) <> 'text' OR length(NEW.id) NOT BETWEEN 1 AND 64 OR NEW.id GLOB '*[^A-Za-z0-9_-]*'
        THEN RAISE(ABORT, 'outbox_endpoints.id: must be 1 to 64 letters, digits, underscores or hyphens')
        WHEN typeof(NEW.queue) <> 'text' OR length(CAST(NEW.queue AS BLOB)) NOT BETWEEN 1 AND 128
        THEN RAISE(ABORT, 'outbox_endpoints.queue: must be the name of a queue')
        WHEN typeof(NEW.tenant) <> 'text' OR length(CAST(NEW.tenant AS BLOB)) NOT BETWEEN 1 AND 1024
        THEN RAISE(ABORT, 'outbox_endpoints.tenant: must be 1 to 1024 bytes long')
        WHEN typeof(NEW.url) <> 'text' OR NEW.url = ''
        THEN RAISE(ABORT, 'outbox_endpoints.url: is missing')
        WHEN typeof(NEW.secret) <> 'text' OR NEW.secret = ''
        THEN RAISE(ABORT, 'outbox_endpoints.secret: is missing; use whsec_ followed by 24 to 64 random bytes in base64')
        WHEN typeof(NEW.created_at) <> 'integer' OR typeof(NEW.disabled_at) NOT IN ('integer', 'null')
            OR typeof(NEW.failing_since) NOT IN ('integer', 'null')
        THEN RAISE(ABORT, 'outbox_endpoints: created_at, disabled_at and failing_since must be milliseconds since 1970, UTC')
        WHEN NEW.event_types IS NULL THEN NULL
        WHEN typeof(NEW.event_types) <> 'text' OR NOT json_valid(NEW.event_types) OR json_type(NEW.event_types) <> 'array'
            OR EXISTS (SELECT 1 FROM json_each(NEW.event_types) WHERE type <> 'text')
        THEN RAISE(ABORT, 'outbox_endpoints.event_types: must be a JSON array of strings, or NULL for all types')
    END;
END;

CREATE TRIGGER outbox_endpoint_update_guard BEFORE UPDATE ON outbox_endpoints
BEGIN
    SELECT CASE
        WHEN typeof(NEW.id) <> 'text' OR length(NEW.id) NOT BETWEEN 1 AND 64 OR NEW.id GLOB '*[^A-Za-z0-9_-]*'
        THEN RAISE(ABORT, 'outbox_endpoints.id: must be 1 to 64 letters, digits, underscores or hyphens')
        WHEN typeof(NEW.queue) <> 'text' OR length(CAST(NEW.queue AS BLOB)) NOT BETWEEN 1 AND 128
        THEN RAISE(ABORT, 'outbox_endpoints.queue: must be the name of a queue')
        WHEN typeof(NEW.tenant) <> 'text' OR length(CAST(NEW.tenant AS BLOB)) NOT BETWEEN 1 AND 1024
        THEN RAISE(ABORT, 'outbox_endpoints.tenant: must be 1 to 1024 bytes long')
        WHEN typeof(NEW.url) <> 'text' OR NEW.url = ''
        THEN RAISE(ABORT, 'outbox_endpoints.url: is missing')
        WHEN typeof(NEW.secret) <> 'text' OR NEW.secret = ''
        THEN RAISE(ABORT, 'outbox_endpoints.secret: is missing; use whsec_ followed by 24 to 64 random bytes in base64')
        WHEN typeof(NEW.created_at) <> 'integer' OR typeof(NEW.disabled_at) NOT IN ('integer', 'null')
            OR typeof(NEW.failing_since) NOT IN ('integer', 'null')
        THEN RAISE(ABORT, 'outbox_endpoints: created_at, disabled_at and failing_since must be milliseconds since 1970, UTC')
        WHEN NEW.event_types IS NULL THEN NULL
        WHEN typeof(NEW.event_types) <> 'text' OR NOT json_valid(NEW.event_types) OR json_type(NEW.event_types) <> 'array'
            OR EXISTS (SELECT 1 FROM json_each(NEW.event_types) WHERE type <> 'text')
        THEN RAISE(ABORT, 'outbox_endpoints.event_types: must be a JSON array of strings, or NULL for all types')
    END;
END;

-- An endpoint that is corrected or enabled again gets a fresh start.
CREATE TRIGGER outbox_endpoint_changed AFTER UPDATE OF url, secret, disabled_at ON outbox_endpoints
WHEN NEW.url <> OLD.url OR NEW.secret <> OLD.secret OR NEW.disabled_at IS NOT OLD.disabled_at
BEGIN
    UPDATE outbox_endpoints SET failing_since = NULL WHERE id = NEW.id;
END;

CREATE VIEW outbox_deliveries AS
SELECT id, seq, queue, destination AS endpoint_id,
    CASE WHEN json_valid(headers) THEN json_extract(headers, '$."x-outbox-tenant"') END AS tenant,
    CASE WHEN json_valid(headers) THEN json_extract(headers, '$."x-outbox-origin"') END AS event_id, event_type,
    CASE
        WHEN status = 'PUBLISHED' THEN 'delivered'
        WHEN status = 'PROCESSING' THEN 'sending'
        WHEN failed_at IS NOT NULL THEN 'failed'
        WHEN status = 'FAILED' THEN 'cancelled'
        WHEN last_error IS NOT NULL THEN 'retrying'
        ELSE 'waiting' END AS status,
    retry_count + (status = 'PUBLISHED') AS attempts, CASE WHEN status <> 'PUBLISHED' THEN last_error END AS error,
    receipt, created_at,
    CASE WHEN status = 'PENDING' THEN nullif(available_at, 9223372036854775807) END AS next_attempt_at, settled_at AS finished_at
FROM outbox_tasks WHERE aggregate_type GLOB 'endpoint:*';
