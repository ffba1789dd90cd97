-- Compatibility only: current relays do not call this function.
--
-- Claims from an ordered queue for relays and workers of releases 722e7b8 and 5e9f2d13.
create or replace function {schema}.outbox_claim_v2(
    p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit int, p_bytes bigint,
    p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_block_from bigint, p_failed_blocks boolean,
    p_window int, p_rows int, p_key_rows int)
  returns table (
    outcome text, next_from bigint, next_due_from timestamptz,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[], next_block_from bigint,
    next_due_us bigint, made_at timestamptz, missed bigint, held_rows bigint, more boolean,
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean)
  language sql
  -- A result that exceeds work_mem would spill to disk.
  set work_mem = '32MB'
as $outbox$
  select * from {schema}.outbox_claim_as_rows_v1(true, p_queue, p_token, p_relay, p_lease_ms, p_limit, p_bytes, p_full, p_from,
    p_due_from, p_watch, p_watch_from, p_watch_due_from, p_block_from, p_failed_blocks, p_window, p_rows, p_key_rows);
$outbox$;
