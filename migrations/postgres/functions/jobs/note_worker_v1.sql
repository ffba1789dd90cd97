-- Internal. Names the worker of the failed attempt that this transaction has recorded for the job p_seq. outbox_settle_job_v2 calls
-- this. Like outbox_note_tries_v1, it runs as the owner.
create or replace function {schema}.outbox_note_worker_v1(p_seq bigint, p_worker text) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '100ms' set enable_seqscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  -- `is true` keeps the planner from using the index on `at`.
  update {schema}.outbox_tries set worker = p_worker where seq = p_seq and (at = now()) is true and worker is null;
$outbox$;
