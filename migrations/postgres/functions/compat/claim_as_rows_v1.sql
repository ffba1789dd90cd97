-- Internal. Calls outbox_claim_v4 for the processes of releases up to 5e9f2d13, and translates their conventions:
--
-- * A NULL p_lease_ms selects jobs, and p_window is p_limit plus the previous held_rows.
-- * p_token % 3 is the turn. Every second turn of due rows becomes the turn `retry`.
-- * The first row has the outcome, in which Held with a next_due_us stands for Limited. One row follows for each event or job.
-- * With the setting outbox.reads_after_commit, one row replaces more than 16 events. Its event_payload_bytes are their locations.
create or replace function {schema}.outbox_claim_as_rows_v1(
    p_is_ordered boolean, p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit int, p_bytes bigint,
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
  language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_claim record := {schema}.outbox_claim_v4(p_queue, p_is_ordered, p_lease_ms is null, p_failed_blocks, p_token, p_relay, p_lease_ms,
    ('{due,follower,ready,retry,follower,ready}'::text[])[1 + abs(p_token % 6)], p_limit, p_rows, p_key_rows, p_bytes, p_full,
    {schema}.outbox_cursor_epoch_v1(), p_from, p_due_from, p_block_from, '{}', p_watch, p_watch_from, p_watch_due_from,
    greatest(p_window - p_limit, 0));
begin
  outcome := replace(v_claim.outcome, 'Limited', 'Held');
  next_due_us := case when outcome = 'Empty' then v_claim.next_due_us else v_claim.limit_wait_us end;
  next_from := v_claim.next_from; next_due_from := v_claim.next_due_from; next_block_from := v_claim.next_block_from;
  next_watch := v_claim.next_watch; next_watch_from := v_claim.next_watch_from; next_watch_due_from := v_claim.next_watch_due_from;
  made_at := v_claim.made_at; missed := v_claim.missed; held_rows := v_claim.next_unclaimable_rows;
  if outcome = 'Rows' then more := v_claim.more is true; end if;
  return next;
  if outcome <> 'Rows' then return; end if;

  if p_lease_ms is null then
    outcome := null;
    foreach event_ctid in array v_claim.locations loop return next; end loop;
  elsif cardinality(v_claim.locations) > 16 and current_setting('outbox.reads_after_commit', true) = 'on' then
    outcome := 'Locations'; event_payload_bytes := array_send(v_claim.locations); event_is_hold := v_claim.blocks_keys;
    return next;
  else
    return query
      select null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[], null::bigint,
        null::bigint, null::timestamptz, null::bigint, null::bigint, null::boolean,
        e.event_seq, e.event_ctid, e.event_id, e.event_aggregate_type, e.event_aggregate_id, e.event_event_type, e.event_payload,
        e.event_payload_bytes, e.event_content_type, e.event_headers, e.event_destination, e.event_created_at, e.event_retry_count,
        e.event_max_retries, e.event_lost_count,
        -- The older of these relays sort every batch by priority.
        case when p_is_ordered then 0::smallint else e.event_priority end, e.event_is_hold
      from {schema}.outbox_read_claim_v1(p_token, v_claim.locations, case when v_claim.blocks_keys then next_block_from end) e;
  end if;
end $outbox$;
