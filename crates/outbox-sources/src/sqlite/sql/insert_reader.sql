INSERT OR IGNORE INTO outbox_reader (one)
SELECT 1 FROM (SELECT held, inserted_us FROM outbox_tasks ORDER BY seq LIMIT 1)
WHERE held = 0 AND inserted_us > (unixepoch() - 60) * 1000000
