-- Records what has been copied from each source, which is an outbox table in another database.

CREATE TABLE outbox_sources (
    -- Empty for a single source.
    name  TEXT    NOT NULL PRIMARY KEY,
    -- A random number that changes with each batch.
    token INTEGER NOT NULL,
    -- The source's token when the latest batch was read.
    seen  INTEGER NOT NULL,
    -- The rows of the latest batch and the ids of their events, as JSON.
    batch TEXT    NOT NULL
);
