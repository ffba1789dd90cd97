--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: outbox_status; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.outbox_status AS ENUM (
    'PENDING',
    'PROCESSING',
    'PUBLISHED',
    'FAILED'
);


--
-- Name: outbox_claim_unordered_v1(text, bigint, text, bigint, integer, bigint, boolean, bigint, timestamp with time zone, xid8[], bigint[], timestamp with time zone[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_unordered_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) RETURNS TABLE(outcome text, next_from bigint, next_due_from timestamp with time zone, next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamp with time zone[], next_due_us bigint, made_at timestamp with time zone, missed bigint, event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET work_mem TO '32MB'
    AS $$
declare
  v_paused boolean; v_drawn bigint; v_pick tid[]; v_missed bigint; v_n int;
  v_start bigint; v_first_ready bigint; v_first_due timestamptz; v_lo bigint; v_hi bigint;
begin
  perform set_config('synchronous_commit', 'off', true);
  select case when is_called then last_value else 0 end into v_drawn from "public".outbox_tasks_seq_seq;
  select paused into v_paused from "public".outbox_queues where queue = p_queue;
  if not found then outcome := 'Unknown'; return next; return; end if;
  if v_paused then outcome := 'Paused'; return next; return; end if;
  perform pg_current_xact_id(); -- after v_drawn, before the scan's snapshot

  -- What an ordered past of the queue has parked would otherwise wait for ever.
  if p_full then
    update "public".outbox_tasks set available_at = clock_timestamp(), updated_at = now()
    where queue = p_queue and settled_at is null and available_at is not null and available_at = 'infinity'
      and status = 'PENDING';
    delete from "public".outbox_blocked_keys where queue = p_queue;
  end if;

  with snap as materialized (select pg_current_snapshot() s, pg_current_xact_id()::text::bigint own),
  running as materialized (
    select x, coalesce(f, p_from) f, coalesce(d, p_due_from) d
    from (select pg_snapshot_xip(s) x from snap
      union all
      select g::text::xid8 from snap, generate_series(pg_snapshot_xmax(s)::text::bigint, own - 1) g) r
      left join unnest(p_watch, p_watch_from, p_watch_due_from) u(y, f, d) on y = x),
  start as materialized (
    select least(p_from, min(f)) f, least(p_due_from, min(d)) d
    from snap, unnest(p_watch, p_watch_from, p_watch_due_from) u(x, f, d)
    where pg_visible_in_snapshot(x, s)),
  scan as materialized (
    select case when p_full then 0 else f end f, case when p_full then '-infinity' else d end d from start),
  -- Ready rows in flight included, and rows that another claim is taking just now: it may roll back.
  first_ready as materialized (
    select seq from "public".outbox_tasks
    where queue = p_queue and seq >= (select f from scan) and settled_at is null and available_at is null
    order by seq limit 1),
  first_due as materialized (
    select available_at from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select d from scan) and available_at <= now() and status = 'PENDING'
    order by available_at, seq limit 1),
  urgent as materialized (
    select ctid cc, seq, priority, lost_count, pg_column_size(payload) p1, pg_column_size(payload_bytes) p2,
      'R'::"char" kind, null::timestamptz av
    from "public".outbox_tasks
    where queue = p_queue and seq >= (select f from scan) and settled_at is null and available_at is null
      and priority > 0 and status = 'PENDING'
    order by priority desc, seq limit p_limit for update skip locked),
  due as materialized (
    select ctid cc, seq, priority, lost_count, pg_column_size(payload) p1, pg_column_size(payload_bytes) p2,
      'D'::"char" kind, available_at av
    from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select d from scan) and available_at <= now() and status = 'PENDING'
    order by available_at, seq limit p_limit for update skip locked),
  -- Only as many as the two above leave room for: a locked row is hidden from the other claims.
  ready as materialized (
    select ctid cc, seq, priority, lost_count, pg_column_size(payload) p1, pg_column_size(payload_bytes) p2,
      'R'::"char" kind, null::timestamptz av
    from "public".outbox_tasks
    where queue = p_queue and seq >= (select f from scan) and settled_at is null and available_at is null
      and priority <= 0 and status = 'PENDING'
    order by seq limit greatest(p_limit - (select count(*) from urgent) - (select count(*) from due), 0)
    for update skip locked),
  seen as materialized (select * from urgent union all select * from due union all select * from ready),
  summed as (
    select *, row_number() over o n, sum(8 ^ least(lost_count, 7)) over o weight,
      sum(coalesce(p1, 0) + coalesce(p2, 0)) over o bytes
    from seen window o as (order by priority desc, seq rows unbounded preceding)),
  chosen as (select *, n = 1 or weight <= p_limit and bytes <= p_bytes pick from summed)
  select array_agg(cc) filter (where pick),
    min(seq) filter (where pick and kind = 'R'), max(seq) filter (where pick and kind = 'R'),
    count(*) filter (where pick and (kind = 'R' and seq < (select f from start)
      or kind = 'D' and av < (select d from start))),
    (select f from start), (select seq from first_ready), (select available_at from first_due),
    (select array_agg(x order by x) from running), (select array_agg(f order by x) from running),
    (select array_agg(d order by x) from running)
  into v_pick, v_lo, v_hi, v_missed, v_start, v_first_ready, v_first_due,
    next_watch, next_watch_from, next_watch_due_from
  from chosen;

  next_watch := coalesce(next_watch, '{}');
  next_watch_from := coalesce(next_watch_from, '{}');
  next_watch_due_from := coalesce(next_watch_due_from, '{}');
  next_from := least(coalesce(v_first_ready, v_start), v_drawn + 1);
  next_due_from := coalesce(v_first_due, now());

  if v_pick is null then
    if v_first_due is not null or exists (
        select from "public".outbox_tasks
        where queue = p_queue and seq >= v_start and settled_at is null and available_at is null
          and status = 'PENDING') then
      outcome := 'Busy'; next_from := null; next_due_from := null; -- others are taking them, or a stranger has them
    elsif exists (select from "public".outbox_claims where queue = p_queue) then
      outcome := 'Held';
    else
      outcome := 'Empty';
      select greatest(ceil(extract(epoch from available_at - clock_timestamp()) * 1000000), 0)::bigint into next_due_us
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at > now()
      order by available_at, seq limit 1;
    end if;
    return next; return;
  end if;

  insert into "public".outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_pick), v_lo, v_hi);
  outcome := 'Rows'; made_at := clock_timestamp(); missed := v_missed;
  return next;
  return query
    update "public".outbox_tasks t set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_pick) and status = 'PENDING'
    returning null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[],
      null::bigint, null::timestamptz, null::bigint,
      seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, false;
  get diagnostics v_n = row_count;
  if v_n <> cardinality(v_pick) then
    raise exception 'short claim: % of % rows', v_n, cardinality(v_pick) using errcode = '40001';
  end if;
end $$;


