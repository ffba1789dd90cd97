-- Blocks inserts until the transaction ends. Otherwise a producer could be assigned a seq between reading and setting the
-- sequence, and setval would move the sequence backwards.
do $outbox$
begin
  -- A client that stalls must not keep the table locked.
  perform set_config('idle_in_transaction_session_timeout', '10s', true);
  -- Autovacuum gives up its lock only after deadlock_timeout. This lock mode blocks neither reads nor writes.
  perform set_config('lock_timeout', (setting::bigint + 1000)::text, true)
  from pg_catalog.pg_settings where name = 'deadlock_timeout';
  lock table {schema}.outbox_tasks in share update exclusive mode;
  -- Producers and relays queue behind this request, so the wait must be short.
  perform set_config('lock_timeout', '100ms', true);
  lock table {schema}.outbox_tasks in share mode;
end
$outbox$
