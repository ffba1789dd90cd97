-- Internal. Stage 1 of outbox_claim_v4: collects the cursor in one record, which the later stages receive as p_cursor, and resets the
-- positions that are no longer valid. A new caller passes a seq_from of 0, which lies before every row.
create or replace function {schema}.outbox_claim_check_cursor_v1(
    inout is_full_scan boolean,
    inout epoch text,                   -- The result of outbox_cursor_epoch_v1 that the positions belong to.
    inout seq_from bigint,              -- The seq at which the scan of ready rows starts.
    inout due_from timestamptz,         -- The available_at at which the scan of due rows starts.
    inout block_from bigint,            -- The lowest `no` that a block of the queue can have.
    inout search_from jsonb,            -- The positions at which the searches for due rows and hidden keys continue.
    inout watch xid8[],                 -- The transactions that were open during the previous claim.
    inout watch_from bigint[],          -- For each of them, the seq to rescan from when it has ended.
    inout watch_due_from timestamptz[], -- The same for due rows.
    inout unclaimable_rows bigint,      -- An estimate of the rows that the next scan must read past: the rows in flight,
                                        -- which include the previous batch, and the rows of blocked keys.
    out last_seq bigint)                -- The last seq that was assigned to a row, which may not be committed yet.
  language plpgsql
as $outbox$
declare
  v_current_epoch text := {schema}.outbox_cursor_epoch_v1();
begin
  select case when is_called then last_value else 0 end into last_seq from {schema}.outbox_tasks_seq_seq;
  -- Start again if the caller is new, the server has crashed, the table was truncated, or its sequence was restarted.
  if epoch <> v_current_epoch or seq_from not between 1 and last_seq + 1 then
    epoch := v_current_epoch; seq_from := 0; due_from := '-infinity'; block_from := 0;
    watch := '{}'; watch_from := '{}'; watch_due_from := '{}';
  elsif due_from > now() then -- The clock was set back.
    due_from := '-infinity'; watch_due_from := array_fill(due_from, array[cardinality(watch)]); search_from := search_from - 'key';
  end if;
  if is_full_scan then block_from := 0; end if;
end $outbox$;
