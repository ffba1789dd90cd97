CREATE TABLE orders (
    id          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    email       text   NOT NULL,
    total_cents bigint NOT NULL
);

CREATE TABLE balances (
    email text   PRIMARY KEY,
    cents bigint NOT NULL
);

-- docs: begin
CREATE TABLE processed_events (
    event_id     text        PRIMARY KEY CHECK (event_id <> ''),
    processed_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX processed_events_processed_at ON processed_events (processed_at);
-- docs: end
