-- Internal. Records a snooze of the job p_seq in outbox_snoozes. p_is_repeat is true if the job's previous outcome was a snooze
-- too. outbox_settle_job_v2 calls this. Like outbox_note_tries_v1, it runs as the owner.
create or replace function {schema}.outbox_note_snooze_v1(p_seq bigint, p_is_repeat boolean, p_reason text) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '100ms'
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_snoozes as earlier (seq, reason) values (p_seq, p_reason)
  on conflict (seq) do update set reason = p_reason, last_at = now(),
    count = case when p_is_repeat then earlier.count + 1 else 1 end,
    first_at = case when p_is_repeat then earlier.first_at else now() end;
$outbox$;