--
-- Name: outbox_claim_v1(text, bigint, text, bigint, integer, bigint, boolean, bigint, timestamp with time zone, xid8[], bigint[], timestamp with time zone[], bigint, boolean, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, p_failed_blocks boolean, p_window integer) RETURNS TABLE(outcome text, next_from bigint, next_due_from timestamp with time zone, next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamp with time zone[], next_block_from bigint, next_due_us bigint, made_at timestamp with time zone, missed bigint, held_rows bigint, more boolean, event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET work_mem TO '32MB'
    AS $$
declare
  v_paused boolean; v_settings text; v_drawn bigint; v_window int := least(greatest(p_window, p_limit), 64 * p_limit);
  -- Followers of one released key, and of all: a hot key leaves the others nearly everything, and many keys that were
  -- released together do not queue up behind a small share.
  v_followers int := greatest(p_limit / 16, 1); v_share int := greatest(p_limit / 2, 1);
  v_most_parked int := p_limit;
  -- The queue's blocked keys, unless they are many.
  v_blocks "public".outbox_blocked_keys[]; v_many_blocks boolean; v_block_end bigint; v_changed boolean;
  v_released int; v_nearest bigint; v_walk record; v_follow tid[]; v_more boolean := false; v_cleared boolean := false;
  v_key_at text[] := '{}'; v_key_id text[]; v_key_busy boolean[]; v_key_waits boolean[];
  v_pick tid[]; v_park tid[]; v_below tid[]; v_hold_seqs bigint[];
  v_free int; v_ready int; v_due int; v_held boolean; v_touched boolean; v_snap pg_snapshot;
  v_few int := least(p_limit + 1, 64); v_seen_all boolean := false; v_missed bigint;
  v_start bigint; v_due_start timestamptz; v_end bigint; v_left bigint; v_due_end timestamptz; v_due_left timestamptz;
  v_lo bigint; v_hi bigint; v_n int;
begin
  -- The last seq, read before the lock below gives this transaction its own id: every one up to here was drawn by a
  -- transaction with a lower id. No wait for the commit's flush; as an attribute of the function the setting would do
  -- nothing. And no long wait for a lock, since all other claims wait meanwhile. One statement: each costs 30 us before it
  -- does anything.
  select case when is_called then last_value else 0 end,
    set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '200ms', true)
  into v_drawn, v_settings from "public".outbox_tasks_seq_seq;
  select paused into v_paused from "public".outbox_queues where queue = p_queue for update skip locked;
  if not found then
    outcome := case when exists (select from "public".outbox_queues where queue = p_queue) then 'Busy' else 'Unknown' end;
    return next; return;
  end if;
  if v_paused then outcome := 'Paused'; return next; return; end if;

  -- Every statement from here has a snapshot newer than the lock, and only its holder makes or ends a block.
  if p_full then p_block_from := 0; end if;
  select case when is_called then last_value else 0 end, array(
    select b from "public".outbox_blocked_keys b
    where queue = p_queue and no > 0 and no >= p_block_from order by no limit 2001)
  into v_block_end, v_blocks from "public".outbox_blocked_keys_no_seq;
  v_many_blocks := cardinality(v_blocks) > 2000;
  next_block_from := coalesce(v_blocks[1].no, v_block_end + 1);
  -- A few new rows and nothing else, as in a queue that keeps up. A statement of its own: the one that judges everything
  -- takes three times as long to set up as to look at one row. It starts where the earliest watched transaction may have
  -- rows, ended or not, and its answer counts when it has seen all there is and all of it can go. Not where the last claim
  -- has left many in flight, or there was none.
  if v_blocks = '{}' and p_from > 0 and not p_full and p_window <= p_limit + v_few then
    v_start := p_from; v_due_start := p_due_from;
    for i in 1 .. cardinality(p_watch) loop
      v_start := least(v_start, p_watch_from[i]); v_due_start := least(v_due_start, p_watch_due_from[i]);
    end loop;
    if p_from - v_start <= p_limit then
      select pg_current_snapshot(), array_agg(cc), count(*), min(seq), max(seq), bool_or(touched),
        count(*) < v_few and not coalesce(bool_or(special) or sum(size) > p_bytes, false)
        and ( -- not exists(): it might read through outbox_parked
          select seq from "public".outbox_tasks
          where queue = p_queue and settled_at is null and available_at < 'infinity'
            and available_at >= v_due_start and available_at <= now()
          order by available_at, seq limit 1) is null
      into v_snap, v_pick, v_ready, v_lo, v_hi, v_touched, v_seen_all
      from (
        select ctid cc, seq, xmax <> 0 touched, status <> 'PENDING' or lost_count > 0 special,
          coalesce(pg_column_size(payload), 0) + coalesce(pg_column_size(payload_bytes), 0) size
        from "public".outbox_tasks
        where queue = p_queue and seq >= v_start and settled_at is null and available_at is null
        order by seq limit v_few) x;
      v_free := v_ready; v_due := 0; v_held := false; held_rows := 0; v_left := v_lo; v_end := v_hi; v_missed := 0;
    end if;
  end if;
  while not v_seen_all loop
    -- The walk over the followers of released keys. Where none is, its plan is not even set up.
    v_follow := '{}'; v_key_at := '{}'; v_key_id := '{}'; v_key_busy := '{}'; v_key_waits := '{}'; v_more := false;
    v_cleared := false; v_changed := false; v_released := 0;
    if v_blocks <> '{}' then
      select count(*), max(follow_from) into v_released, v_nearest from (
        select follow_from from "public".outbox_blocked_keys
        where queue = p_queue and no >= p_block_from and released order by no limit 8) x;
      -- Few keys, all far behind, while others fill the claims: they have a turn in one claim of eight, drawn by its token. What
      -- a walk costs the others is mostly itself, not the rows that it finds. Where little else goes, the loop comes back.
      if v_released between 1 and 7 and p_token % 8 <> 0 and p_from - v_nearest > 64 * p_limit
          and p_window >= 2 * p_limit and v_window < 64 * p_limit and v_followers < p_limit then
        v_released := 0; v_more := true;
      end if;
    end if;
    if v_released > 0 then
      for v_walk in
        with key as (
          select no, aggregate_type a, aggregate_id i, follow_from, (
            select seq from "public".outbox_tasks t where p_failed_blocks and queue = p_queue and failed_at is not null
              and aggregate_type = b.aggregate_type and aggregate_id = b.aggregate_id and seq >= b.follow_from
            order by seq limit 1) failed
          from "public".outbox_blocked_keys b
          where queue = p_queue and no >= p_block_from and released order by no limit v_share),
        walk as (
          select key.*, x.*, coalesce(
            least(min(seq) filter (where retried) over (partition by no), failed), 9223372036854775807) head
          from key left join lateral (
            -- a delayed row (a time, no error) holds nothing back: passed over
            select ctid cc, seq, status, isfinite(available_at) retried from "public".outbox_tasks
            where queue = p_queue and aggregate_type = key.a and aggregate_id = key.i and seq >= key.follow_from
              and settled_at is null and available_at is not null and (available_at = 'infinity' or last_error is not null)
            order by seq limit v_followers) x on true
          limit 2 * v_share) -- keys that this leaves unread count as busy below
        select no, a, i, follow_from, nullif(head, 9223372036854775807) head,
          min(seq) filter (where seq < head) first_follower,
          array_agg(cc order by seq) filter (where seq < head) followers,
          coalesce(bool_or(status = 'PENDING' and not retried), false) waits, count(*) = v_followers cut,
          -- A head in flight keeps its key busy and becomes the hold only when it is back: its claim may have been told
          -- that there is no block, and would then publish the row without releasing it.
          coalesce(bool_or(status = 'PROCESSING' and seq <= head), false) busy
        from walk group by no, a, i, follow_from, head
      loop
        if not v_walk.busy and v_walk.first_follower is null then
          if v_walk.head is null then
            delete from "public".outbox_blocked_keys
            where queue = p_queue and aggregate_type = v_walk.a and aggregate_id = v_walk.i and no = v_walk.no;
          else
            update "public".outbox_blocked_keys set hold_after = v_walk.head, follow_from = v_walk.head, released = false
            where queue = p_queue and aggregate_type = v_walk.a and aggregate_id = v_walk.i and no = v_walk.no;
          end if;
          v_cleared := true;
          continue;
        end if;
        v_key_at := v_key_at || v_walk.a; v_key_id := v_key_id || v_walk.i; v_key_busy := v_key_busy || v_walk.busy;
        v_key_waits := v_key_waits || (not v_walk.busy or v_walk.waits or v_walk.cut and exists (
          select from "public".outbox_tasks where queue = p_queue and aggregate_type = v_walk.a
            and aggregate_id = v_walk.i and seq >= v_walk.follow_from and settled_at is null and available_at is not null
            and available_at = 'infinity' and status = 'PENDING'));
        continue when v_walk.busy;
        v_follow := v_follow || v_walk.followers[1 : v_share - cardinality(v_follow)];
        v_more := v_more or cardinality(v_walk.followers) = v_followers or cardinality(v_follow) = v_share;
        -- Not every time: each version of this row costs its readers while an old snapshot is open.
        if v_walk.first_follower - v_walk.follow_from >= p_limit then
          update "public".outbox_blocked_keys set follow_from = v_walk.first_follower
          where queue = p_queue and aggregate_type = v_walk.a and aggregate_id = v_walk.i and no = v_walk.no;
          v_changed := true;
        end if;
      end loop;
      if v_cleared or v_changed then
        v_blocks := array(select b from "public".outbox_blocked_keys b
          where queue = p_queue and no > 0 and no >= p_block_from order by no limit 2001);
      end if;
    end if;

    -- Where to start, whom to watch (v_snap) and the scan come from ONE snapshot, so from one statement: a transaction that
    -- ends between two snapshots would still be in progress for the start, while a later row of its key is already visible
    -- to the scan and overtakes it.
    with start as materialized (
      select least(p_from, min(f)) f, least(p_due_from, min(d)) d
      from unnest(p_watch, p_watch_from, p_watch_due_from) u(x, f, d)
      where pg_visible_in_snapshot(x, (select pg_current_snapshot()))),
    ready as (
      select ctid cc, seq, aggregate_type a, aggregate_id i, status, lost_count,
        pg_column_size(payload) p1, pg_column_size(payload_bytes) p2, xmax <> 0 touched,
        'R'::"char" kind, null::timestamptz av
      from "public".outbox_tasks
      where queue = p_queue and seq >= (select case when p_full then 0 else f end from start)
        and settled_at is null and available_at is null
      order by seq limit v_window),
    due as (
      select ctid cc, seq, aggregate_type a, aggregate_id i, status, lost_count,
        pg_column_size(payload) p1, pg_column_size(payload_bytes) p2, xmax <> 0 touched,
        'D'::"char" kind, available_at av
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= (select case when p_full then '-infinity' else d end from start) and available_at <= now()
      order by available_at, seq limit v_window),
    seen as materialized (
      select * from ready union all select * from due union all
      select ctid cc, seq, aggregate_type a, aggregate_id i, status, lost_count,
        pg_column_size(payload) p1, pg_column_size(payload_bytes) p2, xmax <> 0 touched, 'F'::"char" kind, null
      from "public".outbox_tasks where ctid = any(v_follow)),
    edge as materialized (
      select count(*) filter (where kind = 'R') ready_n, max(seq) filter (where kind = 'R') ready_end,
        count(*) filter (where kind = 'D') due_n, max(av) due_end, bool_or(status = 'PROCESSING') held,
        count(*) filter (where kind = 'R' and status = 'PROCESSING') flight_n,
        min(seq) filter (where kind = 'R' and status = 'PROCESSING') flight_left
      from seen),
    walked as materialized (select * from unnest(v_key_at, v_key_id, v_key_busy, v_key_waits) u(a, i, busy, waits)),
    -- Looked up by hash, but for many by index: a probe for each row costs a tenth of a claim, and more while a pinned
    -- snapshot keeps all former blocks of its key.
    few_blocks as materialized (select * from unnest(v_blocks) where not v_many_blocks),
    -- Only what could go: half of a window is usually in flight. Materialized: inlined, `free` is worked out once in each
    -- aggregate that filters by it.
    judged as materialized (
      select seen.*, b.hold_after, b.follow_from,
        -- waits for the head, or behind followers that wait; a row behind the last followers in flight is left as it is
        coalesce(kind <> 'F' and seq > b.hold_after and (not b.released or coalesce(waits, true)), false) blocked,
        -- in a list, so that it is looked up by hash: a join to it is planned for few rows, as a nested loop
        (seen.a, seen.i) not in (select a, i from seen where status = 'PROCESSING')
          and (b.hold_after is null or kind = 'F' or seq <= b.hold_after)
          and not coalesce(b.released and coalesce(busy, true), false)
          -- beyond the end of a ready window that was cut off an earlier row of the key may be ready, or in flight
          and (kind <> 'D' or seq <= (
            select case when ready_n < v_window then 9223372036854775807 else ready_end end from edge)) free
      from seen
      left join few_blocks few on few.aggregate_type = seen.a and few.aggregate_id = seen.i
      left join lateral (
        select * from "public".outbox_blocked_keys b
        where v_many_blocks and b.queue = p_queue and b.aggregate_type = seen.a and b.aggregate_id = seen.i offset 0
        ) many on true
      cross join lateral (select coalesce(few.hold_after, many.hold_after) hold_after,
        coalesce(few.follow_from, many.follow_from) follow_from, coalesce(few.released, many.released) released) b
      left join walked on walked.a = seen.a and walked.i = seen.i
      where seen.status = 'PENDING'),
    summed as (
      select *, count(*) filter (where blocked) over o blocked_n, count(*) filter (where free) over o free_n,
        sum(8 ^ least(lost_count, 7)) filter (where free) over o weight,
        sum(coalesce(p1, 0) + coalesce(p2, 0)) filter (where free) over o bytes
      from judged window o as (order by seq rows unbounded preceding)),
    chosen as (
      select *, blocked and blocked_n <= v_most_parked park,
        free and (free_n = 1 or weight <= p_limit and bytes <= p_bytes) pick
      from summed),
    sums as (
      select array_agg(cc) filter (where pick) pick, bool_or(touched) filter (where pick or park) touched,
        array_agg(seq) filter (where pick and seq = hold_after) holds,
        array_agg(cc) filter (where park) park, array_agg(cc) filter (where park and seq < follow_from) below,
        count(*) filter (where free) free, min(seq) filter (where kind = 'R' and not park) ready_left,
        min(av) filter (where not park and not pick) due_left,
        min(seq) filter (where pick and kind = 'R') lo, max(seq) filter (where pick and kind = 'R') hi,
        count(*) filter (where pick and (kind = 'R' and seq < (select f from start)
          or kind = 'D' and av < (select d from start))) missed_n
      from chosen)
    select pick, touched, holds, park, below, free, ready_n, due_n, held, ready_end, least(ready_left, flight_left),
      due_end, due_left, lo, hi, f, d, missed_n, flight_n, pg_current_snapshot()
    into v_pick, v_touched, v_hold_seqs, v_park, v_below, v_free, v_ready, v_due, v_held, v_end, v_left,
      v_due_end, v_due_left, v_lo, v_hi, v_start, v_due_start, v_missed, held_rows, v_snap
    from sums, edge, start;
    -- A quarter, not half: one key with every second row would be met at the brink of a growth at each claim, and rows
    -- that may not be parked yet pile up in the grown window.
    exit when v_free * 4 >= p_limit or v_window >= 64 * p_limit
      or v_ready < v_window and v_due < v_window and not (v_more and v_followers < p_limit);
    v_window := least(v_window * 4, 64 * p_limit); v_followers := p_limit; v_share := p_limit;
    -- A grown window meets more blocked rows than a batch: what is not parked would lie in the way of each later claim.
    v_most_parked := 4 * p_limit;
  end loop;

  -- A key that is held for long would keep the start of the look-up where it is: it gets a new place.
  if v_blocks <> '{}' and not v_many_blocks and v_block_end - next_block_from > 16 * p_limit then
    update "public".outbox_blocked_keys b set no = default
    where queue = p_queue and no > 0 and no = any(array(select no from unnest(v_blocks[1 : 32]) x));
  end if;

  next_watch := '{}'; next_watch_from := '{}'; next_watch_due_from := '{}';
  if pg_snapshot_xmin(v_snap) <> pg_current_xact_id() then
    -- pg_snapshot_xip ends at the snapshot's xmax, one beyond the newest transaction that has ENDED. Those from there to
    -- this one are running too.
    select coalesce(array_agg(x), '{}'), coalesce(array_agg(coalesce(f, p_from)), '{}'),
      coalesce(array_agg(coalesce(d, p_due_from)), '{}')
    into next_watch, next_watch_from, next_watch_due_from
    from (select pg_snapshot_xip(v_snap) x union all
        select g::text::xid8
        from generate_series(pg_snapshot_xmax(v_snap)::text::bigint, pg_current_xact_id()::text::bigint - 1) g) r
      left join unnest(p_watch, p_watch_from, p_watch_due_from) u(y, f, d) on y = x;
  end if;
  -- Not beyond what was drawn before this transaction had its id: a younger one may have drawn a seq since that the scan
  -- has passed.
  next_from := least(coalesce(v_left, v_end + 1, v_drawn + 1), v_drawn + 1);
  next_due_from := least(v_due_left, case when v_due < v_window then now() else v_due_end end);

  -- What the next claim meets first: the larger, not the sum, since by then the batch before this one is settled as a rule.
  held_rows := greatest(held_rows, cardinality(v_pick));
  if v_park is not null then
    -- A row that committed late may lie below the place where the walk over its key has arrived.
    if v_below is not null then
      update "public".outbox_blocked_keys b set follow_from = x.seq
      from (select aggregate_type a, aggregate_id i, min(seq) seq from "public".outbox_tasks
        where ctid = any(v_below) group by 1, 2) x
      where b.queue = p_queue and b.aggregate_type = x.a and b.aggregate_id = x.i and x.seq < b.follow_from;
    end if;
    update "public".outbox_tasks set available_at = 'infinity', updated_at = now()
    where status = 'PENDING' and queue = p_queue and ctid = any(case when v_touched then array(
        select ctid from "public".outbox_tasks where ctid = any(v_park) and status = 'PENDING' for update skip locked)
      else v_park end);
    get diagnostics v_n = row_count;
    -- The next claim meets about as many blocked rows again, and would come back half empty.
    held_rows := held_rows + v_n;
    -- a stranger has the rest: look again
    if v_n < cardinality(v_park) then next_from := v_start; next_due_from := v_due_start; end if;
  end if;

  -- xmax is set where somebody has locked a row or is changing it: then all are locked first, without his. A lock that comes
  -- later than the scan ends this claim by its timeout. To lock rows each time would be a tenth of a claim.
  if v_pick is not null and v_touched then
    perform from "public".outbox_tasks
    where ctid = any(v_pick) and status = 'PENDING' and queue = p_queue for update skip locked;
    get diagnostics v_n = row_count;
    if v_n < cardinality(v_pick) then
      -- A stranger has some: leave their keys out. A row that is not under its ctid any more was changed meanwhile: try
      -- again at once.
      with locked as materialized (
        select ctid cc from "public".outbox_tasks
        where ctid = any(v_pick) and status = 'PENDING' and queue = p_queue for update skip locked),
      wanted as materialized (
        select ctid cc, aggregate_type a, aggregate_id i from "public".outbox_tasks
        where ctid = any(v_pick) and status = 'PENDING' and queue = p_queue),
      taken as materialized (select distinct a, i from wanted where cc not in (select cc from locked))
      select array_agg(cc) filter (where not exists (select from taken where taken.a = wanted.a and taken.i = wanted.i))
      into v_pick
      from wanted having count(*) = cardinality(v_pick);
      next_from := v_start; next_due_from := v_due_start;
    end if;
    if v_pick is null then
      outcome := 'Busy'; next_from := null; next_due_from := null; return next; return;
    end if;
  end if;

  if v_pick is null then
    -- Only parked, or released keys that had nothing to give took the place of others: ask again at once.
    if v_park is not null or v_cleared then
      outcome := 'Busy'; next_from := null; next_due_from := null;
    elsif v_held or cardinality(v_key_at) > 0 then outcome := 'Held';
    else
      outcome := 'Empty';
      select greatest(ceil(extract(epoch from available_at - clock_timestamp()) * 1000000), 0)::bigint into next_due_us
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at > now()
      order by available_at, seq limit 1;
    end if;
    return next; return;
  end if;

  insert into "public".outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_pick), v_lo, v_hi);
  outcome := 'Rows'; made_at := clock_timestamp(); missed := v_missed;
  more := v_free > cardinality(v_pick) or v_ready >= v_window or v_due >= v_window or v_more;
  return next;
  return query
    update "public".outbox_tasks t set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_pick) and status = 'PENDING' and queue = p_queue
    returning null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[],
      null::bigint, null::bigint, null::timestamptz, null::bigint, null::bigint, null::boolean,
      seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, 0::smallint,
      coalesce(seq = any(v_hold_seqs), false);
  get diagnostics v_n = row_count;
  if v_n <> cardinality(v_pick) then
    raise exception 'short claim: % of % rows', v_n, cardinality(v_pick) using errcode = '40001';
  end if;
