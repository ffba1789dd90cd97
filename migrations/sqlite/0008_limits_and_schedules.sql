-- Queue limits and cron schedules. See "Limits" and "Schedules" in docs/state-machine.md.

-- Whether claims must obey the queue's row in outbox_limits.
ALTER TABLE outbox_queues ADD COLUMN limited INTEGER NOT NULL DEFAULT 0;

-- The max_in_flight and rate_limit settings of queues that have either.
CREATE TABLE outbox_limits (
    queue          TEXT NOT NULL PRIMARY KEY,
    max_in_flight  INTEGER CHECK (max_in_flight > 0),
    -- The rate limit is rate_count events per rate_seconds.
    rate_count     INTEGER CHECK (rate_count > 0),
    rate_seconds   INTEGER CHECK (rate_seconds > 0),
    -- When the token bucket is full again if nothing is claimed. It has a fraction, because a token can take less than 1 ms.
    bucket_full_at REAL NOT NULL DEFAULT 0
) WITHOUT ROWID;

-- The progress of each cron schedule. Its definition is in the configuration.
CREATE TABLE outbox_schedules (
    name       TEXT    NOT NULL PRIMARY KEY,
    created_at INTEGER NOT NULL,
    -- Every tick up to this time has been enqueued or skipped. It equals created_at until the first tick.
    last_tick  INTEGER NOT NULL,
    -- The latest event that the schedule has enqueued.
    last_id    TEXT COLLATE NOCASE
) WITHOUT ROWID;
