-- Internal. Leases the rows p_rows as jobs, and returns them. Row n gets a claim of its own, with the token p_token + n, the worker
-- p_workers[n] and the lease p_leases_ms[n]. A running job looks like a retry that is due when its lease ends. Claims therefore do
-- not scan it, and its key waits for it.
--
-- p_ordered is true for an ordered queue. The caller must then give a block to the key of each new claim that has a key_id.
-- p_keep is true if an ack keeps the row instead of deleting it.
create or replace function {schema}.outbox_start_jobs_v1(
    p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean,
    p_keep boolean)
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamptz)
  language plpgsql
as $outbox$
declare
  v_now timestamptz := clock_timestamp();
  v_leased_count int;
begin
  return query
    with job as materialized (
      select row_location, p_token + job_number as token, p_workers[job_number] as worker, p_leases_ms[job_number] as lease_ms,
        v_now + p_leases_ms[job_number] * interval '1 ms' as lease_until, t.*
      from unnest(p_rows) with ordinality selected(row_location, job_number), lateral (
        select id, seq, aggregate_type as key_type, aggregate_id as key_id,
          case when isfinite(available_at) then available_at else created_at end as became_due_at,
          -- A job without a key blocks nothing. After a retry or a manual change it has a block, which its ack must remove.
          p_ordered and (aggregate_type <> 'outbox-job' or available_at is not null) as blocks_key,
          not p_ordered and aggregate_type <> 'outbox-job' as takes_slot
        from {schema}.outbox_tasks where ctid = row_location offset 0) t),
    claims as (
      insert into {schema}.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to,
        job_id, worker, lease_ms, keep, key_type, key_id, slot_key_type, slot_key_id)
      select token, p_queue, p_relay, v_now, lease_until, 1, seq, seq,
        id, worker, lease_ms, p_keep, case when blocks_key then key_type end, case when blocks_key then key_id end,
        case when takes_slot then key_type end, case when takes_slot then key_id end
      from job)
    -- last_error marks the row as one that has had an attempt.
    update {schema}.outbox_tasks t set status = 'PROCESSING', claim_token = token, available_at = lease_until,
      last_error = coalesce(last_error, 'no answer yet'), held_since = null, updated_at = v_now
    from job where t.ctid = row_location and status = 'PENDING' and queue = p_queue
    returning t.seq, t.ctid, t.id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, blocks_key, token, became_due_at;
  get diagnostics v_leased_count = row_count;
  if v_leased_count <> cardinality(p_rows) then
    raise exception 'rows changed during the claim: could lease only % of % jobs', v_leased_count, cardinality(p_rows)
      using errcode = '40001';
  end if;
end $outbox$;
