-- If another open transaction has inserted the same id, this statement waits until that transaction ends.
-- INSERT IGNORE would also hide other errors, and sqlx reports one affected row for both cases of ON DUPLICATE KEY.
INSERT INTO {table} (event_id, processed_at) VALUES (?, UTC_TIMESTAMP(6))
