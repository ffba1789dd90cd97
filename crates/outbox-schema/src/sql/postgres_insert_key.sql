-- Inserts an event whose idempotency key is $1. RETURNING needs no SELECT privilege if it names no column.
WITH event AS (SELECT {qualifier}outbox_id_for_key($2, $1) AS id),
inserted AS (
{insert}RETURNING 1)
SELECT id, EXISTS (SELECT FROM inserted) FROM event
