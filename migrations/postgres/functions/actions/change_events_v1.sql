-- Applies an operator's change to the events in p_ids, and returns the number of events that it applied to. Operator commands and
-- the web console call this function. p_what names the change, and events in any other state are skipped:
--
--   retry           Returns dead letters to PENDING, and resets their retry_count and lost_count.
--   discard         Dismisses dead letters. They stay FAILED, but lose their failed_at.
--   cancel          Withdraws PENDING events. They become FAILED without a failed_at, or PUBLISHED again if they were replayed.
--   cancel-running  Like cancel, but also cancels running jobs. Their claims remain.
--   restore         Returns cancelled events to PENDING, and makes discarded events dead letters again.
--   replay          Returns PUBLISHED events to PENDING, and resets their retry_count and lost_count.
--   copy            Inserts copies of PUBLISHED events as new events.
--   move            Moves PENDING events and dead letters to the queue p_to.
--   retry-now       Ends the backoff of events that wait for another attempt.
--   release         Queues held events. In an ordered queue, this releases all held events of their keys.
--
-- p_action is the number of the audit log entry under which the events are recorded, or NULL to record nothing.
create or replace function {schema}.outbox_change_events_v1(p_what text, p_ids uuid[], p_to text, p_action bigint)
  returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare
  v_rows tid[]; v_to_pending tid[]; v_to_failed tid[]; v_ids uuid[]; v_changed_keys {schema}.outbox_changed_keys[];
  v_running_ids uuid[] := '{}';
