-- Saves the counter of seq before the first record. ?1 is whether the source was read into another store.
INSERT INTO outbox_source_fan_out (one, after_seq, awaits_endpoints)
VALUES (1, coalesce((SELECT seq FROM sqlite_sequence WHERE name = 'outbox_tasks'), 0), ?1)
ON CONFLICT (one) DO UPDATE SET awaits_endpoints = 1 WHERE excluded.awaits_endpoints
