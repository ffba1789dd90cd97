-- For PostgreSQL and SQLite. The trigger for manual changes sets the other columns, and frees the job's key.
UPDATE {table} SET status = 'FAILED', receipt = 'cancelled' WHERE id = $1 AND status = 'PENDING'