end $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: outbox_claims; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_claims (
    token bigint NOT NULL,
    queue text NOT NULL,
    relay text NOT NULL,
    claimed_at timestamp with time zone DEFAULT now() NOT NULL,
    lease_until timestamp with time zone NOT NULL,
    task_count integer NOT NULL,
    seq_from bigint,
    seq_to bigint
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: outbox_claimed_rows_v1(public.outbox_claims); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claimed_rows_v1(p_claim public.outbox_claims) RETURNS tid[]
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare v_rows tid[]; v_followers tid[];
begin
  v_rows := array(select ctid from "public".outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at is null
      and seq between p_claim.seq_from and p_claim.seq_to and claim_token = p_claim.token);
  v_rows := v_rows || array(select ctid from "public".outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at < 'infinity' and available_at <= clock_timestamp()
      and claim_token = p_claim.token
    order by available_at, seq limit p_claim.task_count - cardinality(v_rows));
  v_followers := array(select t.cc from "public".outbox_blocked_keys b, lateral (
      select ctid cc from "public".outbox_tasks
      where queue = p_claim.queue and aggregate_type = b.aggregate_type and aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
        and available_at = 'infinity' and claim_token = p_claim.token) t
    where b.queue = p_claim.queue limit p_claim.task_count - cardinality(v_rows));
  if cardinality(v_rows) + cardinality(v_followers) < p_claim.task_count then
    -- A queue that has lost its order has lost its blocks too, and followers may still have been in flight.
    v_followers := array(select ctid from "public".outbox_tasks
      where queue = p_claim.queue and settled_at is null and available_at is not null
        and available_at = 'infinity' and claim_token = p_claim.token);
  end if;
  return v_rows || v_followers;
end $$;


--
-- Name: outbox_discard_failed_v1(uuid[], text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_discard_failed_v1(p_ids uuid[], p_queue text, p_receipt text) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_n bigint;
begin
  perform "public".outbox_lock_failed_v1(p_ids, p_queue);
  with gone as (
    update "public".outbox_tasks set failed_at = null, receipt = p_receipt, settled_at = now(), updated_at = now()
    where failed_at is not null and (p_ids is null or id = any(p_ids)) and (p_queue is null or queue = p_queue)
    returning queue, aggregate_type a, aggregate_id i, seq),
  released as (
    update "public".outbox_blocked_keys b set released = true from gone
    where b.queue = gone.queue and b.aggregate_type = gone.a and b.aggregate_id = gone.i and b.hold_after = gone.seq)
  select count(*) into v_n from gone;
  return v_n;
end $$;


--
-- Name: outbox_enqueue(text, text, json, text, json, text, text, interval, timestamp with time zone, integer, integer, text, text, uuid, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_enqueue(aggregate_type text, aggregate_id text, payload json DEFAULT NULL::json, event_type text DEFAULT NULL::text, headers json DEFAULT NULL::json, destination text DEFAULT NULL::text, queue text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, available_at timestamp with time zone DEFAULT NULL::timestamp with time zone, max_retries integer DEFAULT NULL::integer, priority integer DEFAULT NULL::integer, content_type text DEFAULT NULL::text, idempotency_key text DEFAULT NULL::text, id uuid DEFAULT NULL::uuid, payload_bytes bytea DEFAULT NULL::bytea) RETURNS uuid
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
declare
  v_queue text := coalesce(queue, 'default');
  v_wrong text;
  v_hint text;
  v_hash bytea;
  v_id uuid;
  v_rows bigint;
begin
  -- The limits are those of the crate outbox-schema.
  select case
      when value is null then format('%s: must not be NULL', name)
      when octet_length(value) > most then format('%s: %s bytes, at most %s are allowed', name, octet_length(value), most)
      when value = '' then format('%s: must not be empty', name)
      else format('%s: must not contain CR or LF', name)
    end,
    case
      when value is null then 'Type and id of what the event is about are its ordering key: ''Order'' and ''101'', for example.'
      when octet_length(value) > most then 'Brokers and indexes hold no more: put what is long into the payload.'
      when value = '' and needed then 'Type and id of what the event is about are its ordering key: ''Order'' and ''101'', for example.'
      when value = '' then 'Leave the argument out, or pass NULL, for its default.'
      else 'It may end up in a header or an address of the broker.'
    end
  into v_wrong, v_hint
  from (values
      ('aggregate_type', aggregate_type, 255, true), ('aggregate_id', aggregate_id, 1024, true),
      ('event_type', event_type, 255, false), ('queue', queue, 128, false), ('destination', destination, 1024, false),
      ('content_type', content_type, 255, false), ('idempotency_key', idempotency_key, 1024, false))
    argument (name, value, most, needed)
  where value is null and needed or octet_length(value) > most or value = '' or value ~ E'[\r\n]'
  limit 1;

  if v_wrong is null and headers is not null then
    if json_typeof(headers) <> 'object' then
      v_wrong := format('headers: is a JSON %s', json_typeof(headers));
      v_hint := 'Give an object of strings: ''{"tenant": "acme"}''.';
    elsif headers::text ~ E'(^|[^\\\\])(\\\\\\\\)*\\\\u0000' then
      v_wrong := 'headers: must not contain NUL';
      v_hint := 'Put it into the payload, if it must be.';
    elsif (select count(*) from json_each(headers)) > 64 then
      v_wrong := format('headers: %s headers, at most 64 are allowed', (select count(*) from json_each(headers)));
      v_hint := 'Put what belongs to the event into the payload.';
    else
      select case
          when octet_length(key) > 255
            then format('headers: a name of %s bytes, at most 255 are allowed', octet_length(key))
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' then format('headers: %s is no name', to_json(key))
          when key ~* '^outbox-' then format('headers: %s is a name of the relay''s own', to_json(key))
          when json_typeof(value) <> 'string' then format('headers: %s is a JSON %s', to_json(key), json_typeof(value))
          when octet_length(value #>> '{}') > 4096 then format('headers: %s has %s bytes, at most 4096 are allowed',
            to_json(key), octet_length(value #>> '{}'))
          else format('headers: %s must not contain CR or LF', to_json(key))
        end,
        case
          when octet_length(key) > 255 or octet_length(value #>> '{}') > 4096
            then 'Put what belongs to the event into the payload.'
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$'
            then 'Names are made of ASCII letters, digits and !#$%&''*+-.^_`|~, as in HTTP.'
          when key ~* '^outbox-' then 'Take a name that does not begin with outbox-.'
          when json_typeof(value) <> 'string' then 'Values are strings: "1", not 1.'
          else 'It would end the header.'
        end
      into v_wrong, v_hint
      from json_each(headers)
      where octet_length(key) > 255 or key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' or key ~* '^outbox-'
        or json_typeof(value) <> 'string' or octet_length(value #>> '{}') > 4096 or value #>> '{}' ~ E'[\r\n]'
      limit 1;
    end if;
  end if;

  if v_wrong is not null then
    null;
  elsif payload is not null and payload_bytes is not null then
    v_wrong := 'payload: given together with payload_bytes';
    v_hint := 'Give JSON or bytes; neither makes a tombstone.';
  elsif coalesce(octet_length(payload::text), octet_length(payload_bytes)) > 16777216 then
    v_wrong := format('payload: %s bytes, at most 16777216 are allowed',
      coalesce(octet_length(payload::text), octet_length(payload_bytes)));
    v_hint := 'Put it elsewhere and send where it is.';
  elsif delay is not null and available_at is not null then
    v_wrong := 'delay: given together with available_at';
    v_hint := 'Give one: from now on, or until when.';
  elsif delay < interval '0' then
    v_wrong := 'delay: must not be negative';
    v_hint := 'Leave it out for an event that may go at once.';
  elsif delay > interval '3650 days' or available_at > clock_timestamp() + interval '3650 days' then
    v_wrong := case when delay is null then 'available_at' else 'delay' end || ': at most 3650 days are allowed';
    v_hint := 'An event is no place to keep things for years.';
  elsif max_retries < 0 then
    v_wrong := format('max_retries: is %s, must not be negative', max_retries);
    v_hint := '0 means one try; NULL is the queue''s setting.';
  elsif priority not between -32768 and 32767 then
    v_wrong := format('priority: is %s, must be from -32768 to 32767', priority);
    v_hint := 'Above 0 goes first, in queues without order.';
  elsif idempotency_key is not null and id is not null then
    v_wrong := 'id: given together with idempotency_key';
    v_hint := 'The key makes the id: give one of them.';
  end if;
  if v_wrong is not null then
    raise exception using message = v_wrong, hint = v_hint, errcode = 'invalid_parameter_value';
  end if;

  if idempotency_key is not null then -- a UUIDv8 of a hash
    v_hash := substring(sha256(
      convert_to(v_queue, 'UTF8') || E'\\x00'::bytea || convert_to(idempotency_key, 'UTF8')) for 16);
    v_id := encode(set_byte(set_byte(v_hash, 6, get_byte(v_hash, 6) & 15 | 128), 8, get_byte(v_hash, 8) & 63 | 128),
      'hex')::uuid;
  elsif id is not null then
    v_id := id;
  else -- a UUIDv7: milliseconds, then what gen_random_uuid gives, whose version 4 becomes 7 by two more bits
    v_id := encode(set_bit(set_bit(overlay(uuid_send(gen_random_uuid())
      placing substring(int8send(floor(extract(epoch from clock_timestamp()) * 1000)::bigint) from 3) from 1 for 6),
      52, 1), 53, 1), 'hex')::uuid;
  end if;

  insert into "public".outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes,
    content_type, headers, destination, max_retries, priority, available_at)
  values (v_id, v_queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
    destination, max_retries, coalesce(priority, 0),
    -- the clock, not now(): the transaction may have begun long ago
    case when delay > interval '0' then clock_timestamp() + delay else available_at end)
  on conflict do nothing;
  get diagnostics v_rows = row_count;
  return case when v_rows = 1 then v_id end;
end $_$;


--
-- Name: outbox_hold_key_v1(text, bigint, text, text, bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  update "public".outbox_blocked_keys set
    hold_after = least(hold_after, p_seq), released = released and hold_after < p_seq,
    follow_from = least(follow_from, p_seq), reason = p_reason
  where queue = p_queue and aggregate_type = p_type and aggregate_id = p_id and no >= p_block_from;
  if not found then
    insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason)
    values (p_queue, p_type, p_id, p_seq, p_seq, p_reason);
  end if;
end $$;


--
-- Name: outbox_lock_failed_v1(uuid[], text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lock_failed_v1(p_ids uuid[], p_queue text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform pg_current_xact_id(); -- before a row is stamped with the clock
  -- A queue that nobody serves may be unknown.
  insert into "public".outbox_queues (queue)
  select distinct queue from "public".outbox_tasks
  where failed_at is not null and (p_ids is null or id = any(p_ids)) and (p_queue is null or queue = p_queue)
  on conflict do nothing;
  perform from "public".outbox_queues
  where queue in (select queue from "public".outbox_tasks
    where failed_at is not null and (p_ids is null or id = any(p_ids)) and (p_queue is null or queue = p_queue))
  order by queue for update;
  -- Nobody waits for a stranger's row lock while all claims of these queues wait for this one.
  perform set_config('lock_timeout', '200ms', true);
end $$;


--
-- Name: outbox_look_back_v1(text, bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform from "public".outbox_tasks
  where queue = p_queue and seq < p_from and settled_at is null and available_at is null and status = 'PENDING'
  order by seq limit 1;
  if found then return true; end if;
  perform from "public".outbox_tasks
  where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at < p_due_from
    and status = 'PENDING'
  order by available_at, seq limit 1;
  return found;
end $$;


--
-- Name: outbox_past_is_ready(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_past_is_ready() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  if new.available_at <= clock_timestamp() then
    new.available_at := null;
  end if;
  return new;
end $$;


--
-- Name: outbox_purge_v1(text, bigint, bigint, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit integer) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_n bigint; v_done bigint := 0;
begin
  perform set_config('synchronous_commit', 'off', true);
  delete from "public".outbox_tasks where ctid = any(array(
    select ctid from "public".outbox_tasks
    where queue = p_queue and settled_at < now() - p_keep_ms * interval '1 ms' and failed_at is null
    order by settled_at limit p_limit for update skip locked));
  get diagnostics v_done = row_count;

  if v_done < p_limit and p_failed_keep_ms is not null and exists (
      select from "public".outbox_tasks
      where queue = p_queue and failed_at is not null and failed_at < now() - p_failed_keep_ms * interval '1 ms') then
    -- Where a FAILED row holds its key, its going releases the key.
    perform from "public".outbox_queues where queue = p_queue for update;
    with gone as (
      delete from "public".outbox_tasks where ctid = any(array(
        select ctid from "public".outbox_tasks
        where queue = p_queue and failed_at is not null and failed_at < now() - p_failed_keep_ms * interval '1 ms'
        limit p_limit - v_done for update skip locked))
      returning aggregate_type a, aggregate_id i, seq),
    released as (
      update "public".outbox_blocked_keys b set released = true from gone
      where b.queue = p_queue and b.aggregate_type = gone.a and b.aggregate_id = gone.i and b.hold_after = gone.seq)
    select count(*) into v_n from gone;
    v_done := v_done + v_n;
  end if;
  return v_done;
end $$;


--
-- Name: outbox_recover_orphans_v1(text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_recover_orphans_v1(p_queue text, p_lease_ms bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_rows tid[]; v_before timestamptz := now() - p_lease_ms * interval '1 ms'; v_n bigint;
begin
  perform pg_current_xact_id(); -- before a row is stamped with the clock
  v_rows := array(
    select ctid from "public".outbox_tasks t
    where queue = p_queue and settled_at is null and available_at is null
      and status = 'PROCESSING' and updated_at < v_before
      and not exists (select from "public".outbox_claims c where c.token = t.claim_token)
    union all
    select ctid from "public".outbox_tasks t
    where queue = p_queue and settled_at is null and available_at is not null
      and status = 'PROCESSING' and updated_at < v_before
      and not exists (select from "public".outbox_claims c where c.token = t.claim_token));
  -- A row that was claimed meanwhile has a young updated_at; one that a stranger has locked is left for the next time.
  v_rows := array(select ctid from "public".outbox_tasks
    where ctid = any(v_rows) and queue = p_queue and status = 'PROCESSING' and updated_at < v_before for update skip locked);
  update "public".outbox_tasks set status = 'PENDING', claim_token = null, updated_at = now(),
    available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
  where ctid = any(v_rows);
  get diagnostics v_n = row_count;

  -- A head that somebody has deleted would hold its key for ever.
  perform from "public".outbox_queues where queue = p_queue for update;
  update "public".outbox_blocked_keys b set released = true
  where queue = p_queue and not released
    and not exists (select from "public".outbox_tasks t
      where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and t.seq = b.hold_after and settled_at is null and available_at is not null)
    and not exists (select from "public".outbox_tasks t
      where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and t.seq = b.hold_after and failed_at is not null);
  return v_n;
end $$;


--
-- Name: outbox_retry_failed_v1(uuid[], text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_retry_failed_v1(p_ids uuid[], p_queue text) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_n bigint;
begin
  perform "public".outbox_lock_failed_v1(p_ids, p_queue);
  with back as (
    update "public".outbox_tasks set status = 'PENDING', retry_count = 0, lost_count = 0, claim_token = null,
      available_at = clock_timestamp(), settled_at = null, failed_at = null, held_since = null, updated_at = now(),
      last_error = coalesce(last_error, 'retried by an operator')
    where failed_at is not null and (p_ids is null or id = any(p_ids)) and (p_queue is null or queue = p_queue)
    returning queue, aggregate_type a, aggregate_id i, seq),
  lowered as (
    -- The walk over the followers of a released key must meet the row. A row at or before the hold is no follower.
    update "public".outbox_blocked_keys b set follow_from = x.seq
    from (
      select back.queue, a, i, min(seq) seq
      from back join "public".outbox_blocked_keys k
        on k.queue = back.queue and k.aggregate_type = a and k.aggregate_id = i and back.seq > k.hold_after
      group by 1, 2, 3) x
    where b.queue = x.queue and b.aggregate_type = x.a and b.aggregate_id = x.i and x.seq < b.follow_from)
  select count(*) into v_n from back;
  return v_n;
end $$;


--
-- Name: outbox_settle_v1(text, bigint, boolean, boolean, boolean, bigint, tid[], integer, tid[], text[], tid[], tid[], text[], bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_settle_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_holds tid[], p_gone integer, p_ok tid[], p_receipts text[], p_back tid[], p_bad tid[], p_kind text[], p_delay_ms bigint[], p_error text[]) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_tasks int; v_n int; v_done int := 0;
begin
  perform set_config('synchronous_commit', 'off', true); -- as an attribute of the function it would do nothing
  -- The fence. It also gives this transaction its id before it stamps a row with the clock.
  delete from "public".outbox_claims where token = p_token returning task_count into v_tasks;
  if not found then return -1; end if;

  if p_ordered and (p_done_holds <> '{}' or p_bad <> '{}' or p_back <> '{}') then
    perform from "public".outbox_queues where queue = p_queue for update;
    -- Nobody waits for a stranger's row lock while all claims of the queue wait for this one.
    perform set_config('lock_timeout', '200ms', true);
  end if;
  if p_ordered and p_done_holds <> '{}' then
    -- A probe a row, whatever the planner thinks of a join.
    update "public".outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from "public".outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          and b.no >= p_block_from and b.hold_after = t.seq)
      from "public".outbox_tasks t where t.claim_token = p_token and t.ctid = any(p_done_holds)));
  end if;
  if p_ordered and p_bad <> '{}' then
    perform "public".outbox_hold_key_v1(p_queue, p_block_from, aggregate_type, aggregate_id, min(seq), min(x.error))
    from unnest(p_bad, p_kind, p_error) x(c, kind, error) join "public".outbox_tasks t on t.ctid = x.c
    where t.claim_token = p_token and (kind <> 'F' or p_failed_blocks) group by aggregate_type, aggregate_id;
  end if;

  if p_bad <> '{}' then
    update "public".outbox_tasks t set
      status = case when kind = 'F' then 'FAILED' else 'PENDING' end::"public".outbox_status,
      retry_count = retry_count + (kind <> 'H' and retry_count < 2147483647)::int, last_error = error, claim_token = null, updated_at = now(),
      held_since = case when kind = 'H' then coalesce(held_since, now()) end,
      -- the clock, not now(): after the lock it is beyond every claimer's due_from
      available_at = case when kind = 'F' then null else clock_timestamp() + delay * interval '1 ms' end,
      settled_at = case when kind = 'F' then now() end,
      failed_at = case when kind = 'F' then now() end
    from unnest(p_bad, p_kind, p_delay_ms, p_error) x(c, kind, delay, error)
    where t.ctid = x.c and claim_token = p_token;
    get diagnostics v_n = row_count; v_done := v_done + v_n;
  end if;
  if p_ok <> '{}' then
    if p_keep then
      update "public".outbox_tasks t set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = x.receipt
      from unnest(p_ok, p_receipts) x(c, receipt) where t.ctid = x.c and claim_token = p_token;
    else
      delete from "public".outbox_tasks where ctid = any(p_ok) and claim_token = p_token;
    end if;
    get diagnostics v_n = row_count; v_done := v_done + v_n;
  end if;
  if p_back <> '{}' then
    -- Parked followers stay where they are in an ordered queue; what was due is stamped anew, to be found again.
    update "public".outbox_tasks set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when isfinite(available_at) or not p_ordered and available_at is not null
        then clock_timestamp() else available_at end
    where ctid = any(p_back) and claim_token = p_token;
    get diagnostics v_n = row_count; v_done := v_done + v_n;
  end if;

  if v_done + p_gone <> v_tasks then
    raise exception 'short settle: % of % rows', v_done + p_gone, v_tasks using errcode = '40001';
  end if;
  return v_done;
end $$;


--
-- Name: outbox_strange_queues_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_strange_queues_v1() RETURNS SETOF text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_custom_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare v_after text; v_next text; v_found text;
begin
  for v_after, v_next in
    select null, min(queue) from "public".outbox_queues
    union all select queue, lead(queue) over (order by queue) from "public".outbox_queues
  loop
    loop
      select min(queue) into v_found from (
        (select queue from "public".outbox_tasks
          where settled_at is null and available_at is null
            and (v_after is null or queue > v_after) and (v_next is null or queue < v_next)
          order by queue limit 1)
        union all
        (select queue from "public".outbox_tasks
          where settled_at is null and available_at is not null
            and (v_after is null or queue > v_after) and (v_next is null or queue < v_next)
          order by queue limit 1)
        union all
        (select queue from "public".outbox_tasks
          where failed_at is not null
            and (v_after is null or queue > v_after) and (v_next is null or queue < v_next)
          order by queue limit 1)) x;
      exit when v_found is null;
      return next v_found;
      v_after := v_found;
    end loop;
  end loop;
end $$;


--
-- Name: outbox_sweep_v1(text, boolean, integer, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries integer, p_last_error text) RETURNS TABLE(swept_token bigint, swept_relay text, recovered bigint, event_types text[], most_lost integer, failed_id uuid, failed_event_type text, failed_lost_count integer)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare v_claim "public".outbox_claims; v_rows tid[]; v_locked int; v_stuck int := 0; v_row record;
begin
  for v_claim in
    select * from "public".outbox_claims where queue = p_queue and lease_until < clock_timestamp() for update skip locked
  loop
    if v_claim.task_count = 1 then -- alone, so not innocent: it may be given up, which concerns its key
      perform from "public".outbox_queues where queue = p_queue for update;
    end if;
    v_rows := "public".outbox_claimed_rows_v1(v_claim);
    -- A row that a stranger has locked is not waited for: the queue, and the other claims, would wait with it.
    perform from "public".outbox_tasks where ctid = any(v_rows) and claim_token = v_claim.token for update skip locked;
    get diagnostics v_locked = row_count;
    exit when v_locked = cardinality(v_rows);
    v_stuck := v_stuck + 1; v_rows := null;
  end loop;
  if v_rows is null then
    if v_stuck > 0 then
      raise exception 'rows of % expired claims are locked by another transaction', v_stuck using errcode = '55P03';
    end if;
    return;
  end if;
  -- The fence. It also gives this transaction its id before it stamps a row with the clock.
  delete from "public".outbox_claims where token = v_claim.token;

  swept_token := v_claim.token; swept_relay := v_claim.relay; recovered := 0; event_types := '{}'; most_lost := 0;
  if v_claim.task_count = 1 then
    update "public".outbox_tasks set status = 'FAILED', last_error = p_last_error, settled_at = now(), failed_at = now(),
      updated_at = now(), available_at = null, claim_token = null, lost_count = lost_count + (lost_count < 2147483647)::int
    where ctid = any(v_rows) and claim_token = v_claim.token and lost_count >= coalesce(max_retries, p_max_retries)
    returning aggregate_type a, aggregate_id i, seq, id, event_type, lost_count into v_row;
    if found then
      if p_failed_blocks then
        perform "public".outbox_hold_key_v1(p_queue, 0, v_row.a, v_row.i, v_row.seq, p_last_error);
      else
        update "public".outbox_blocked_keys set released = true
        where queue = p_queue and aggregate_type = v_row.a and aggregate_id = v_row.i and hold_after = v_row.seq;
      end if;
      failed_id := v_row.id; failed_event_type := v_row.event_type; failed_lost_count := v_row.lost_count;
      return next; return;
    end if;
  end if;

  with back as (
    update "public".outbox_tasks set status = 'PENDING', claim_token = null, lost_count = lost_count + (lost_count < 2147483647)::int,
      updated_at = now(),
      available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
    where ctid = any(v_rows) and claim_token = v_claim.token
    returning event_type, lost_count)
  select count(*), coalesce(array_agg(distinct event_type) filter (where event_type is not null), '{}'),
    coalesce(max(lost_count), 0)
  into recovered, event_types, most_lost from back;
  return next;
end $$;


--
-- Name: outbox_wake_up(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_wake_up() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- The payload is the lock's key: a queue's name may be longer than a payload.
  perform pg_notify('outbox_wake_up', hashtextextended(new.queue, tg_relid::bigint)::text);
  return new;
end $$;


--
-- Name: outbox_xid_first(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_xid_first() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform pg_current_xact_id();
  return null;
end $$;


--
-- Name: outbox_blocked_keys; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_blocked_keys (
    queue text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    hold_after bigint NOT NULL,
    released boolean DEFAULT false NOT NULL,
    follow_from bigint NOT NULL,
    reason text,
    since timestamp with time zone DEFAULT now() NOT NULL,
    no bigint NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: outbox_blocked_keys_no_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.outbox_blocked_keys ALTER COLUMN no ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_blocked_keys_no_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: outbox_tasks; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_tasks (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    queue text DEFAULT 'default'::text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    event_type text,
    payload json,
    payload_bytes bytea,
    content_type text,
    headers json,
    destination text,
    status public.outbox_status DEFAULT 'PENDING'::public.outbox_status NOT NULL,
    retry_count integer DEFAULT 0 NOT NULL,
    max_retries integer,
    lost_count integer DEFAULT 0 NOT NULL,
    priority smallint DEFAULT 0 NOT NULL,
    last_error text,
    held_since timestamp with time zone,
    receipt text,
    available_at timestamp with time zone,
    claim_token bigint,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    settled_at timestamp with time zone,
    failed_at timestamp with time zone,
    seq bigint NOT NULL,
    CONSTRAINT outbox_one_payload CHECK (((payload IS NULL) OR (payload_bytes IS NULL)))
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_insert_scale_factor='0.1', autovacuum_analyze_scale_factor='0.1', autovacuum_vacuum_cost_delay='0');
ALTER TABLE ONLY public.outbox_tasks ALTER COLUMN payload SET STORAGE EXTERNAL;
ALTER TABLE ONLY public.outbox_tasks ALTER COLUMN payload_bytes SET STORAGE EXTERNAL;


--
-- Name: COLUMN outbox_tasks.last_error; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_tasks.last_error IS 'Why it failed. Kept by an operator''s retry, so that a retried row is told from a delayed one.';


--
-- Name: COLUMN outbox_tasks.held_since; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_tasks.held_since IS 'Since when the row waits for its destination, which cannot be used.';


--
-- Name: COLUMN outbox_tasks.available_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_tasks.available_at IS 'NULL: ready. A time: delay or backoff until then. infinity: waits behind the head of its key.';


--
-- Name: outbox_in_flight; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.outbox_in_flight AS
 SELECT t.id,
    t.queue,
    t.aggregate_type,
    t.aggregate_id,
    t.event_type,
    t.payload,
    t.payload_bytes,
    t.content_type,
    t.headers,
    t.destination,
    t.status,
    t.retry_count,
    t.max_retries,
    t.lost_count,
    t.priority,
    t.last_error,
    t.held_since,
    t.receipt,
    t.available_at,
    t.claim_token,
    t.created_at,
    t.updated_at,
    t.settled_at,
    t.failed_at,
    t.seq,
    c.relay,
    c.claimed_at,
    c.lease_until
   FROM (public.outbox_tasks t
     JOIN public.outbox_claims c ON ((c.token = t.claim_token)))
  WHERE (t.settled_at IS NULL);


--
-- Name: outbox_migrations; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_migrations (
    version bigint NOT NULL,
    name text NOT NULL,
    breaking boolean NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: outbox_queues; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_queues (
    queue text NOT NULL,
    paused boolean DEFAULT false NOT NULL
);


--
-- Name: outbox_tasks_seq_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.outbox_tasks ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_tasks_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: outbox_blocked_keys; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, reason, since, no) FROM stdin;
strict	Order	a	12	f	12	HTTP 422 Unprocessable Entity	2026-12-21 03:26:39.01347+00	1
\.


--
-- Data for Name: outbox_claims; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to) FROM stdin;
4267881557598620584	default	vm-11064	2026-12-21 03:26:53.245686+00	2026-12-21 03:27:53.245686+00	4	5	24
\.


--
-- Data for Name: outbox_migrations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_migrations (version, name, breaking, applied_at) FROM stdin;
1	0001_outbox	t	2026-12-21 03:26:32.88317+00
2	0002_claim	f	2026-12-21 03:26:32.88317+00
3	0003_claim_unordered	f	2026-12-21 03:26:32.88317+00
4	0004_settle	f	2026-12-21 03:26:32.88317+00
5	0005_sweep	f	2026-12-21 03:26:32.88317+00
6	0006_operate	f	2026-12-21 03:26:32.88317+00
7	0007_enqueue	f	2026-12-21 03:26:32.88317+00
8	0008_wake_up	f	2026-12-21 03:26:32.88317+00
\.


--
-- Data for Name: outbox_queues; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_queues (queue, paused) FROM stdin;
default	f
paused	t
down	f
strict	f
\.


--
-- Data for Name: outbox_tasks; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers, destination, status, retry_count, max_retries, lost_count, priority, last_error, held_since, receipt, available_at, claim_token, created_at, updated_at, settled_at, failed_at, seq) FROM stdin;
01980000-0000-7000-8000-000000000009	default	Order	c	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2099-01-01 00:00:00+00	\N	2026-12-21 03:26:35.416895+00	2026-12-21 03:26:35.416895+00	\N	\N	9
01980000-0000-7000-8000-000000000012	strict	Order	c	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2099-01-01 00:00:00+00	\N	2026-12-21 03:26:35.427406+00	2026-12-21 03:26:35.427406+00	\N	\N	18
01980000-0000-7000-8000-000000000015	paused	Order	a	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2026-12-21 03:26:35.431714+00	2026-12-21 03:26:35.431714+00	\N	\N	21
01980000-0000-7000-8000-000000000016	nobody	Order	a	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2026-12-21 03:26:35.433065+00	2026-12-21 03:26:35.433065+00	\N	\N	22
deeb16d6-85ae-855e-966c-c2b9429a7011	paused	Order	idem	\N	{"n":1}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2026-12-21 03:26:35.973318+00	2026-12-21 03:26:35.973318+00	\N	\N	23
56cd36c2-0f11-4bc0-80f9-693e3eec6d43	default	Order	hang	\N	{"n":99}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	\N	\N	\N	\N	4267881557598620584	2026-12-21 03:26:51.829985+00	2026-12-21 03:26:53.245686+00	\N	\N	24
01980000-0000-7000-8000-000000000004	default	Order	a	\N	{"n": 4, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	4007751306192999658	2026-12-21 03:26:35.410479+00	2026-12-21 03:26:39.094491+00	2026-12-21 03:26:39.094491+00	\N	4
01980000-0000-7000-8000-000000000013	down	Order	a	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2026-12-21 03:26:35.42925+00	2026-12-21 03:26:54.562619+00	\N	\N	19
01980000-0000-7000-8000-000000000005	default	Order	a	\N	{"n": 5, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	\N	\N	\N	\N	4267881557598620584	2026-12-21 03:26:35.410892+00	2026-12-21 03:26:53.245686+00	\N	\N	5
01980000-0000-7000-8000-000000000006	default	Order	a	\N	{"n": 6, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	\N	\N	\N	\N	4267881557598620584	2026-12-21 03:26:35.411691+00	2026-12-21 03:26:53.245686+00	\N	\N	6
01980000-0000-7000-8000-000000000003	default	Order	a	\N	{"n": 3, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	FAILED	1	\N	0	0	HTTP 422 Unprocessable Entity	\N	\N	\N	\N	2026-12-21 03:26:35.409926+00	2026-12-21 03:26:39.019828+00	2026-12-21 03:26:39.019828+00	2026-12-21 03:26:39.019828+00	3
01980000-0000-7000-8000-000000000007	default	Order	a	\N	{"n": 7, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	\N	\N	\N	\N	4267881557598620584	2026-12-21 03:26:35.414368+00	2026-12-21 03:26:53.245686+00	\N	\N	7
01980000-0000-7000-8000-00000000000d	strict	Order	a	\N	{"n": 4, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2026-12-21 03:26:35.422783+00	2026-12-21 03:26:39.050915+00	\N	\N	13
01980000-0000-7000-8000-00000000000e	strict	Order	a	\N	{"n": 5, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2026-12-21 03:26:35.423224+00	2026-12-21 03:26:39.050915+00	\N	\N	14
01980000-0000-7000-8000-00000000000f	strict	Order	a	\N	{"n": 6, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2026-12-21 03:26:35.424438+00	2026-12-21 03:26:39.050915+00	\N	\N	15
01980000-0000-7000-8000-000000000010	strict	Order	a	\N	{"n": 7, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2026-12-21 03:26:35.424987+00	2026-12-21 03:26:39.050915+00	\N	\N	16
01980000-0000-7000-8000-000000000014	down	Order	a	\N	{"n": 2, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2026-12-21 03:26:35.431243+00	2026-12-21 03:26:54.562619+00	\N	\N	20
01980000-0000-7000-8000-00000000000c	strict	Order	a	\N	{"n": 3, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	FAILED	1	\N	0	0	HTTP 422 Unprocessable Entity	\N	\N	\N	\N	2026-12-21 03:26:35.420709+00	2026-12-21 03:26:39.01347+00	2026-12-21 03:26:39.01347+00	2026-12-21 03:26:39.01347+00	12
01980000-0000-7000-8000-00000000000a	strict	Order	a	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	3124221750014586337	2026-12-21 03:26:35.417931+00	2026-12-21 03:26:39.01347+00	2026-12-21 03:26:39.01347+00	\N	10
01980000-0000-7000-8000-00000000000b	strict	Order	a	\N	{"n": 2, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	3124221750014586337	2026-12-21 03:26:35.419918+00	2026-12-21 03:26:39.01347+00	2026-12-21 03:26:39.01347+00	\N	11
01980000-0000-7000-8000-000000000011	strict	Order	b	Created	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	{"traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01","x":"1"}	\N	PUBLISHED	0	\N	0	5	\N	\N	200	\N	3124221750014586337	2026-12-21 03:26:35.425978+00	2026-12-21 03:26:39.01347+00	2026-12-21 03:26:39.01347+00	\N	17
01980000-0000-7000-8000-000000000001	default	Order	a	\N	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	8590137234615144813	2026-12-21 03:26:35.400876+00	2026-12-21 03:26:39.019828+00	2026-12-21 03:26:39.019828+00	\N	1
01980000-0000-7000-8000-000000000002	default	Order	a	\N	{"n": 2, "s": "é\\\\u0001 \\"q\\""}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	8590137234615144813	2026-12-21 03:26:35.409225+00	2026-12-21 03:26:39.019828+00	2026-12-21 03:26:39.019828+00	\N	2
01980000-0000-7000-8000-000000000008	default	Order	b	Created	{"n": 1, "s": "é\\\\u0001 \\"q\\""}	\N	\N	{"traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01","x":"1"}	\N	PUBLISHED	0	\N	0	5	\N	\N	200	\N	8590137234615144813	2026-12-21 03:26:35.41534+00	2026-12-21 03:26:39.019828+00	2026-12-21 03:26:39.019828+00	\N	8
\.


--
-- Name: outbox_blocked_keys_no_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_blocked_keys_no_seq', 1, true);


--
-- Name: outbox_tasks_seq_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_tasks_seq_seq', 24, true);


--
-- Name: outbox_blocked_keys outbox_blocked_keys_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_blocked_keys
    ADD CONSTRAINT outbox_blocked_keys_pkey PRIMARY KEY (queue, aggregate_type, aggregate_id, no);


--
-- Name: outbox_claims outbox_claims_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_claims
    ADD CONSTRAINT outbox_claims_pkey PRIMARY KEY (token);


--
-- Name: outbox_migrations outbox_migrations_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_migrations
    ADD CONSTRAINT outbox_migrations_pkey PRIMARY KEY (version);


--
-- Name: outbox_queues outbox_queues_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_queues
    ADD CONSTRAINT outbox_queues_pkey PRIMARY KEY (queue);


--
-- Name: outbox_tasks outbox_tasks_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_tasks
    ADD CONSTRAINT outbox_tasks_pkey PRIMARY KEY (id);


--
-- Name: outbox_blocked; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_blocked ON public.outbox_blocked_keys USING btree (queue, no) WHERE (no > 0);


--
-- Name: outbox_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_due ON public.outbox_tasks USING btree (queue, available_at, seq) WHERE ((settled_at IS NULL) AND (available_at < 'infinity'::timestamp with time zone));


--
-- Name: outbox_failed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_failed ON public.outbox_tasks USING btree (queue, aggregate_type, aggregate_id, seq) WHERE (failed_at IS NOT NULL);


--
-- Name: outbox_held; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_held ON public.outbox_tasks USING btree (queue, held_since) WHERE ((settled_at IS NULL) AND (held_since IS NOT NULL));


--
-- Name: outbox_parked; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_parked ON public.outbox_tasks USING btree (queue, aggregate_type, aggregate_id, seq) WHERE ((settled_at IS NULL) AND (available_at IS NOT NULL));


--
-- Name: outbox_ready; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_ready ON public.outbox_tasks USING btree (queue, seq) WHERE ((settled_at IS NULL) AND (available_at IS NULL));


--
-- Name: outbox_released; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_released ON public.outbox_blocked_keys USING btree (queue, no) WHERE released;


--
-- Name: outbox_settled; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_settled ON public.outbox_tasks USING btree (queue, settled_at) WHERE ((settled_at IS NOT NULL) AND (failed_at IS NULL));


--
-- Name: outbox_urgent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_urgent ON public.outbox_tasks USING btree (queue, priority DESC, seq) WHERE ((settled_at IS NULL) AND (available_at IS NULL) AND (priority > 0));


--
-- Name: outbox_tasks outbox_past_is_ready; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_past_is_ready BEFORE INSERT ON public.outbox_tasks FOR EACH ROW WHEN ((new.available_at IS NOT NULL)) EXECUTE FUNCTION public.outbox_past_is_ready();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_past_is_ready;


--
-- Name: outbox_tasks outbox_wake_up; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_wake_up BEFORE INSERT ON public.outbox_tasks FOR EACH ROW WHEN ((NOT pg_try_advisory_xact_lock_shared(hashtextextended(new.queue, (('public.outbox_tasks'::regclass)::oid)::bigint)))) EXECUTE FUNCTION public.outbox_wake_up();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_wake_up;


--
-- Name: outbox_tasks outbox_xid_first; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_xid_first BEFORE INSERT ON public.outbox_tasks FOR EACH STATEMENT EXECUTE FUNCTION public.outbox_xid_first();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_xid_first;


--
-- Name: FUNCTION outbox_claim_unordered_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_unordered_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, p_failed_blocks boolean, p_window integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit integer, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, p_failed_blocks boolean, p_window integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claimed_rows_v1(p_claim public.outbox_claims); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claimed_rows_v1(p_claim public.outbox_claims) FROM PUBLIC;


--
-- Name: FUNCTION outbox_discard_failed_v1(p_ids uuid[], p_queue text, p_receipt text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_discard_failed_v1(p_ids uuid[], p_queue text, p_receipt text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_lock_failed_v1(p_ids uuid[], p_queue text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lock_failed_v1(p_ids uuid[], p_queue text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_past_is_ready(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_past_is_ready() FROM PUBLIC;


--
-- Name: FUNCTION outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_recover_orphans_v1(p_queue text, p_lease_ms bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_recover_orphans_v1(p_queue text, p_lease_ms bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_retry_failed_v1(p_ids uuid[], p_queue text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_retry_failed_v1(p_ids uuid[], p_queue text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_settle_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_holds tid[], p_gone integer, p_ok tid[], p_receipts text[], p_back tid[], p_bad tid[], p_kind text[], p_delay_ms bigint[], p_error text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_settle_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_holds tid[], p_gone integer, p_ok tid[], p_receipts text[], p_back tid[], p_bad tid[], p_kind text[], p_delay_ms bigint[], p_error text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_strange_queues_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_strange_queues_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries integer, p_last_error text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries integer, p_last_error text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_wake_up(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_wake_up() FROM PUBLIC;


--
-- Name: FUNCTION outbox_xid_first(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_xid_first() FROM PUBLIC;


--
-- PostgreSQL database dump complete
--


