-- The key of the queue's lock, which notifications name; whether this session has got the lock; if not, whether another sleeper
-- has it: producers hold it shared, so that it can be shared with them.
select key, got, case when got then false when pg_catalog.pg_try_advisory_lock_shared(key)
  then not pg_catalog.pg_advisory_unlock_shared(key) else true end
from (select key, pg_catalog.pg_try_advisory_lock(key) got
  from (select pg_catalog.hashtextextended($1, $outbox${schema}.outbox_tasks$outbox$::regclass::oid::bigint) as key offset 0) x
  offset 0) y
