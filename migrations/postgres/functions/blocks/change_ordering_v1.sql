-- Internal. Turns a queue's ordering on or off, and changes no event. It stores the ordering in outbox_queues, from which
-- outbox_on_update learns whether to park rows. It also adapts the queue's blocks, which are its rows in outbox_blocked_keys.
--
-- Each call does a bounded amount of work, and stores its position in outbox_queues. It returns whether the change is complete.
-- The caller is a claim that holds the queue lock. It must claim nothing until the change is complete.
create or replace function {schema}.outbox_change_ordering_v1(p_queue text, p_ordered boolean) returns boolean
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  c_max_rows constant int := 2000;
  v_queue {schema}.outbox_queues;
  v_ordered boolean;
  v_changes {schema}.outbox_changed_keys[];
  v_last_no bigint;
  v_last_due_at timestamptz;
  v_last_seq bigint;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  select * into v_queue from {schema}.outbox_queues where queue = p_queue;
  -- An unfinished change is completed before it is reversed. Otherwise two relays that disagree could both be busy for ever.
  v_ordered := case when v_queue.block_after_seq is not null then true when v_queue.unblock_after_no is not null then false
    else p_ordered end;
  if v_queue.ordered is distinct from v_ordered then
    v_queue.unblock_after_no := 0; v_queue.block_after_due_at := '-infinity'; v_queue.block_after_seq := 0;
  end if;

  if v_ordered then
    -- Give the key of each running job a block, because an ordered claim finds running jobs only through their blocks.
    insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
    select p_queue, key_type, key_id, seq_from - 1, true, seq_from, claimed_at from {schema}.outbox_claims
    where not v_queue.ordered and queue = p_queue and key_id is not null and not exists (
      select from {schema}.outbox_blocked_keys where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id);
    -- Find the keys that have a retried row but no block for it, in the next page of rows. Such a row was retried while the queue
    -- was unordered. The position of the page's last row is NULL unless the page is full.
    with page as materialized (
      select available_at, seq, aggregate_type, aggregate_id, last_error is not null as is_retried from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and (available_at, seq) > (v_queue.block_after_due_at, v_queue.block_after_seq)
      order by available_at, seq limit c_max_rows)
    select available_at, seq, array(
      select (p_queue, aggregate_type, aggregate_id, first_seq, null)::{schema}.outbox_changed_keys
      from (select aggregate_type, aggregate_id, min(seq) as first_seq from page where is_retried group by 1, 2) retried
      where (
        select follow_from <= first_seq from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = retried.aggregate_type and b.aggregate_id = retried.aggregate_id
        order by no desc limit 1) is not true)
    into v_last_due_at, v_last_seq, v_changes
    from (select) one_row left join (select * from page offset c_max_rows - 1) last_row on true;
  else
    -- First build the blocks for the rows that plain SQL has parked, because claims find parked rows only through their blocks.
    -- Once there are no more such changes, unblock the next page of keys.
    v_changes := {schema}.outbox_take_changed_keys_v1(p_queue, '-infinity', c_max_rows);
    if v_changes <> '{}' then
      v_last_no := coalesce(v_queue.unblock_after_no, 0);
    else
      with page as materialized (
        select ctid as block_location, no from {schema}.outbox_blocked_keys
        where queue = p_queue and no > 0 and no > v_queue.unblock_after_no order by no limit c_max_rows),
      unblocked as (
        update {schema}.outbox_blocked_keys set released = true, hold_after = least(hold_after, follow_from - 1)
        where ctid = any(array(select block_location from page)) and not released)
      select no into v_last_no from page offset c_max_rows - 1;
    end if;
  end if;

  update {schema}.outbox_queues
  set ordered = v_ordered, unblock_after_no = v_last_no, block_after_due_at = v_last_due_at, block_after_seq = v_last_seq
  where queue = p_queue;
  perform {schema}.outbox_rebuild_blocks_v1(v_changes);
  return v_ordered = p_ordered and v_last_no is null and v_last_seq is null;
end $outbox$;
