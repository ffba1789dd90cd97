-- Settles the claim of one job, like outbox_settle_job_v1. If that succeeds, it also makes these changes to the job's row:
--
-- - It cuts last_error to its first line. The attempt history keeps the other lines, such as a stack trace.
-- - It counts a snooze.
-- - It sets lost_count to 0 if p_reset_lost_count is true, which it is for a snooze that the job itself has requested.
create or replace function {schema}.outbox_settle_job_v2(
    p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text,
    p_reset_lost_count boolean)
  returns text language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare
  v_job_status text := {schema}.outbox_settle_job_v1(p_id, p_token, p_ordered, p_failed_blocks, p_kind, p_delay_ms, p_error);
begin
  if v_job_status = 'ok' and p_kind <> 'A' then
    -- This transaction has locked the row, so the update cannot wait.
    update {schema}.outbox_tasks set
      last_error = case when p_error is null then last_error else split_part(p_error, chr(10), 1) end,
      snooze_count = snooze_count + (p_kind = 'H' and snooze_count < 2147483647)::int,
      lost_count = case when p_reset_lost_count then 0 else lost_count end
    where id = p_id and (strpos(p_error, chr(10)) > 0 or p_kind = 'H' or p_reset_lost_count and lost_count > 0);
  end if;
  return v_job_status;
end $outbox$;