begin
  if p_what = 'cancel-running' then
    -- Lock the jobs before their queues. A worker's report takes the locks in the same order, so the two cannot deadlock.
    v_running_ids := {schema}.outbox_lock_running_events_v1(p_ids); p_what := 'cancel';
  end if;
  perform {schema}.outbox_lock_events_v1(p_ids, p_to);
  -- OFFSET 0 makes the planner look the rows up by id, instead of using an index that matches the conditions on their state.
  v_rows := array(
    select row_location from (
      select ctid as row_location, queue, status, failed_at, last_error, available_at
      from {schema}.outbox_tasks where id = any(p_ids) offset 0) t
    where case p_what
      when 'retry' then failed_at is not null
      when 'discard' then failed_at is not null
      when 'cancel' then status = 'PENDING'
      when 'restore' then status = 'FAILED' and failed_at is null
      when 'replay' then status = 'PUBLISHED'
      when 'copy' then status = 'PUBLISHED'
      when 'retry-now' then status = 'PENDING' and last_error is not null and available_at > now() and isfinite(available_at)
      when 'release' then status = 'PENDING' and available_at = 'infinity'
      when 'move' then queue <> p_to and (status = 'PENDING' or failed_at is not null) end);
  -- Claims of an unordered queue do not take the queue lock. Skip the rows that such a claim has taken in the meantime.
  v_rows := array(select ctid from {schema}.outbox_tasks where ctid = any(v_rows) and status <> 'PROCESSING' for update)
    || array(select ctid from {schema}.outbox_tasks where id = any(v_running_ids));
  if v_rows = '{}' then return 0; end if;
  if p_action is not null then
    perform {schema}.outbox_note_action_v1(p_action, array_agg(id), array_agg(queue))
    from {schema}.outbox_tasks where ctid = any(v_rows);
  end if;

  if p_what = 'copy' then
    insert into {schema}.outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
      destination, max_retries, priority, created_at, headers)
    select queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, destination,
      max_retries, priority, created_at,
      -- A copy of a copy keeps the headers that name the first event.
      {schema}.outbox_with_header_v1({schema}.outbox_with_header_v1(headers, 'x-outbox-original-id', id::text, false),
        'x-outbox-original-seq', seq::text, false)
    from {schema}.outbox_tasks where ctid = any(v_rows) order by seq;
    return cardinality(v_rows);
  elsif p_what = 'retry-now' then
    perform {schema}.outbox_end_pauses_v1(array_agg(distinct destination))
    from {schema}.outbox_tasks where ctid = any(v_rows) and aggregate_type like 'endpoint:%' having count(*) > 0;
    -- Use the clock instead of now(), which is the start of the transaction. A time that is read after taking the queue lock is
    -- beyond the position that any relay's scan for due rows has reached, so no relay skips the row.
    update {schema}.outbox_tasks set available_at = clock_timestamp(), updated_at = now() where ctid = any(v_rows);
    return cardinality(v_rows);
  elsif p_what = 'release' then
    with released as (
      update {schema}.outbox_tasks t set updated_at = now(), available_at = case
        when (select ordered from {schema}.outbox_queues q where q.queue = t.queue) then available_at else clock_timestamp() end
      where ctid = any(v_rows) and (select follow_from <= t.seq from {schema}.outbox_blocked_keys b
        where b.queue = t.queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
        order by no desc limit 1) is not true
      returning queue, aggregate_type, aggregate_id, available_at)
    -- Claims find parked rows through blocks. With seq 0, the block also covers an earlier retry or dead letter of the key.
    select array_agg((queue, aggregate_type, aggregate_id, 0, null)::{schema}.outbox_changed_keys) into v_changed_keys
    from released where available_at = 'infinity';
    perform {schema}.outbox_rebuild_blocks_v1(v_changed_keys);
    return cardinality(v_rows);
  elsif p_what = 'replay' then
    if p_action is not null then
      perform {schema}.outbox_note_replayed_events_v1(p_action, array_agg(id), array_agg(settled_at), array_agg(receipt))
      from {schema}.outbox_tasks where ctid = any(v_rows);
    end if;
    -- The header lets a sink tell a replay from a retry.
    with marked as (
      update {schema}.outbox_tasks set headers = {schema}.outbox_with_header_v1(headers, 'x-outbox-replay',
        coalesce(p_action, (extract(epoch from clock_timestamp()) * 1000)::bigint)::text, true)
      where ctid = any(v_rows) returning ctid as row_location)
    select array_agg(row_location) into v_rows from marked;
  end if;

  select array_agg(id), array_agg(row_location) filter (where becomes_pending),
    array_agg(row_location) filter (where not becomes_pending),
    array_agg((queue, aggregate_type, aggregate_id, seq, null)::{schema}.outbox_changed_keys)
      filter (where {schema}.outbox_affects_block_v1(failed_at, settled_at, available_at, last_error))
  into v_ids, v_to_pending, v_to_failed, v_changed_keys
  from (
    select *, ctid as row_location, case p_what
      when 'restore' then receipt is not distinct from 'cancelled'
      when 'move' then status = 'PENDING'
      else p_what in ('retry', 'replay') end as becomes_pending
    from {schema}.outbox_tasks where ctid = any(v_rows)) t;

  perform {schema}.outbox_transition_v1(v_to_pending, 'PENDING', p_to, null,
    p_reset_counts => p_what in ('retry', 'replay'), p_settled_at => null);
  perform {schema}.outbox_transition_v1(v_to_failed, 'FAILED', p_to,
    case p_what when 'discard' then 'discarded' when 'cancel' then 'cancelled' end,
    p_reset_counts => false, p_settled_at => case when p_what <> 'move' then now() end);
  if p_what = 'cancel' then
    -- A replayed event returns to the state of its last delivery. Its key's block (its row in outbox_blocked_keys) is rebuilt
    -- below, so the triggers for manual changes are turned off.
    perform set_config('outbox.in_transition', 'on', true);
    update {schema}.outbox_tasks t set status = 'PUBLISHED', settled_at = delivery.delivered_at, receipt = delivery.receipt
    from (select distinct on (id) * from {schema}.outbox_replayed_events_v1(v_ids) order by id, action desc) delivery
    where t.id = delivery.id and t.id = any(v_ids);
    perform set_config('outbox.in_transition', '', true);
  end if;

  -- In ordered queues, rebuild the blocks of the keys that the events affected before the change, and of those that they affect now.
  v_changed_keys := v_changed_keys || array(
    select (queue, aggregate_type, aggregate_id, seq, null)::{schema}.outbox_changed_keys from {schema}.outbox_tasks
    where id = any(v_ids) and {schema}.outbox_affects_block_v1(failed_at, settled_at, available_at, last_error) is true);
  perform {schema}.outbox_rebuild_blocks_v1(array(
    select changed_key from unnest(v_changed_keys) changed_key
    where changed_key.queue <> all(array(select queue from {schema}.outbox_queues where not ordered))));
  return cardinality(v_rows);
end $outbox$;
