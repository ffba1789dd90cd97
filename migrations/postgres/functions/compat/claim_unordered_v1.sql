-- Compatibility only: current relays do not call this function.
--
-- Claims from an unordered queue for relays and workers up to release 5e9f2d13. They read a next_due_us of 0 as `more`.
create or replace function {schema}.outbox_claim_unordered_v1(
    p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit int, p_bytes bigint,
    p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[])
  returns table (
    outcome text, next_from bigint, next_due_from timestamptz,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[],
    next_due_us bigint, made_at timestamptz, missed bigint,
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean)
  language sql
  -- A result that exceeds work_mem would spill to disk.
  set work_mem = '32MB'
as $outbox$
  select outcome, next_from, next_due_from, next_watch, next_watch_from, next_watch_due_from,
    case when more and p_lease_ms is not null then 0 else next_due_us end, made_at, missed,
    event_seq, event_ctid, event_id, event_aggregate_type, event_aggregate_id, event_event_type, event_payload, event_payload_bytes,
    event_content_type, event_headers, event_destination, event_created_at, event_retry_count, event_max_retries, event_lost_count,
    event_priority, event_is_hold
  from {schema}.outbox_claim_as_rows_v1(false, p_queue, p_token, p_relay, p_lease_ms, p_limit, p_bytes, p_full, p_from, p_due_from,
    p_watch, p_watch_from, p_watch_due_from, 0, false, p_limit, p_limit, p_limit);
$outbox$;
