-- Locks one row that meets the condition, and returns a condition that selects this row.
select format('ctid = %L and tableoid = %s', ctid, tableoid) from {table} where {condition} {order} limit 1 {locking}
