-- Rebuilds the blocked-key records of finished jobs. ?1 is a JSON array of claim tokens.
INSERT INTO _outbox_changed_keys
SELECT queue, key_type, key_id, seq_from FROM json_each(?1) CROSS JOIN outbox_claims ON token = value
WHERE +key_id IS NOT NULL
