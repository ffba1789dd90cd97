INSERT IGNORE INTO outbox_reader (one)
SELECT 1 FROM (SELECT held, inserted_us FROM outbox_tasks ORDER BY seq LIMIT {limit}) AS oldest
WHERE held = 0 AND inserted_us > TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6) - INTERVAL 1 MINUTE) AND {writable}
