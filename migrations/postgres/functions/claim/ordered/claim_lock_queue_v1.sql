-- Internal. Stage 1 of outbox_claim_v3: locks the queue, so that only one claim at a time selects its rows, and applies the
-- queue's rate and concurrency limits to the p_rows rows that the caller wants.
create or replace function {schema}.outbox_claim_lock_queue_v1(
    p_queue text, p_rows int,
    out refusal text,       -- The outcome if the claim cannot proceed: Busy, Unknown or Paused.
    out last_seq bigint,    -- Every seq up to this value was assigned to a transaction with a lower id than this one.
    out max_rows int,       -- The number of rows to select.
    out is_limited boolean, -- Whether the queue has limits. If so, the next two are the result of outbox_admit_v1.
    out admitted int,
    out wait_us bigint)
  language plpgsql
as $outbox$
declare
  v_ignored text;
  v_is_paused boolean;
  v_is_ordered boolean; -- False while ordering is still being turned on.
begin
  -- The sequence must be read before the lock below gives this transaction its id. The settings share the statement,
  -- because each statement has an overhead of 30 us:
  -- * The commit need not wait for the disk, because a claim that a crash undoes is simply made again. A SET clause on
  --   the function would be reverted before the commit.
  -- * A wait for a row lock must be short, because it holds up all other claims of the queue.
  select case when is_called then last_value else 0 end,
    set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '200ms', true)
  into last_seq, v_ignored from {schema}.outbox_tasks_seq_seq;

  -- A running cancel sets held_until, to pause the queue for as long as it lasts.
  select paused or held_until > now(), ordered and block_after_seq is null, limited into v_is_paused, v_is_ordered, is_limited
  from {schema}.outbox_queues where queue = p_queue for update skip locked;
  if not found then
    refusal := case when exists (select from {schema}.outbox_queues where queue = p_queue) then 'Busy' else 'Unknown' end;
    return;
  end if;
  if v_is_ordered is not true then v_is_ordered := {schema}.outbox_change_ordering_v1(p_queue, true); end if;

  if v_is_paused then
    refusal := 'Paused';
  elsif not v_is_ordered then
    refusal := 'Busy';
  elsif is_limited then
    select * into admitted, wait_us from {schema}.outbox_admit_v1(p_queue, p_rows);
    -- Scan even if nothing is admitted, so that an empty queue is reported as empty.
    max_rows := greatest(admitted, 1);
  else
    max_rows := p_rows;
  end if;
end $outbox$;
