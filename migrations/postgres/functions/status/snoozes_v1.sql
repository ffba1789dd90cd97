-- Returns the recorded snoozes of the jobs p_seqs, for a job's history.
create or replace function {schema}.outbox_snoozes_v1(p_seqs bigint[])
  returns table (seq bigint, count bigint, first_at timestamptz, last_at timestamptz, reason text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select s.seq, s.count, s.first_at, s.last_at, s.reason from {schema}.outbox_snoozes s where s.seq = any(p_seqs);
$outbox$;
