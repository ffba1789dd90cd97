-- Without FOR UPDATE, this would read the snapshot of the transaction, which may be older than the row.
SELECT seq FROM {table} WHERE aggregate_type = ? AND aggregate_id = ? FOR UPDATE
