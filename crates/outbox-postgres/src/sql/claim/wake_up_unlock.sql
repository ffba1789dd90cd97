-- Releases a wake-up lock, and tells the processes on standby that they can take it.
select pg_catalog.pg_advisory_unlock($1), pg_catalog.pg_notify('outbox_wake_up_released', $1::text)
