-- Records the forms of the web console that have been sent, so that a repeated form acts only once.
CREATE TABLE outbox_forms (
    id     TEXT NOT NULL PRIMARY KEY,
    -- The page that shows the result. NULL while the form is being carried out.
    result TEXT
) WITHOUT ROWID;

-- Lets a search find the newest dead letters. Only a query that repeats the condition can use the index, so claims and triggers
-- keep finding a key's dead letters by its key.
CREATE INDEX outbox_failed_at ON outbox_tasks (queue, failed_at) WHERE failed_at > -9223372036854775807;
