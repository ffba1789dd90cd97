-- Settles the claim of one job, like outbox_settle_job_v1. If that succeeds and p_reset_lost_count is true, it also sets the job's
-- lost_count to 0. Relays and workers pass true for a snooze that the job itself has requested.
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
  if v_job_status = 'ok' and p_reset_lost_count then
    -- This transaction has locked the row, so the update cannot wait.
    update {schema}.outbox_tasks set lost_count = 0 where id = p_id and lost_count > 0;
  end if;
  return v_job_status;
end $outbox$;
