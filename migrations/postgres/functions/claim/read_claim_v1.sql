-- Returns the events of a claim, in any order, and locks no row. A relay calls this after outbox_claim_v4 has committed, so
-- that no lock is held while the payloads are sent.
--
-- p_rows are the locations (ctids) that the claim returned. Rows that have moved since then are missing from the result. If
-- p_rows is NULL, the function searches for the rows instead. p_block_from is the claim's next_block_from, or NULL if none of its
-- events blocks a key. event_is_hold is true for an event that is blocking its key.
create or replace function {schema}.outbox_read_claim_v1(p_token bigint, p_rows tid[], p_block_from bigint)
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  if p_rows is null then
    select {schema}.outbox_claimed_rows_v1(c) into p_rows from {schema}.outbox_claims c where token = p_token;
  end if;
  return query
    select seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority,
      p_block_from is not null and (
        select true from {schema}.outbox_blocked_keys b
        where b.queue = t.queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          and b.no >= p_block_from and b.hold_after = t.seq limit 1) is not null
    from {schema}.outbox_tasks t where ctid = any(p_rows) and claim_token = p_token and status = 'PROCESSING';
end $outbox$;
