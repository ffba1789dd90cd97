-- Tries to take a queue's wake-up lock. Returns the lock's key (the payload of notifications), whether this
-- session acquired the lock, and whether another relay holds it. Producers take the lock only in shared mode.
-- If even a shared lock is unavailable, a relay must therefore be holding the lock.
select key, got, case when got then false when pg_catalog.pg_try_advisory_lock_shared(key)
  then not pg_catalog.pg_advisory_unlock_shared(key) else true end
from (select key, pg_catalog.pg_try_advisory_lock(key) got
  from (select pg_catalog.hashtextextended($1, $outbox${schema}.outbox_tasks$outbox$::regclass::oid::bigint) as key offset 0) x
  offset 0) y
