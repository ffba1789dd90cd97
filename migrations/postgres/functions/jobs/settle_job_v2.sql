-- Settles the claim of one job, like outbox_settle_job_v1, with these additions:
--
-- - A form feed in p_error ends the text for last_error. The rest is the reason for a snooze, or details such as a stack trace,
--   which only the attempt history keeps.
-- - It records a snooze in outbox_snoozes, and the worker of a failed attempt in outbox_tries.
-- - It sets lost_count to 0 if p_reset_lost_count is true, which it is for a snooze that the job itself has requested.
create or replace function {schema}.outbox_settle_job_v2(
    p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text,
    p_reset_lost_count boolean)
  returns text language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare
  v_message text := split_part(p_error, chr(12), 1);
  v_details text := nullif(substr(p_error, length(v_message) + 2), '');
  v_job_status text; v_seq bigint; v_was_snoozed boolean; v_worker text;
begin
  if p_kind in ('H', 'R', 'F') then
    select seq, last_error = v_message, (select worker from {schema}.outbox_claims where token = p_token)
    into v_seq, v_was_snoozed, v_worker from {schema}.outbox_tasks where id = p_id;
  end if;
  v_job_status := {schema}.outbox_settle_job_v1(p_id, p_token, p_ordered, p_failed_blocks, p_kind, p_delay_ms,
    case when p_kind = 'H' then v_message else replace(p_error, chr(12), chr(10)) end);
  if v_job_status <> 'ok' or p_kind = 'A' then return v_job_status; end if;

  -- This transaction has locked the row, so the updates cannot wait.
  if p_reset_lost_count then
    update {schema}.outbox_tasks set lost_count = 0 where id = p_id and lost_count > 0;
  end if;
  begin
    if p_kind = 'H' then
      perform {schema}.outbox_note_snooze_v1(v_seq, v_was_snoozed, v_details);
    elsif v_worker is not null then
      perform {schema}.outbox_note_worker_v1(v_seq, v_worker);
    end if;
  -- A failure to record the history must not cause another run.
  exception when others then null;
  end;
  if p_kind <> 'H' and v_details is not null then
    update {schema}.outbox_tasks set last_error = v_message where id = p_id;
  end if;
  return v_job_status;
end $outbox$;
