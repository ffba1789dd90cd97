-- Internal. Walks over the unblocked keys and finds their claimable followers, up to p_followers per key and p_share in total.
-- It skips keys with a running job, and keys whose followers start beyond the seq p_horizon. The caller is a claim, which
-- holds the queue lock. p_limit is its batch size.
--
-- A key's followers end at its next blocking event: a retried row or, with p_failed_blocks, a dead letter. When a key has no
-- followers left, that event blocks it again. Without such an event, its block is deleted.
create or replace function {schema}.outbox_claim_walk_keys_v1(
    p_queue text, p_block_from bigint, p_failed_blocks boolean, p_limit int, p_followers int, p_share int, p_horizon bigint,
    out followers tid[],
    out key_types text[],    -- The four key_* arrays have one element for each visited key that stays unblocked.
    out key_ids text[],
    out key_in_flight boolean[], -- Whether the key has a row in flight.
    out key_waits boolean[], -- Whether the key has followers that are not in flight.
    out more boolean,        -- Whether a limit was reached, so that there may be more followers.
    out cleared boolean)     -- Whether a block was deleted, or a key was blocked again.
  language plpgsql
as $outbox$
declare
  v_key record;
begin
  followers := '{}'; key_types := '{}'; key_ids := '{}'; key_in_flight := '{}'; key_waits := '{}';
  more := false; cleared := false;
  for v_key in
    with unblocked as materialized (
      select no, aggregate_type as key_type, aggregate_id as key_id, follow_from,
        (select seq from {schema}.outbox_tasks
          where {schema}.outbox_failed_blocks_v1(p_failed_blocks, block.aggregate_type) and queue = p_queue and failed_at is not null
            and aggregate_type = block.aggregate_type and aggregate_id = block.aggregate_id and seq >= block.follow_from
          order by seq limit 1) as dead_letter_seq,
        -- One row is enough to see that a key is in flight. Its other rows must not use up the share of the other keys.
        case when p_followers > 1 and (
          select status = 'PROCESSING' from {schema}.outbox_tasks
          where queue = p_queue and aggregate_type = block.aggregate_type and aggregate_id = block.aggregate_id
            and seq >= block.follow_from and settled_at is null and available_at is not null
            and (available_at = 'infinity' or last_error is not null)
          order by seq limit 1) then 1 else p_followers end as rows_to_read
      from {schema}.outbox_blocked_keys block
      where queue = p_queue and no >= p_block_from and released and follow_from <= p_horizon
        and (select token from {schema}.outbox_claims
          where queue = p_queue and key_type = block.aggregate_type and key_id = block.aggregate_id
            and claimed_at >= block.since limit 1) is null
      order by no limit p_share),
    key_rows as (
      select unblocked.*, waiting.*, coalesce(
        least(min(seq) filter (where is_retried) over (partition by no), dead_letter_seq), 9223372036854775807) as blocking_seq
      from unblocked left join lateral (
        -- Delayed rows, which have a time but no error, are not part of their key's order.
        select ctid as row_location, seq, status, isfinite(available_at) as is_retried from {schema}.outbox_tasks
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= follow_from
          and settled_at is null and available_at is not null and (available_at = 'infinity' or last_error is not null)
        order by seq limit rows_to_read) waiting on true
      limit 2 * p_share) -- The scan claims nothing from the keys that this limit cuts off.
    select no, key_type, key_id, follow_from, nullif(blocking_seq, 9223372036854775807) as blocking_seq,
      min(seq) filter (where seq < blocking_seq) as first_follower_seq,
      array_agg(row_location order by seq) filter (where seq < blocking_seq) as follower_rows,
      -- If the key has more rows than were read, search from its end, which avoids reading all its rows in flight.
      coalesce(bool_or(status = 'PENDING' and not is_retried), false) or count(*) = rows_to_read and (
        select seq from {schema}.outbox_tasks
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= follow_from
          and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
        order by seq desc limit 1) is not null as has_waiting_followers,
      -- A blocking event in flight must not block its key again yet. Its claim may not have reported it as blocking,
      -- and would then settle it without unblocking the key.
      coalesce(bool_or(status = 'PROCESSING' and seq <= blocking_seq), false) as is_in_flight
    from key_rows group by no, key_type, key_id, follow_from, rows_to_read, key_rows.blocking_seq order by no
  loop
    if not v_key.is_in_flight and v_key.first_follower_seq is null then
      if v_key.blocking_seq is null then
        delete from {schema}.outbox_blocked_keys
        where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id and no = v_key.no;
      else
        update {schema}.outbox_blocked_keys
        set hold_after = v_key.blocking_seq, follow_from = v_key.blocking_seq, released = false, reason = coalesce(
          (select last_error from {schema}.outbox_tasks
            where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id
              and seq = v_key.blocking_seq and failed_at is not null limit 1),
          (select last_error from {schema}.outbox_tasks
            where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id
              and seq = v_key.blocking_seq and settled_at is null and available_at is not null limit 1))
        where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id and no = v_key.no;
      end if;
      cleared := true;
      continue;
    end if;

    key_types := key_types || v_key.key_type;
    key_ids := key_ids || v_key.key_id;
    key_in_flight := key_in_flight || v_key.is_in_flight;
    key_waits := key_waits || (not v_key.is_in_flight or v_key.has_waiting_followers);
    continue when v_key.is_in_flight;

    followers := followers || v_key.follower_rows[1 : p_share - cardinality(followers)];
    more := more or cardinality(v_key.follower_rows) = p_followers or cardinality(followers) = p_share;
    -- Advance follow_from past the delivered followers, but only once per batch size, because every version of the block
    -- slows its readers down while an old snapshot is open. The new number moves the key to the back, so that keys whose
    -- backlog never ends cannot hide the others.
    if v_key.first_follower_seq - v_key.follow_from >= p_limit then
      update {schema}.outbox_blocked_keys set follow_from = v_key.first_follower_seq, no = default
      where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id and no = v_key.no;
    end if;
  end loop;
end $outbox$;
