-- The general claim of release d180041f. It differs from outbox_claim_v4 only in its cursor, which has a time
-- for the search for retries, and no position for the searches by priority.
create or replace function {schema}.outbox_claim_v3(
    p_queue text, p_is_ordered boolean, p_is_jobs boolean, p_failed_blocks boolean, p_token bigint, p_relay text,
    p_lease_ms bigint, p_turn text, p_batch_size int, p_max_rows int, p_max_key_rows int, p_max_bytes bigint,
    p_is_full_scan boolean, p_epoch text, p_from bigint, p_due_from timestamptz, p_block_from bigint,
    p_retry_from timestamptz, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[],
    p_unclaimable_rows bigint,
    out outcome text, out locations tid[], out blocks_keys boolean, out made_at timestamptz, out more boolean,
    out missed bigint, out next_due_us bigint, out limit_wait_us bigint, out next_epoch text,
    out next_from bigint, out next_due_from timestamptz, out next_block_from bigint,
    out next_retry_from timestamptz, out next_watch xid8[], out next_watch_from bigint[],
    out next_watch_due_from timestamptz[], out next_unclaimable_rows bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_search_from jsonb := jsonb_build_object('retry', jsonb_build_array(p_retry_from, 0));
begin
  select * into outcome, locations, blocks_keys, made_at, more, missed, next_due_us, limit_wait_us, next_epoch,
    next_from, next_due_from, next_block_from, v_search_from, next_watch, next_watch_from, next_watch_due_from,
    next_unclaimable_rows
  from {schema}.outbox_claim_v4(p_queue, p_is_ordered, p_is_jobs, p_failed_blocks, p_token, p_relay, p_lease_ms,
    p_turn, p_batch_size, p_max_rows, p_max_key_rows, p_max_bytes, p_is_full_scan, p_epoch, p_from, p_due_from,
    p_block_from, v_search_from, p_watch, p_watch_from, p_watch_due_from, p_unclaimable_rows);
  next_retry_from := v_search_from -> 'retry' ->> 0;
  -- The search has passed a page of rows. A whole backlog can have the same time, so continue after that time.
  if v_search_from -> 'retry' ->> 1 <> '0' then next_retry_from := next_retry_from + interval '1 us'; end if;
end $outbox$;
