-- Only version 0.1.4 calls this function, during a rolling upgrade.
--
-- Leases jobs like outbox_lease_jobs_v3. The caller's byte limit is unknown here, so merging does not make a claim of several jobs
-- larger.
create or replace function {schema}.outbox_lease_jobs_v2(
    p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean,
    p_keep boolean, p_block_from bigint)
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamptz)
  language sql
  -- A result that exceeds work_mem would spill to disk.
  set work_mem = '32MB'
as $outbox$
  select * from {schema}.outbox_lease_jobs_v3(
    p_queue, p_token, p_relay, p_rows, p_workers, p_leases_ms, p_ordered, p_keep, p_block_from, 0);
$outbox$;
