-- The age is checked again, because another purge may have deleted an id that a consumer has since inserted anew.
-- Without the hint, MySQL could scan and lock the whole table. Only this form of DELETE accepts one.
DELETE {table} FROM {table} FORCE INDEX (PRIMARY)
WHERE processed_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND AND event_id IN ({ids})
