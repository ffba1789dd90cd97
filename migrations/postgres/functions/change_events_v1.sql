-- What operators do to events, to those of p_ids that it fits: 'retry' and 'discard' FAILED ones, 'cancel' those that wait,
-- 'restore' what was discarded or cancelled, 'replay' delivered ones, 'copy' them as new events, 'move' those that wait or FAILED
-- to the queue p_to, 'retry-now' those in backoff. 'cancel-running' also cancels running jobs, whose claims stay. p_action is the
-- record of it, if any. Returns how many.
create or replace function {schema}.outbox_change_events_v1(p_what text, p_ids uuid[], p_to text, p_action bigint)
  returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare
  v_rows tid[]; v_waiting tid[]; v_settled tid[]; v_ids uuid[]; v_changes {schema}.outbox_changed_keys[];
  v_running uuid[] := '{}';
begin
  if p_what = 'cancel-running' then
    -- A worker's report also locks the job before the queue.
    v_running := {schema}.outbox_lock_running_events_v1(p_ids); p_what := 'cancel';
  end if;
  perform {schema}.outbox_lock_events_v1(p_ids, p_to);
  v_rows := array(
    select cc from ( -- by the ids, whatever the rest says
      select ctid cc, queue, status, failed_at, last_error, available_at from {schema}.outbox_tasks where id = any(p_ids) offset 0) t
    where case p_what
      when 'retry' then failed_at is not null
      when 'discard' then failed_at is not null
      when 'cancel' then status = 'PENDING'
      when 'restore' then status = 'FAILED' and failed_at is null
      when 'replay' then status = 'PUBLISHED'
      when 'copy' then status = 'PUBLISHED'
      when 'retry-now' then status = 'PENDING' and last_error is not null and available_at > now() and isfinite(available_at)
      when 'move' then queue <> p_to and (status = 'PENDING' or failed_at is not null) end);
  -- Claims of an unordered queue do not lock it: what one has taken since stays as it is.
  v_rows := array(select ctid from {schema}.outbox_tasks where ctid = any(v_rows) and status <> 'PROCESSING' for update)
    || array(select ctid from {schema}.outbox_tasks where id = any(v_running));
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
    -- The clock, not now(): after the lock it is beyond every claimer's due_from.
    update {schema}.outbox_tasks set available_at = clock_timestamp(), updated_at = now() where ctid = any(v_rows);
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
      where ctid = any(v_rows) returning ctid cc)
    select array_agg(cc) into v_rows from marked;
  end if;

  select array_agg(id), array_agg(cc) filter (where waits), array_agg(cc) filter (where not waits),
    array_agg((queue, aggregate_type, aggregate_id, seq, null)::{schema}.outbox_changed_keys)
      filter (where {schema}.outbox_affects_block_v1(failed_at, settled_at, available_at, last_error))
  into v_ids, v_waiting, v_settled, v_changes
  from (
    select *, ctid as cc, case p_what
      when 'restore' then receipt is not distinct from 'cancelled'
      when 'move' then status = 'PENDING'
      else p_what in ('retry', 'replay') end as waits
    from {schema}.outbox_tasks where ctid = any(v_rows)) t;

  perform {schema}.outbox_transition_v1(v_waiting, 'PENDING', p_to, null,
    p_reset_counts => p_what in ('retry', 'replay'), p_settled_at => null);
  perform {schema}.outbox_transition_v1(v_settled, 'FAILED', p_to,
    case p_what when 'discard' then 'discarded' when 'cancel' then 'cancelled' end,
    p_reset_counts => false, p_settled_at => case when p_what <> 'move' then now() end);
  if p_what = 'cancel' then
    -- A replayed event returns to its last delivery. Its key's block is rebuilt below, so the triggers have nothing to do.
    perform set_config('outbox.in_transition', 'on', true);
    update {schema}.outbox_tasks t set status = 'PUBLISHED', settled_at = d.delivered_at, receipt = d.receipt
    from (select distinct on (id) * from {schema}.outbox_replayed_events_v1(v_ids) order by id, action desc) d
    where t.id = d.id and t.id = any(v_ids);
    perform set_config('outbox.in_transition', '', true);
  end if;

  perform {schema}.outbox_rebuild_blocks_v1(v_changes || array(
    select (queue, aggregate_type, aggregate_id, seq, null)::{schema}.outbox_changed_keys from {schema}.outbox_tasks
    where id = any(v_ids) and {schema}.outbox_affects_block_v1(failed_at, settled_at, available_at, last_error) is true));
  return cardinality(v_rows);
end $outbox$;
