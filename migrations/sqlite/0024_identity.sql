-- Gives the ids of idempotency keys an offset, so that two databases do not send the same id.

-- AUTOINCREMENT keeps the offset in sqlite_sequence. Writers read it there, so that their statement also works without this table.
CREATE TABLE outbox_identity (
    id_offset INTEGER PRIMARY KEY AUTOINCREMENT CHECK (id_offset BETWEEN 0 AND 281474976710655)
);

-- A new row replaces the offset, so that a data-only restore brings the original's.
CREATE TRIGGER outbox_replace_offset BEFORE INSERT ON outbox_identity
BEGIN
    DELETE FROM outbox_identity;
    UPDATE sqlite_sequence SET seq = NEW.id_offset WHERE name = 'outbox_identity';
END;

-- A database that has had events keeps its ids.
INSERT INTO outbox_identity (id_offset)
SELECT random() & 281474976710655 WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = 'outbox_tasks' AND seq > 0);
