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
-- Name: outbox_ack(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_ack(token text, result text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
declare v_id uuid; v_token bigint; v_completed record; v_wake_up_key bigint;
begin
  if (case when token ~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}[.][0-9]{1,19}$'
      then substr(token, 38)::numeric <= 9223372036854775807 end) is not true then
    raise exception 'outbox_ack: malformed job token' using errcode = 'invalid_parameter_value',
      hint = 'Pass the token exactly as you received it with the job.';
  end if;
  v_id := left(token, 36); v_token := substr(token, 38);
  if octet_length(result) > 65536 then
    result := format('result not stored: it has %s bytes, but at most 65536 are allowed', octet_length(result));
  end if;
  -- Wait for a concurrent heartbeat or sweep.
  perform from "public".outbox_claims c where c.token = v_token and job_id = v_id for update;
  v_completed := "public".outbox_complete_jobs_v2(array[v_id], array[v_token], array[result]);
  if v_completed.job_numbers is null then
    -- Another transaction may have locked the row. Wait for it only now, because this lookup can make SERIALIZABLE
    -- transactions conflict. See outbox_complete_jobs_v2.
    perform from "public".outbox_tasks where id = v_id and claim_token = v_token for no key update;
    v_completed := "public".outbox_complete_jobs_v2(array[v_id], array[v_token], array[result]);
  end if;
  if v_completed.job_numbers is null then
    raise exception 'outbox_lease_lost: the job is no longer running under this token' using errcode = 'OB001';
  end if;
  insert into "public".outbox_acked
  values (v_completed.queues[1], v_completed.job_types[1], v_completed.retry_counts[1], v_completed.seconds[1]);
  if v_completed.freed_keys is not null then
    -- Unblocking the key takes the lock on the queue's row, which an open transaction must not hold. Leave it to the next claim.
    insert into "public".outbox_changed_keys select (v_completed.freed_keys[1]).*;
    -- Notify only if a relay or worker is sleeping on this queue. outbox_on_insert explains the advisory lock.
    v_wake_up_key := hashtextextended(v_completed.queues[1], (quote_ident('public') || '.outbox_tasks')::regclass::bigint);
    if not pg_try_advisory_xact_lock_shared(v_wake_up_key) then
      perform pg_notify('outbox_wake_up', v_wake_up_key::text);
    end if;
  end if;
end $_$;


--
-- Name: outbox_ack_jobs_v1(uuid[], bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_ack_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[]) RETURNS TABLE(n bigint, queue text, job_type text, retry_count integer, seconds double precision)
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
declare v_acked record;
begin
  perform set_config('synchronous_commit', 'off', true);
  v_acked := "public".outbox_complete_jobs_v2(p_ids, p_tokens, p_results);
  if v_acked.freed_keys is not null then perform "public".outbox_free_keys_v1(v_acked.freed_keys); end if;
  return query select * from unnest(v_acked.job_numbers, v_acked.queues, v_acked.job_types, v_acked.retry_counts, v_acked.seconds);
end $$;


--
-- Name: outbox_action_events_v1(bigint, uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_action_events_v1(p_action bigint, p_id uuid) RETURNS TABLE(action bigint, id uuid, queue text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select e.action, "public".outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at), e.queue
  from "public".outbox_action_events e where e.action = p_action
  union all
  select e.action, e.id, e.queue from "public".outbox_action_events e
  where e.id = p_id and "public".outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at) = e.id;
$$;


--
-- Name: outbox_actions_v2(bigint, text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_actions_v2(p_newest bigint, p_command text, p_limit bigint) RETURNS TABLE(no bigint, at timestamp with time zone, who text, what text, filter text, events bigint, undone_at timestamp with time zone, state text, error text, total bigint, skipped bigint, can_resume boolean, interval_us bigint)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select a.no, a.at, a.who, a.what, a.filter, a.events, a.undone_at,
    case when a.state = 'running' and a.lease_until < now() then 'interrupted' else a.state end,
    a.error, a.total, coalesce(a.processed - a.events, 0), a.command is not null and a.selected = a.total, a.interval_us
  from "public".outbox_actions a
  where a.no <= p_newest and (p_command is null or a.command = p_command and a.selected = a.total)
  order by a.no desc limit p_limit;
$$;


--
-- Name: outbox_add_action_events_v1(bigint, bigint, bigint, uuid[], text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_add_action_events_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_ids uuid[], p_change text, p_target text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_first_ordinal bigint;
begin
  perform "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set selected = selected + cardinality(p_ids), total = greatest(total, selected + cardinality(p_ids)),
    held_queues = case when what = 'cancel' then array(
      select unnest(held_queues) union select queue from "public".outbox_tasks where id = any(p_ids)) else held_queues end
  where no = p_action and runner = p_runner and command is not null
  returning selected - cardinality(p_ids) into v_first_ordinal;
  if not found then return false; end if;
  -- An id whose event is already gone gets the max_seq 0, which no later event matches.
  insert into "public".outbox_action_selection (action, ordinal, id, change, target, max_seq, max_created_at)
  select p_action, v_first_ordinal + event_number - 1, id, p_change, p_target, coalesce(seq, 0), created_at
  from unnest(p_ids) with ordinality selected_event(id, event_number)
    left join lateral (select seq, created_at from "public".outbox_tasks t where t.id = selected_event.id limit 1) event on true;
  return "public".outbox_set_action_state_v1(p_action, p_runner, p_runner, 'running', null, p_lease_ms);
end $$;


--
-- Name: outbox_add_id_offset_v1(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_add_id_offset_v1(p_hash uuid) RETURNS uuid
    LANGUAGE plpgsql STABLE
    SET row_security TO 'off'
    AS $$
declare v_offset bigint;
begin
  select id_offset into v_offset from "public".outbox_identity order by created_at limit 1;
  return (left(p_hash::text, 24)
    || lpad(to_hex((('x' || right(p_hash::text, 12))::bit(48)::bigint + coalesce(v_offset, 0)) & 281474976710655), 12, '0'))::uuid;
end $$;


--
-- Name: outbox_admit_v1(text, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_admit_v1(p_queue text, p_wanted integer, OUT admitted integer, OUT wait_us bigint) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
declare
  v_limits "public".outbox_limits; v_rate_per_second float8; v_tokens float8;
  v_capacity float8; v_min_claim float8; v_needed_tokens float8; v_latest_full_at timestamptz;
begin
  perform "public".outbox_require_privilege('UPDATE');
  select * into v_limits from "public".outbox_limits where queue = p_queue for update;
  admitted := p_wanted; wait_us := 0;
  if v_limits.max_in_flight is not null then
    -- This statement's snapshot is newer than the lock, so it includes the claim of the previous lock holder.
    select least(p_wanted, greatest(v_limits.max_in_flight - coalesce(sum(task_count), 0), 0)) into admitted
    from "public".outbox_claims where queue = p_queue;
  end if;
  v_rate_per_second := v_limits.rate_count::float8 / v_limits.rate_seconds;
  if admitted > 0 and v_rate_per_second is not null then
    -- Waiting for 50 ms worth of tokens keeps a high rate from causing a stream of tiny claims.
    v_min_claim := ceil(v_rate_per_second / 20);
    if v_limits.rate_burst is null then
      v_capacity := greatest(v_rate_per_second, 1);
    else
      v_min_claim := least(v_min_claim, ceil(v_limits.rate_burst::float8 / 2));
      -- A claim can be 50 ms late before a small bucket overflows, which would lower the sustained rate.
      v_capacity := greatest(v_limits.rate_burst, v_min_claim + v_rate_per_second / 20);
    end if;
    -- Even an empty bucket is full again by this time. A later value comes from a clock that was ahead.
    v_latest_full_at := clock_timestamp() + v_capacity / v_rate_per_second * interval '1 s';
    if v_limits.bucket_full_at > v_latest_full_at then
      update "public".outbox_limits set bucket_full_at = v_latest_full_at where queue = p_queue returning * into v_limits;
    end if;
    v_tokens := v_capacity - v_rate_per_second * greatest(date_part('epoch', v_limits.bucket_full_at - clock_timestamp()), 0);
    v_needed_tokens := least(admitted, v_min_claim);
    if v_tokens < v_needed_tokens then
      admitted := 0; wait_us := ceil((v_needed_tokens - v_tokens) / v_rate_per_second * 1000000);
    else
      admitted := least(admitted, floor(v_tokens));
    end if;
  end if;
end $$;


--
-- Name: outbox_adopt_9a2e18dba05aa293(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_adopt_9a2e18dba05aa293() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_column
-- Created by outbox adopt, trigger version 2.
begin
  -- A role with EXECUTE could otherwise attach this function to its own table, and use the owner's privileges there.
  if coalesce(pg_partition_root(tg_relid), tg_relid) <> 'public.app_outbox'::regclass then
    raise exception 'permission denied: this trigger function is only for %', 'public.app_outbox' using errcode = 'insufficient_privilege';
  end if;
declare outbox_location tid := new.ctid; outbox_is_pending boolean;
begin
  -- `new` is the row as it was inserted. Read it by location, because an index would make SERIALIZABLE writers conflict.
  select (status in ('PENDING', 'PROCESSING')) into outbox_is_pending from public.app_outbox where ctid = outbox_location and tableoid = tg_relid;
  if not found then
    -- The transaction has updated or deleted the row since. currtid2 follows the updates to its latest version.
    outbox_location := currtid2(tg_relid::regclass::text, outbox_location);
    select (status in ('PENDING', 'PROCESSING')) into outbox_is_pending from public.app_outbox where ctid = outbox_location and tableoid = tg_relid;
  end if;
  if outbox_is_pending then
insert into "public".outbox_tasks (aggregate_id, aggregate_type, event_type, payload_bytes)
select (aggregate_id)::text as outbox_aggregate_id,
  (aggregate_type)::text as outbox_aggregate_type,
  (event_type)::text as outbox_event_type,
  convert_to((payload)::text, 'UTF8') as outbox_payload_bytes
from public.app_outbox where ctid = outbox_location and tableoid = tg_relid;
update public.app_outbox set status = 'PUBLISHED'
where ctid = outbox_location and tableoid = tg_relid;
  end if;
end;
  return null;
end
$$;


--
-- Name: outbox_advance_counters_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_advance_counters_v1() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  perform setval(counter, highest_no) from (values
    ('outbox_blocked_keys', (select max(no) from "public".outbox_blocked_keys)),
    ('outbox_actions', (select max(no) from "public".outbox_actions))) numbered(table_name, highest_no),
    pg_get_serial_sequence(format('%I.%I', 'public', table_name), 'no') counter
  where highest_no >= nextval(counter);
end $$;


--
-- Name: outbox_affects_block_v1(timestamp with time zone, timestamp with time zone, timestamp with time zone, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_affects_block_v1(failed_at timestamp with time zone, settled_at timestamp with time zone, available_at timestamp with time zone, last_error text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select failed_at is not null or settled_at is null and (available_at = 'infinity' or last_error is not null);
$$;


--
-- Name: outbox_ages_v1(text, text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_ages_v1(p_queue text, p_kind text, p_limit bigint) RETURNS TABLE(id uuid, first_at timestamp with time zone, last_at timestamp with time zone, snooze_count bigint, snooze_reason text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select age.id, age.first_at, age.last_at, snoozes.count, snoozes.reason
  from (
    (select * from "public".outbox_ages where p_kind = 'failed' and kind = 'failed' and is_current and queue = p_queue
      order by first_at)
    union all
    (select * from "public".outbox_ages where p_kind = 'snoozed' and kind = 'snoozed' and is_current and queue = p_queue
      order by last_at - first_at desc)) age
  left join lateral (select * from "public".outbox_snoozes where p_kind = 'snoozed' and seq = age.seq offset 0) snoozes on true
  limit p_limit;
$$;


--
-- Name: outbox_apply_override_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_apply_override_v1(p_queue text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  insert into "public".outbox_limits (queue, max_in_flight, rate_count, rate_seconds, rate_burst)
  select queue, coalesce(override_max_in_flight, configured_max_in_flight),
    coalesce(override_rate_count, configured_rate_count), coalesce(override_rate_seconds, configured_rate_seconds),
    case when configured_rate_burst is not null
      then least(configured_rate_burst, (override_rate_count + override_rate_seconds - 1) / override_rate_seconds) end
  from "public".outbox_queues where queue = p_queue
  on conflict (queue) do update set max_in_flight = excluded.max_in_flight, rate_count = excluded.rate_count,
    rate_seconds = excluded.rate_seconds, rate_burst = excluded.rate_burst;
end $$;


--
-- Name: outbox_at_commit(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_at_commit() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
begin
  if current_setting('outbox.overtakes_seen', true) = "public".outbox_overtakes_v1()
    or current_setting('outbox.keeps_seq', true) = 'on'
  then
    return null;
  end if;
  if tg_relid <> $outbox_name$"public".outbox_tasks$outbox_name$::regclass then
    perform "public".outbox_require_own_table(tg_relid);
  end if;
  perform "public".outbox_renumber_v1(tg_relid, new.ctid, new.id, new.seq);
  return null;
end $_$;


--
-- Name: outbox_attempts_v1(bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_attempts_v1(p_seq bigint, p_since timestamp with time zone) RETURNS TABLE(at timestamp with time zone, error text, worker text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select t.at, coalesce(t.error, ''), t.worker from "public".outbox_tries t where t.seq = p_seq and t.at >= p_since order by t.at;
$$;


--
-- Name: outbox_backfill_ages_v1(uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_backfill_ages_v1(p_ids uuid[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_migrated_at timestamptz;
begin
  perform "public".outbox_require_privilege('UPDATE');
  select applied_at into v_migrated_at from "public".outbox_migrations where name = '0056_ages';
  with missing as materialized (
    select t.id, history.* from "public".outbox_tasks t, lateral (
      -- The history can also have the attempts before an operator's retry, so only the latest ones count.
      select 'failed' as kind, least(min(at), updated_at) as first_at, coalesce(max(at), updated_at) as last_at
      from (select at from (select at from "public".outbox_tries where seq = t.seq offset 0) attempts
        where at >= created_at order by at desc limit greatest(retry_count, 0)) latest
      having (retry_count > 0 or lost_count > 0) and last_error is not null -- A rescheduled job has no age.
      union all
      select 'snoozed', first_at, last_at
      from "public".outbox_snoozes where seq = t.seq and last_error = 'snoozed by the worker') history
    where t.id = any(p_ids) and created_at < v_migrated_at and isfinite(updated_at) and first_at < least(v_migrated_at, (
      select first_at from "public".outbox_ages where seq = t.seq and id = t.id and kind = history.kind)))
  -- Every writer of an entry locks its row first. A locked row is left for the next search, and so is a running
  -- one, whose ack must not wait.
  insert into "public".outbox_ages (seq, id, kind, queue, first_at, last_at, is_current)
  select seq, id, kind, queue, first_at, last_at, "public".outbox_is_current_age_v1(kind, last_error, held_since, lost_count)
  from missing, lateral (
    select seq, queue, last_error, held_since, lost_count from "public".outbox_tasks
    where id = missing.id and status = 'PENDING' for no key update skip locked) t
  on conflict (seq, id, kind) do update set first_at = excluded.first_at;
end $$;


--
-- Name: outbox_begin_action_v1(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_begin_action_v1(p_who text, p_what text, p_filter text) RETURNS bigint
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_actions (who, what, filter) values (p_who, p_what, p_filter) returning no;
$$;


--
-- Name: outbox_begin_resend_v1(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_begin_resend_v1(p_tenant text, p_endpoint_id text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  -- current_user is the owner here. The caller is the role chosen with SET ROLE, or else the one that logged in.
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
begin
  -- EXECUTE alone proves nothing, because read-only roles have it.
  if not has_any_column_privilege(v_caller, quote_ident('public') || '.outbox_endpoints', 'UPDATE') then
    raise exception 'permission denied: the role % needs UPDATE on outbox_endpoints to resend deliveries', quote_ident(v_caller)
      using errcode = 'insufficient_privilege';
  end if;
  -- Any role can change this setting, which turns the trigger off.
  perform set_config('outbox.in_transition', '', true);
  return (select queue from "public".outbox_endpoints where id = p_endpoint_id and tenant = p_tenant and disabled_at is null);
end $$;


--
-- Name: outbox_cancel_job(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_cancel_job(id uuid) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  update "public".outbox_tasks t set status = 'FAILED', receipt = 'cancelled'
  where t.id = outbox_cancel_job.id and status = 'PENDING';
  return found;
end $$;


--
-- Name: outbox_change_events_v1(text, uuid[], text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_change_events_v1(p_what text, p_ids uuid[], p_to text, p_action bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
  v_rows tid[]; v_to_pending tid[]; v_to_failed tid[]; v_ids uuid[]; v_changed_keys "public".outbox_changed_keys[];
  v_running_ids uuid[] := '{}';
begin
  if p_what = 'cancel-running' then
    -- Lock the jobs before their queues. A worker's report takes the locks in the same order, so the two cannot deadlock.
    v_running_ids := "public".outbox_lock_running_events_v1(p_ids); p_what := 'cancel';
  end if;
  perform "public".outbox_lock_events_v1(p_ids, p_to);
  -- OFFSET 0 makes the planner look the rows up by id, instead of using an index that matches the conditions on their state.
  v_rows := array(
    select row_location from (
      select ctid as row_location, queue, status, failed_at, last_error, available_at
      from "public".outbox_tasks where id = any(p_ids) offset 0) t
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
  v_rows := array(select ctid from "public".outbox_tasks where ctid = any(v_rows) and status <> 'PROCESSING' for update)
    || array(select ctid from "public".outbox_tasks where id = any(v_running_ids));
  if v_rows = '{}' then return 0; end if;
  if p_action is not null then
    perform "public".outbox_note_action_v1(p_action, array_agg(id), array_agg(queue))
    from "public".outbox_tasks where ctid = any(v_rows);
  end if;

  if p_what = 'copy' then
    insert into "public".outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
      destination, max_retries, priority, created_at, headers)
    select queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, destination,
      max_retries, priority, created_at,
      -- A copy of a copy keeps the headers that name the first event.
      "public".outbox_with_header_v1("public".outbox_with_header_v1(headers, 'x-outbox-original-id', id::text, false),
        'x-outbox-original-seq', seq::text, false)
    from "public".outbox_tasks where ctid = any(v_rows) order by seq;
    return cardinality(v_rows);
  elsif p_what = 'retry-now' then
    perform "public".outbox_end_pauses_v1(array_agg(distinct destination))
    from "public".outbox_tasks where ctid = any(v_rows) and aggregate_type like 'endpoint:%' having count(*) > 0;
    -- Use the clock instead of now(), which is the start of the transaction. A time that is read after taking the queue lock is
    -- beyond the position that any relay's scan for due rows has reached, so no relay skips the row.
    update "public".outbox_tasks set available_at = clock_timestamp(), updated_at = now() where ctid = any(v_rows);
    return cardinality(v_rows);
  elsif p_what = 'release' then
    with released as (
      update "public".outbox_tasks t set updated_at = now(), available_at = case
        when (select ordered from "public".outbox_queues q where q.queue = t.queue) then available_at else clock_timestamp() end
      where ctid = any(v_rows) and (select follow_from <= t.seq from "public".outbox_blocked_keys b
        where b.queue = t.queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
        order by no desc limit 1) is not true
      returning queue, aggregate_type, aggregate_id, available_at)
    -- Claims find parked rows through blocks. With seq 0, the block also covers an earlier retry or dead letter of the key.
    select array_agg((queue, aggregate_type, aggregate_id, 0, null)::"public".outbox_changed_keys) into v_changed_keys
    from released where available_at = 'infinity';
    perform "public".outbox_rebuild_blocks_v1(v_changed_keys);
    return cardinality(v_rows);
  elsif p_what = 'replay' then
    if p_action is not null then
      perform "public".outbox_note_replayed_events_v1(p_action, array_agg(id), array_agg(settled_at), array_agg(receipt))
      from "public".outbox_tasks where ctid = any(v_rows);
    end if;
    -- The header lets a sink tell a replay from a retry.
    with marked as (
      update "public".outbox_tasks set headers = "public".outbox_with_header_v1(headers, 'x-outbox-replay',
        coalesce(p_action, (extract(epoch from clock_timestamp()) * 1000)::bigint)::text, true)
      where ctid = any(v_rows) returning ctid as row_location)
    select array_agg(row_location) into v_rows from marked;
  end if;

  select array_agg(id), array_agg(row_location) filter (where becomes_pending),
    array_agg(row_location) filter (where not becomes_pending),
    array_agg((queue, aggregate_type, aggregate_id, seq, null)::"public".outbox_changed_keys)
      filter (where "public".outbox_affects_block_v1(failed_at, settled_at, available_at, last_error))
  into v_ids, v_to_pending, v_to_failed, v_changed_keys
  from (
    select *, ctid as row_location, case p_what
      when 'restore' then receipt is not distinct from 'cancelled'
      when 'move' then status = 'PENDING'
      else p_what in ('retry', 'replay') end as becomes_pending
    from "public".outbox_tasks where ctid = any(v_rows)) t;

  perform "public".outbox_transition_v1(v_to_pending, 'PENDING', p_to, null,
    p_reset_counts => p_what in ('retry', 'replay'), p_settled_at => null);
  perform "public".outbox_transition_v1(v_to_failed, 'FAILED', p_to,
    case p_what when 'discard' then 'discarded' when 'cancel' then 'cancelled' end,
    p_reset_counts => false, p_settled_at => case when p_what <> 'move' then now() end);
  if p_what = 'cancel' then
    -- A replayed event returns to the state of its last delivery. Its key's block (its row in outbox_blocked_keys) is rebuilt
    -- below, so the triggers for manual changes are turned off.
    perform set_config('outbox.in_transition', 'on', true);
    update "public".outbox_tasks t set status = 'PUBLISHED', settled_at = delivery.delivered_at, receipt = delivery.receipt
    from (select distinct on (id) * from "public".outbox_replayed_events_v1(v_ids) order by id, action desc) delivery
    where t.id = delivery.id and t.id = any(v_ids);
    perform set_config('outbox.in_transition', '', true);
  end if;

  -- In ordered queues, rebuild the blocks of the keys that the events affected before the change, and of those that they affect now.
  v_changed_keys := v_changed_keys || array(
    select (queue, aggregate_type, aggregate_id, seq, null)::"public".outbox_changed_keys from "public".outbox_tasks
    where id = any(v_ids) and "public".outbox_affects_block_v1(failed_at, settled_at, available_at, last_error) is true);
  perform "public".outbox_rebuild_blocks_v1(array(
    select changed_key from unnest(v_changed_keys) changed_key
    where changed_key.queue <> all(array(select queue from "public".outbox_queues where not ordered))));
  return cardinality(v_rows);
end $$;


--
-- Name: outbox_change_ordering_v1(text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_change_ordering_v1(p_queue text, p_ordered boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  c_max_rows constant int := 2000;
  v_queue "public".outbox_queues;
  v_ordered boolean;
  v_changes "public".outbox_changed_keys[];
  v_last_no bigint;
  v_last_due_at timestamptz;
  v_last_seq bigint;
begin
  perform "public".outbox_require_privilege('UPDATE');
  select * into v_queue from "public".outbox_queues where queue = p_queue;
  -- An unfinished change is completed before it is reversed. Otherwise two relays that disagree could both be busy for ever.
  v_ordered := case when v_queue.block_after_seq is not null then true when v_queue.unblock_after_no is not null then false
    else p_ordered end;
  if v_queue.ordered is distinct from v_ordered then
    v_queue.unblock_after_no := 0; v_queue.block_after_due_at := '-infinity'; v_queue.block_after_seq := 0;
  end if;

  if v_ordered then
    -- Give the key of each running job a block, because an ordered claim finds running jobs only through their blocks.
    insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
    select p_queue, key_type, key_id, seq_from - 1, true, seq_from, claimed_at from "public".outbox_claims
    where not v_queue.ordered and queue = p_queue and key_id is not null and not exists (
      select from "public".outbox_blocked_keys where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id);
    -- Find the keys that have a retried row but no block for it, in the next page of rows. Such a row was retried while the queue
    -- was unordered. The position of the page's last row is NULL unless the page is full.
    with page as materialized (
      select available_at, seq, aggregate_type, aggregate_id, last_error is not null as is_retried from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and (available_at, seq) > (v_queue.block_after_due_at, v_queue.block_after_seq)
      order by available_at, seq limit c_max_rows)
    select available_at, seq, array(
      select (p_queue, aggregate_type, aggregate_id, first_seq, null)::"public".outbox_changed_keys
      from (select aggregate_type, aggregate_id, min(seq) as first_seq from page where is_retried group by 1, 2) retried
      where (
        select follow_from <= first_seq from "public".outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = retried.aggregate_type and b.aggregate_id = retried.aggregate_id
        order by no desc limit 1) is not true)
    into v_last_due_at, v_last_seq, v_changes
    from (select) one_row left join (select * from page offset c_max_rows - 1) last_row on true;
  else
    -- First build the blocks for the rows that plain SQL has parked, because claims find parked rows only through their blocks.
    -- Once there are no more such changes, unblock the next page of keys.
    v_changes := "public".outbox_take_changed_keys_v1(p_queue, '-infinity', c_max_rows);
    if v_changes <> '{}' then
      v_last_no := coalesce(v_queue.unblock_after_no, 0);
    else
      with page as materialized (
        select ctid as block_location, no from "public".outbox_blocked_keys
        where queue = p_queue and no > 0 and no > v_queue.unblock_after_no order by no limit c_max_rows),
      unblocked as (
        update "public".outbox_blocked_keys set released = true, hold_after = least(hold_after, follow_from - 1)
        where ctid = any(array(select block_location from page)) and not released)
      select no into v_last_no from page offset c_max_rows - 1;
    end if;
  end if;

  update "public".outbox_queues
  set ordered = v_ordered, unblock_after_no = v_last_no, block_after_due_at = v_last_due_at, block_after_seq = v_last_seq
  where queue = p_queue;
  perform "public".outbox_rebuild_blocks_v1(v_changes);
  return v_ordered = p_ordered and v_last_no is null and v_last_seq is null;
end $$;


--
-- Name: outbox_claim_apply_changes_v1(text, timestamp with time zone, tid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_apply_changes_v1(p_queue text, p_since timestamp with time zone, p_batch tid[]) RETURNS tid[]
    LANGUAGE plpgsql
    AS $$
declare
  c_max_changes constant int := 2000;
  v_changes "public".outbox_changed_keys[];
begin
  v_changes := "public".outbox_take_changed_keys_v1(p_queue, p_since, c_max_changes);
  perform "public".outbox_rebuild_blocks_v1(v_changes);
  -- If there are further changes, any key may be affected.
  if cardinality(v_changes) >= c_max_changes then return null; end if;
  return (
    select array_agg(ctid) from "public".outbox_tasks
    where ctid = any(p_batch)
      and (aggregate_type, aggregate_id) not in (select change.aggregate_type, change.aggregate_id from unnest(v_changes) change)
      -- A row that was updated since the scan has a new ctid, and later rows of its key must not overtake it.
      and (select count(*) from "public".outbox_tasks where ctid = any(p_batch)) = cardinality(p_batch));
end $$;


--
-- Name: outbox_claim_candidates_v1(text, bigint, timestamp with time zone, tid[], tid[], integer, integer, text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_candidates_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone, p_retries tid[], p_followers tid[], p_window_rows integer, p_max_rows integer, p_turn text, p_followers_go_last boolean) RETURNS TABLE(seq bigint, status public.outbox_status, is_ready boolean, is_due boolean, is_follower boolean, is_hidden_retry boolean, has_turn boolean, is_low_priority boolean, may_be_locked boolean, lost_count integer, payload_size bigint, row_location tid, due_at timestamp with time zone, key_type text, key_id text)
    LANGUAGE sql STABLE
    AS $$
  with due as materialized (
    select seq, status, xmax <> 0 as may_be_locked, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, ctid, available_at, aggregate_type, aggregate_id,
      count(*) filter (where status = 'PENDING') over (order by available_at, seq rows unbounded preceding) as pending_so_far
    from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= p_due_from and available_at <= now()
    order by available_at, seq limit p_window_rows)
  (select seq, status, true as is_ready, false as is_due, false as is_follower, false as is_hidden_retry,
      (select p_turn = 'ready') as has_turn, -- The subquery is evaluated once instead of for every row.
      false as is_low_priority,
      xmax <> 0 or aggregate_type = 'outbox-job', -- outbox_take_jobs_v1 takes such a job without the queue lock.
      lost_count, "public".outbox_payload_size_v1(payload, payload_bytes), ctid, null::timestamptz,
      aggregate_type, aggregate_id
    from "public".outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
    order by seq limit p_window_rows)
  union all
  select seq, status, false as is_ready, true as is_due, false as is_follower, false as is_hidden_retry, p_turn = 'due' as has_turn,
    -- Due rows beyond half a batch go last, so that thousands of retries do not hold up new events.
    pending_so_far > greatest(p_max_rows / 2, 1) as is_low_priority,
    may_be_locked, lost_count, payload_size, ctid, available_at, aggregate_type, aggregate_id
  from due
  union all
  select seq, status, false as is_ready, true as is_due, false as is_follower, true as is_hidden_retry, p_turn = 'due' as has_turn,
    true as is_low_priority,
    xmax <> 0, lost_count, "public".outbox_payload_size_v1(payload, payload_bytes), ctid, available_at,
    aggregate_type, aggregate_id
  from "public".outbox_tasks
  where ctid = any(p_retries) and (available_at, seq) > (select available_at, seq from due offset p_window_rows - 1)
  union all
  select seq, status, false as is_ready, false as is_due, true as is_follower, false as is_hidden_retry,
    p_turn = 'follower' as has_turn,
    -- A window grows in order to reach other keys. Those would otherwise wait until the last follower is delivered.
    p_followers_go_last as is_low_priority,
    xmax <> 0, lost_count, "public".outbox_payload_size_v1(payload, payload_bytes), ctid, null,
    aggregate_type, aggregate_id
  from "public".outbox_tasks where ctid = any(p_followers);
$$;


--
-- Name: outbox_claim_check_cursor_v1(boolean, text, bigint, timestamp with time zone, bigint, jsonb, xid8[], bigint[], timestamp with time zone[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_check_cursor_v1(INOUT is_full_scan boolean, INOUT epoch text, INOUT seq_from bigint, INOUT due_from timestamp with time zone, INOUT block_from bigint, INOUT search_from jsonb, INOUT watch xid8[], INOUT watch_from bigint[], INOUT watch_due_from timestamp with time zone[], INOUT unclaimable_rows bigint, OUT last_seq bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_current_epoch text := "public".outbox_cursor_epoch_v1();
begin
  select case when is_called then last_value else 0 end into last_seq from "public".outbox_tasks_seq_seq;
  -- Start again if the caller is new, the server has crashed, the table was truncated, or its sequence was restarted.
  if epoch <> v_current_epoch or seq_from not between 1 and last_seq + 1 then
    epoch := v_current_epoch; seq_from := 0; due_from := '-infinity'; block_from := 0;
    watch := '{}'; watch_from := '{}'; watch_due_from := '{}';
  elsif due_from > now() then -- The clock was set back.
    due_from := '-infinity'; watch_due_from := array_fill(due_from, array[cardinality(watch)]); search_from := search_from - 'key';
  end if;
  if is_full_scan then block_from := 0; end if;
end $$;


--
-- Name: outbox_claim_check_queue_v1(text, boolean, record); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_check_queue_v1(p_queue text, p_is_jobs boolean, p_cursor record, OUT refusal text, OUT is_limited boolean, OUT max_per_key bigint, OUT has_blocks boolean, OUT next_block_from bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_is_paused boolean;
  v_is_unordered boolean;
  v_has_late_changes boolean;
begin
  select paused or held_until > now(), not ordered and unblock_after_no is null, limited,
    case when p_is_jobs then job_policy::json ->> 'max_in_flight_per_key' end,
    (select no from "public".outbox_blocked_keys where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1)
      is not null
  into v_is_paused, v_is_unordered, is_limited, max_per_key, has_blocks
  from "public".outbox_queues where queue = p_queue;
  if not found then refusal := 'Unknown'; return; end if;
  -- A paused queue keeps its blocks, because ordering may be turned on again before anything is claimed.
  if v_is_paused then refusal := 'Paused'; return; end if;
  next_block_from := p_cursor.block_from;
  -- A manual change that began while the queue was ordered can commit parked rows at any time.
  v_has_late_changes := p_cursor.is_full_scan and "public".outbox_has_changed_keys_v1(p_queue, '-infinity');
  if v_is_unordered and max_per_key is null and not has_blocks and not v_has_late_changes then return; end if;

  -- Lock the queue. Nothing is found if another claim has the lock, or if the limit per key has just changed.
  select not ordered and unblock_after_no is null into v_is_unordered from "public".outbox_queues
  where queue = p_queue
    and (not p_is_jobs or (job_policy::json ->> 'max_in_flight_per_key')::bigint is not distinct from max_per_key)
  for update skip locked;
  if not found then refusal := 'Busy'; return; end if;
  -- Turn ordering off if the queue is new or was ordered. That can take several claims, during which unblock_after_no is set.
  if v_has_late_changes or v_is_unordered is not true then
    v_is_unordered := "public".outbox_change_ordering_v1(p_queue, false);
  end if;
  if not v_is_unordered then refusal := 'Busy'; return; end if;
  -- Only the holder of the queue lock creates a block, so only that claim can advance the cursor for blocks.
  select least(first_block.no, case when is_called then last_value + 1 else 1 end), first_block.no is not null
  into next_block_from, has_blocks
  from "public".outbox_blocked_keys_no_seq left join (
    select no from "public".outbox_blocked_keys
    where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1) first_block on true;
end $$;


--
-- Name: outbox_claim_fast_path_v1(text, record, record, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_fast_path_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_scan_from bigint := p_cursor.seq_from;
  v_scan_due_from timestamptz := p_cursor.due_from;
  v_blocks "public".outbox_blocked_keys[];
  v_scan record;
  v_search record;
begin
  -- Start at the earliest position of all watched transactions, so that it does not matter which of them have ended. If one has
  -- been open for long, that would rescan too many rows. The general path rescans only for those that have ended.
  for v_index in 1 .. cardinality(p_cursor.watch_from) loop
    v_scan_from := least(v_scan_from, p_cursor.watch_from[v_index]);
    v_scan_due_from := least(v_scan_due_from, p_cursor.watch_due_from[v_index]);
  end loop;
  if p_cursor.seq_from - v_scan_from > 4 * p_plan.batch_size then return null; end if;

  if p_has_blocks then
    v_blocks := "public".outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from);
    if v_blocks is null or exists (select from unnest(v_blocks) where released) then return null; end if;
  end if;

  -- The check for due rows avoids EXISTS, which would drop the ORDER BY and could then read all parked rows through outbox_parked.
  with due as materialized (
    select (select seq from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= v_scan_due_from and available_at <= now()
      order by available_at, seq limit 1) is null as has_only_ready_rows),
  ready as materialized (
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id, status = 'PENDING' as is_pending,
      lost_count, xmax <> 0 as may_be_locked, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size
    from "public".outbox_tasks
    where queue = p_queue and seq >= v_scan_from and settled_at is null and available_at is null
      and (select has_only_ready_rows from due)
    order by seq limit p_plan.fast_window_rows),
  -- If the batch spreads over keys, these are the rows that exceed their key's limit.
  surplus as materialized (
    select seq from (
      select seq, row_number() over (partition by key_type collate "C", key_id collate "C" order by seq) as position_in_key
      from ready
      -- Without IS TRUE, this can become a nested loop that reads all keys again for each row.
      where p_plan.spreads and ((key_type, key_id) in (
        select key_type, key_id from ready group by key_type, key_id having count(*) > p_plan.max_key_rows)) is true) busy_keys
    where position_in_key > p_plan.max_key_rows),
  scanned as (
    select count(*) as ready_count, count(*) filter (where is_pending) as pending_count, min(seq) as first_scanned_seq
    from ready),
  selected as (
    select array_agg(row_location) as batch, count(*) as batch_count, min(seq) as first_ready_seq, max(seq) as last_ready_seq,
      bool_or(may_be_locked) as may_be_locked,
      coalesce(max(lost_count) <= 0 and sum(payload_size) <= p_plan.max_bytes, true) as batch_fits
    from (
      select row_location, seq, may_be_locked, lost_count, payload_size from ready
      where is_pending and (key_type, key_id) not in (select key_type, key_id from ready where not is_pending)
        and (not p_plan.spreads or seq not in (select seq from surplus))
      order by seq limit least(p_plan.max_rows, p_plan.batch_size)) claimable)
  select batch, first_ready_seq, last_ready_seq, false as blocks_keys, may_be_locked,
    pg_current_snapshot() as scan_snapshot, v_scan_from as scan_from, v_scan_due_from as scan_due_from,
    first_scanned_seq as next_from, now() as next_due_from,
    greatest(ready_count - pending_count, batch_count) as unclaimable_rows,
    0::bigint as missed_count,
    case when batch_count = p_plan.max_rows then pending_count else batch_count end as claimable_count,
    ready_count >= p_plan.fast_window_rows as has_more,
    false as should_retry,
    pending_count > batch_count as leaves_rows,
    ready_count > pending_count as has_waiting_keys,
    p_cursor.search_from, false as is_searching,
    batch_count < case when p_plan.spreads then p_plan.max_rows - p_plan.max_rows / 4 else p_plan.min_claimable end as is_short
  into v_scan
  from due, scanned, selected
  where has_only_ready_rows and batch_fits
    -- IS TRUE makes this a hash lookup instead of a join.
    and (not p_has_blocks or not exists (
      select from ready where ((key_type, key_id) in (select aggregate_type, aggregate_id from unnest(v_blocks))) is true));
  -- If a full window has few claimable rows and hides a key, the general path reads further, and parks the rows of busy keys.
  if v_scan.has_more and v_scan.is_short then
    -- With enough claimable rows, the general path would read only its first window.
    v_search := "public".outbox_claim_find_hidden_key_v1(p_queue, p_plan, v_scan.next_from, p_plan.fast_window_rows,
      case when v_scan.claimable_count < p_plan.min_claimable then p_plan.max_window_rows else p_plan.window_rows end,
      v_blocks, p_cursor.search_from);
    if v_search.is_found then return null; end if;
    v_scan.search_from := v_search.search_from; v_scan.is_searching := v_search.is_unfinished;
  end if;
  -- Try to lock only the rows that another transaction may have locked. If this claim locked the whole batch, `outbox why` could name
  -- it as the holder of a lock, instead of that transaction.
  if v_scan.may_be_locked then
    if not "public".outbox_try_lock_rows_v1(array(
      select ctid from "public".outbox_tasks where ctid = any(v_scan.batch) and xmax <> 0)) then return null; end if;
  end if;
  return v_scan;
end $$;


--
-- Name: outbox_claim_few_events_v1(text, bigint, text, bigint, integer, integer, bigint, text, bigint, timestamp with time zone, bigint, xid8[], bigint[], timestamp with time zone[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_few_events_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, outcome text, event_count integer, next_due_us bigint, next_from bigint, next_block_from bigint, next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamp with time zone[], next_unclaimable_rows bigint)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_events constant int := 16;
  c_max_result_bytes constant int := 8192;
  c_window_rows constant int := 64;
  c_max_rescan_seqs constant int := 2000;
  -- The sequence must be read before this transaction has an id.
  v_last_seq bigint := "public".outbox_last_seq_v1();
  v_ignored boolean;
  v_watch record;
  v_scan_from bigint := p_from;
  v_scan_due_from timestamptz := p_due_from;
  v_first_due_at timestamptz;
  v_first_block_no bigint;
  v_row record;
  v_first_scanned_seq bigint;
  v_batch tid[] := '{}';
  v_batch_seqs bigint[] := '{}';
  v_bytes bigint := 0;
  -- A key is compared by its id alone. If two types share an id, the claim only declines without need.
  v_batch_keys text[] := '{}';
  v_busy_keys text[] := '{}';
  v_claimed_count int;
begin
  <<claim>> begin
    exit claim when not "public".outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq);

    -- 1. Lock the queue, so that its claims run one at a time. Every later statement sees the work of the previous one.
    -- outbox_claim_lock_queue_v1 explains the timeout and the advisory lock.
    perform set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '200ms', true)
    from "public".outbox_queues
    where queue = p_queue and ordered and block_after_seq is null and not paused and not limited and (held_until > now()) is not true
    for update skip locked;
    exit claim when not found;
    v_ignored := pg_try_advisory_xact_lock_shared(hashtext(p_queue), hashtext('public' || ' claim'));

    -- 2. Find where to scan. A transaction that was open during the previous claim may have committed rows before the cursor, or may
    -- do so at any moment. List the transactions that are open now, so that the next claim can do the same.
    v_watch := "public".outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
    for v_index in 1 .. cardinality(p_watch) loop
      v_scan_from := least(v_scan_from, p_watch_from[v_index]);
      v_scan_due_from := least(v_scan_due_from, p_watch_due_from[v_index]);
    end loop;
    exit claim when p_from - v_scan_from > c_max_rescan_seqs; -- The general claim copes better with a long transaction.

    -- 3. Leave retries and delayed events to the general claim once they are due.
    select
      (select available_at from "public".outbox_tasks
       where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at >= v_scan_due_from
       order by available_at, seq limit 1),
      (select no from "public".outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_block_from order by no limit 1)
    into v_first_due_at, v_first_block_no;
    exit claim when v_first_due_at <= now();

    -- 4. Scan the ready rows, which include those in flight. The batch gets all the waiting ones, or the claim declines.
    for v_row in
      select ctid, seq, status, aggregate_id, lost_count > 0 as is_suspect, xmax <> 0 as may_be_locked,
        "public".outbox_payload_size_v1(payload, payload_bytes)
          + octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as bytes
      from "public".outbox_tasks
      where queue = p_queue and seq >= v_scan_from and settled_at is null and available_at is null
      order by seq limit c_window_rows
    loop
      v_first_scanned_seq := least(v_first_scanned_seq, v_row.seq);
      if v_row.status = 'PENDING' then
        exit claim when v_row.is_suspect or v_row.may_be_locked or cardinality(v_batch) >= least(p_max_rows, c_max_events)
          or cardinality(array_positions(v_batch_keys, v_row.aggregate_id)) >= p_max_key_rows;
        v_batch := v_batch || v_row.ctid; v_batch_seqs := v_batch_seqs || v_row.seq; v_batch_keys := v_batch_keys || v_row.aggregate_id;
        v_bytes := v_bytes + v_row.bytes + 36 * cardinality(v_watch.watch); -- Each row of the result has the watch list.
      else
        v_busy_keys := v_busy_keys || v_row.aggregate_id;
      end if;
    end loop;
    exit claim when cardinality(v_batch_keys || v_busy_keys) = c_window_rows or v_bytes > least(p_max_bytes, c_max_result_bytes);

    -- 5. Keep each key in order. No event of the batch may have a key that is in flight, blocked or changed with plain SQL. The
    -- followers of an unblocked key need the general claim too.
    exit claim when v_batch_keys && v_busy_keys or "public".outbox_has_changed_keys_v1(p_queue, v_scan_due_from);
    if v_first_block_no is not null then
      exit claim when (
          select no from "public".outbox_blocked_keys where queue = p_queue and no >= p_block_from and released order by no limit 1
        ) is not null
        or exists (
          select from "public".outbox_tasks task
          where ctid = any(v_batch) and (
            select true from "public".outbox_claim_find_block_v1(p_queue, task.aggregate_type, task.aggregate_id, p_block_from, false)));
    end if;

    -- 6. Advance the cursor. It stays at the first row that is not settled, so that later claims see which keys are in flight.
    -- LEAST ignores NULL.
    next_from := least(v_first_scanned_seq, v_last_seq + 1);
    next_block_from := least(v_first_block_no,
      coalesce(pg_sequence_last_value((quote_ident('public') || '.outbox_blocked_keys_no_seq')::regclass), 0) + 1);
    next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
    next_unclaimable_rows := greatest(cardinality(v_busy_keys), cardinality(v_batch));
    next_due_us := "public".outbox_us_until_v1(v_first_due_at);
    if v_batch = '{}' then
      outcome := case when v_busy_keys = '{}' then 'Empty' else 'Held' end;
      return next; return;
    end if;

    -- 7. Record the claim with one lease for the whole batch, and return its events.
    insert into "public".outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
    values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_batch),
      v_batch_seqs[1], v_batch_seqs[cardinality(v_batch)]);
    return query
      update "public".outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
      where ctid = any(v_batch) and status = 'PENDING' and queue = p_queue
      returning seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
        destination, created_at, retry_count, max_retries, lost_count, priority, false,
        'Rows'::text, cardinality(v_batch), next_due_us, next_from, next_block_from,
        next_watch, next_watch_from, next_watch_due_from, next_unclaimable_rows;
    get diagnostics v_claimed_count = row_count;
    if v_claimed_count <> cardinality(v_batch) then
      raise exception 'rows changed during the claim: could claim only % of % rows', v_claimed_count, cardinality(v_batch)
        using errcode = '40001';
    end if;
    return;
  end claim;
  outcome := 'Declined';
  return next;
end $$;


--
-- Name: outbox_claim_find_block_v1(text, text, text, bigint, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_find_block_v1(p_queue text, p_key_type text, p_key_id text, p_block_from bigint, p_is_jobs boolean) RETURNS TABLE(hold_after bigint, follow_from bigint, released boolean, is_running boolean)
    LANGUAGE sql STABLE
    AS $$
  select hold_after, follow_from, released, p_is_jobs and (
    select token from "public".outbox_claims
    where queue = p_queue and key_type = p_key_type and key_id = p_key_id and claimed_at >= block.since limit 1) is not null
  from "public".outbox_blocked_keys block
  where queue = p_queue and aggregate_type = p_key_type and aggregate_id = p_key_id and no >= p_block_from
  order by no desc limit 1;
$$;


SET default_tablespace = '';

SET default_table_access_method = heap;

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
    no bigint NOT NULL,
    round_from bigint,
    round_to bigint
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: COLUMN outbox_blocked_keys.round_from; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_blocked_keys.round_from IS 'Internal. In an unordered queue, the key''s parked rows start in rounds. This is the seq at which the current round continues.';


--
-- Name: COLUMN outbox_blocked_keys.round_to; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_blocked_keys.round_to IS 'Internal. The seq at which the current round ends.';


--
-- Name: outbox_claim_find_hidden_key_v1(text, record, bigint, integer, integer, public.outbox_blocked_keys[], jsonb); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_find_hidden_key_v1(p_queue text, p_plan record, p_window_from bigint, p_window_rows integer, p_max_rows integer, p_blocks public.outbox_blocked_keys[], INOUT search_from jsonb, OUT is_found boolean, OUT is_unfinished boolean, OUT is_overdue boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_min_restart_delay constant interval := '250 ms';
  c_restart_delay_per_row constant interval := '10 us'; -- About 20 times as long as it takes to read the row.
  -- Whether the sink is so slow that parking a backlog adds little to its cost. A fast one with many keys also gets few rows per key.
  v_is_slow boolean := p_plan.spreads and p_plan.max_key_rows <= p_plan.batch_size / 32 and p_plan.max_rows < p_plan.batch_size / 2;
  v_from bigint := search_from -> 'key' ->> 'from';
  v_has_ended boolean := search_from -> 'key' ->> 'has_ended';
  v_restart_at timestamptz := search_from -> 'key' ->> 'restart_at';
  v_passed_count int;
begin
  if v_from is null or v_has_ended and v_restart_at <= now() then
    if v_is_slow and v_has_ended then is_found := true; is_overdue := true; is_unfinished := false; return; end if;
    v_from := 0; v_restart_at := now() + c_min_restart_delay;
  end if;
  with page as materialized ( -- The page is read only as far as it is needed.
    select seq, status = 'PENDING' and (aggregate_type, aggregate_id) not in (
        (select aggregate_type, aggregate_id from "public".outbox_tasks
          where queue = p_queue and seq >= p_window_from and settled_at is null and available_at is null
          order by seq limit p_window_rows)
        union all select aggregate_type, aggregate_id from unnest(p_blocks)) as is_hidden
    from "public".outbox_tasks
    where queue = p_queue and seq >= greatest(v_from, p_window_from) and settled_at is null and available_at is null
    order by seq limit p_max_rows)
  select * into is_found, v_from, v_passed_count from (
    select true, seq, 0 from page where is_hidden
    union all select false, coalesce(max(seq) + 1, v_from), count(*) from page
    limit 1) next_position;
  is_unfinished := v_passed_count = p_max_rows;
  is_overdue := v_restart_at <= now();
  if not v_is_slow then v_restart_at := v_restart_at + v_passed_count * c_restart_delay_per_row; end if;
  search_from := search_from || jsonb_build_object('key', jsonb_build_object('from', v_from,
    'has_ended', not (is_found or is_unfinished), 'restart_at', v_restart_at));
end $$;


--
-- Name: outbox_claim_form_v1(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_form_v1(p_id uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_forms (id) values (p_id) on conflict do nothing;
  return found;
end $$;


--
-- Name: outbox_claim_general_path_v1(text, record, record, tid[], boolean, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_general_path_v1(p_queue text, p_plan record, p_cursor record, p_retries tid[], p_has_blocks boolean, p_failed_blocks boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_max_locked_rows constant int := 50000;
  c_max_distant_rows constant int := 2048;
  c_max_skips_per_claimed_row constant int := 8;
  c_pause_per_read constant interval := '30 us';
  c_max_pause constant interval := '1 s';
  v_first_window_rows int := p_plan.window_rows;
  v_first_in_flight_count bigint;
  v_locked_rows int := 0; -- The room that the limits have gained for rows that wait for a lock.
  v_added_rows int;
  v_has_grown boolean := false;
  v_walk record;
  v_scan record;
  v_may_hide_turn boolean;
  v_blocks "public".outbox_blocked_keys[];
  v_has_only_ready_events boolean := false;
  v_search record;
  v_is_search_overdue boolean := false;
  v_parks_backlog boolean;
  v_parked_count int;
begin
  loop
    v_walk := "public".outbox_claim_walk_v1(p_queue, p_plan, p_cursor, p_has_blocks, p_failed_blocks);
    v_scan := "public".outbox_claim_scan_v1(p_queue, p_plan, p_cursor, p_has_blocks, v_walk, p_retries,
      p_followers_go_last => v_has_grown and not p_plan.spreads, p_tries_locks => v_locked_rows > 0);
    if v_scan.is_stale then return v_scan; end if;
    v_first_in_flight_count := coalesce(v_first_in_flight_count, v_scan.ready_in_flight_count);

    -- Trying the locks of all candidates is expensive, so that starts only when the claim has met a locked row.
    -- The rows that wait for a lock then count toward no limit.
    if v_scan.has_more and v_locked_rows < least(v_scan.locked_count, c_max_locked_rows)
        or v_locked_rows = 0 and not "public".outbox_try_lock_rows_v1(v_scan.rows_to_lock) then
      v_added_rows := least(greatest(3 * v_scan.locked_count, p_plan.batch_size), c_max_locked_rows) - v_locked_rows;
      v_locked_rows := v_locked_rows + v_added_rows;
      p_plan.window_rows := p_plan.window_rows + v_added_rows;
      p_plan.max_window_rows := p_plan.max_window_rows + v_added_rows;
      p_plan.total_followers := p_plan.total_followers + v_added_rows;
      continue;
    end if;

    -- Stop if there are enough claimable rows, unless a window full of unclaimable rows may hide those whose turn it is.
    -- Distant rows do not count, because they are made ready below.
    v_may_hide_turn := not v_scan.turn_has_rows and p_plan.window_rows <= case p_plan.turn
      when 'ready' then v_scan.ready_count when 'due' then v_scan.due_count - v_scan.distant_count else 0 end;
    exit when v_scan.claimable_count >= p_plan.min_claimable and not v_may_hide_turn;
    exit when p_plan.window_rows >= p_plan.max_window_rows;
    -- Stop if higher limits would find nothing new. In a claim that spreads, followers can reach their total and still be
    -- unclaimable, because their keys have ready rows in flight.
    exit when not v_scan.window_is_full
      and not (v_walk.more and p_plan.key_followers < p_plan.max_key_followers)
      and not (p_plan.spreads and cardinality(v_walk.followers) >= p_plan.total_followers);
    -- Stop if there is a batch of rows to park. Later claims skip those rows, so reading further would only repeat work.
    exit when p_plan.spreads and v_has_grown
      and coalesce(cardinality(v_scan.blocked_rows), 0) + coalesce(cardinality(v_scan.backlog), 0) >= p_plan.batch_size;
    -- Stop if the window hides no key. The search finds only ready rows, so due rows and followers always need a larger window.
    if not v_has_grown and not p_plan.is_jobs and v_scan.due_count = 0 then
      v_blocks := case when p_has_blocks then "public".outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from) else '{}' end;
      v_has_only_ready_events := v_blocks is not null and not exists (select from unnest(v_blocks) where released);
      if v_has_only_ready_events and v_scan.blocked_rows is null then
        v_search := "public".outbox_claim_find_hidden_key_v1(
          p_queue, p_plan, v_scan.next_from, p_plan.window_rows, p_plan.max_window_rows, v_blocks, p_cursor.search_from);
        p_cursor.search_from := v_search.search_from;
        v_scan.search_from := v_search.search_from; v_scan.is_searching := v_search.is_unfinished;
        exit when not v_search.is_found;
        v_is_search_overdue := v_search.is_overdue;
      end if;
    end if;

    v_has_grown := true;
    p_plan.window_rows := least(4 * p_plan.window_rows, p_plan.max_window_rows);
    p_plan.key_followers := p_plan.max_key_followers;
    p_plan.total_followers := case when p_plan.spreads then p_plan.window_rows else p_plan.batch_size + v_locked_rows end;
    -- A larger window has more blocked rows, and every later claim would have to read those that are not parked.
    p_plan.max_parked := greatest(p_plan.max_parked, 4 * p_plan.batch_size);
  end loop;

  v_parks_backlog := p_plan.spreads and v_has_grown and v_scan.backlog is not null;
  if v_parks_backlog and v_has_only_ready_events then
    -- With keys in random order, one of them is sometimes just beyond the first window. That justifies parking only if it lasts.
    v_parks_backlog := v_is_search_overdue or ("public".outbox_claim_find_hidden_key_v1(
      p_queue, p_plan, v_scan.next_from, 2 * v_first_window_rows, p_plan.window_rows, v_blocks, p_cursor.search_from)).is_found;
  elsif not p_plan.spreads and v_has_grown and (v_scan.ready_in_flight_count < v_first_in_flight_count
      or v_scan.ready_count - v_scan.ready_in_flight_count - v_scan.claimable_count
        > c_max_skips_per_claimed_row * coalesce(cardinality(v_scan.batch), 0)) then
    -- A regular batch parks no backlog, so the next claim would skip the same rows again. End the search for a while instead.
    -- If a batch was settled during the scans, the last one has skipped nothing, but waiting would have been cheaper.
    v_scan.search_from := v_scan.search_from || jsonb_build_object('key', jsonb_build_object('from', 9223372036854775807,
      'has_ended', true, 'restart_at', clock_timestamp() + least(v_scan.ready_count * c_pause_per_read, c_max_pause)));
  end if;

  -- Park the rows that wait for a blocking event or for followers, and the backlog of busy keys.
  if v_scan.blocked_rows is not null then
    v_parked_count := "public".outbox_claim_park_v1(p_queue, v_scan.blocked_rows, v_scan.early_blocked_rows, p_cursor.block_from);
    -- The next claim will find about as many blocked rows again, and would otherwise return half a batch.
    v_scan.unclaimable_rows := v_scan.unclaimable_rows + v_parked_count;
    v_scan.should_retry := true;
  end if;
  if v_parks_backlog then
    v_parked_count := "public".outbox_claim_park_busy_v1(p_queue, v_scan.backlog, p_plan.max_parked, p_cursor.block_from);
    v_scan.should_retry := v_scan.should_retry or v_parked_count > 0;
  end if;
  -- Distant rows wait for the ready rows before them anyway. As ready rows, they no longer hide other due rows.
  if v_scan.distant_count > 0 and v_scan.due_count >= p_plan.window_rows then
    update "public".outbox_tasks set available_at = null, updated_at = now() where ctid = any(array(
      select ctid from "public".outbox_tasks
      where ctid = any(array(
          select ctid from "public".outbox_tasks
          where queue = p_queue and settled_at is null and available_at < 'infinity'
            and available_at >= v_scan.next_due_from and available_at <= now()
          order by available_at, seq limit c_max_distant_rows))
        and seq > v_scan.max_safe_seq and status = 'PENDING' and last_error is null
        and not (p_plan.is_jobs and aggregate_type in ('outbox-job', 'outbox-unique'))
      for update skip locked));
  end if;
  return v_scan;
end $$;


--
-- Name: outbox_claim_list_blocks_v1(text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_list_blocks_v1(p_queue text, p_block_from bigint) RETURNS public.outbox_blocked_keys[]
    LANGUAGE plpgsql
    AS $$
declare
  c_max_blocks constant int := 2000;
  v_blocks "public".outbox_blocked_keys[] := array(
    select block from "public".outbox_blocked_keys block
    where queue = p_queue and no > 0 and no >= p_block_from order by no limit c_max_blocks + 1);
begin
  return case when cardinality(v_blocks) <= c_max_blocks then v_blocks end;
end $$;


--
-- Name: outbox_claim_lock_queue_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_lock_queue_v1(p_queue text, OUT refusal text, OUT is_limited boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  -- A wait for a row lock must be short, because it holds up all other claims of the queue.
  v_ignored text := set_config('lock_timeout', '200ms', true);
  v_is_paused boolean;
  v_is_ordered boolean;
begin
  -- A cancel or a move sets held_until, to pause the queue for as long as it lasts.
  select paused or held_until > now(), ordered and block_after_seq is null, limited into v_is_paused, v_is_ordered, is_limited
  from "public".outbox_queues where queue = p_queue for update skip locked;
  if not found then
    refusal := case when exists (select from "public".outbox_queues where queue = p_queue) then 'Busy' else 'Unknown' end;
    return;
  end if;
  -- This excludes nobody. It lets a relay that finds the queue locked tell a claim from a settle or a repair.
  v_ignored := pg_try_advisory_xact_lock_shared(hashtext(p_queue), hashtext('public' || ' claim'));
  -- Turn ordering on if the queue is new or was unordered. That can take several claims, during which block_after_seq is set.
  if v_is_ordered is not true then v_is_ordered := "public".outbox_change_ordering_v1(p_queue, true); end if;
  refusal := case when v_is_paused then 'Paused' when not v_is_ordered then 'Busy' end;
end $$;


--
-- Name: outbox_claim_park_busy_v1(text, tid[], integer, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_park_busy_v1(p_queue text, p_rows tid[], p_max integer, p_block_from bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
begin
  p_rows := array(select ctid from "public".outbox_tasks where ctid = any(p_rows) order by seq limit p_max);
  insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
  select p_queue, key_type, key_id, first_seq - 1, true, first_seq, first_created_at
  from (
    select aggregate_type as key_type, aggregate_id as key_id, min(seq) as first_seq, min(created_at) as first_created_at
    from "public".outbox_tasks where ctid = any(p_rows) group by key_type, key_id) busy_keys
  where (select no from "public".outbox_blocked_keys
    where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
    order by no desc limit 1) is null
  order by first_seq;
  return "public".outbox_claim_park_v1(p_queue, p_park => p_rows, p_early_rows => p_rows, p_block_from => p_block_from);
end $$;


--
-- Name: outbox_claim_park_jobs_v1(text, tid[], tid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_park_jobs_v1(p_queue text, p_backlog tid[], p_batch tid[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  perform "public".outbox_claim_park_v1(p_queue, p_early_rows => null, p_block_from => 0,
    p_park => array(
      select ctid from "public".outbox_tasks
      where ctid = any(p_backlog)
        -- IS TRUE makes this a hash lookup instead of a join.
        and ((aggregate_type, aggregate_id) in (
          select aggregate_type, aggregate_id from "public".outbox_tasks where ctid = any(p_batch))) is true));
end $$;


--
-- Name: outbox_claim_park_v1(text, tid[], tid[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_park_v1(p_queue text, p_park tid[], p_early_rows tid[], p_block_from bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
declare
  v_parked_count int;
begin
  -- These rows committed late, or a manual change parked a later row first. Lower their blocks' follow_from, because the walk
  -- would not find them, and because no parked row may lie at or below hold_after. A row that precedes its key's
  -- running job releases the block. The job's claim still makes the key wait.
  if p_early_rows is not null then
    -- The subquery forces one index lookup per key. A join could read all blocks of the queue.
    with early as materialized (
      select first_seq, (
        select ctid from "public".outbox_blocked_keys
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
        order by no desc limit 1) as block_location
      from (
        select aggregate_type as key_type, aggregate_id as key_id, min(seq) as first_seq
        from "public".outbox_tasks where ctid = any(p_early_rows) group by key_type, key_id) early_keys)
    update "public".outbox_blocked_keys block
    set follow_from = first_seq, hold_after = least(hold_after, first_seq - 1), released = released or first_seq <= hold_after
    from early where block.ctid = block_location
      and (first_seq < block.follow_from or first_seq = block.follow_from and first_seq <= block.hold_after);
  end if;

  update "public".outbox_tasks set available_at = 'infinity', updated_at = now()
  where ctid = any(p_park) and status = 'PENDING' and queue = p_queue;
  get diagnostics v_parked_count = row_count;
  if v_parked_count < cardinality(p_park) then
    -- A row was updated since the scan. Roll back, because later rows of its key must not be parked without it.
    raise exception 'rows changed during the claim: could park only % of % rows', v_parked_count, cardinality(p_park)
      using errcode = '40001';
  end if;
  return v_parked_count;
end $$;


--
-- Name: outbox_claim_per_key_plan_v1(text, tid[], integer, bigint, text, tid[], boolean, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_per_key_plan_v1(p_queue text, p_scanned tid[], p_limit integer, p_bytes bigint, p_turn text, p_retries tid[], p_is_jobs boolean, p_max_per_key bigint, p_block_from bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_max_waiting_jobs constant int := 100;
  c_min_backlog_rows constant int := 8;
  v_kind_with_turn text := case p_turn when 'retry' then 'due' else p_turn end;
  v_seed bigint := random() * 2147483647;
  v_plan record;
begin
  -- 1. Count the running jobs of each key. There is no counter that a crash could leave too high.
  with running as materialized (
    select slot_key_type as key_type, slot_key_id as key_id, count(*) as running_count from "public".outbox_claims
    where p_max_per_key is not null and queue = p_queue and slot_key_id is not null group by 1, 2),

  -- 2. Lock the next parked rows of the next keys that have a free slot. The keys share the claim equally.
  next_keys as materialized (
    select * from (
      select ctid as block_location, no, aggregate_type as key_type, aggregate_id as key_id,
        greatest(round_from, follow_from) as next_seq
      from "public".outbox_blocked_keys where queue = p_queue and released and no >= p_block_from) listed
    where case when (key_type, key_id) in (select key_type, key_id from running where running_count >= p_max_per_key) then false
      -- Skip a key whose rows are all locked or in flight.
      else (select true from "public".outbox_tasks
          where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= next_seq
            and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
          order by seq limit 1 for update skip locked)
        or (select seq from "public".outbox_first_parked_v1(p_queue, key_type, key_id, next_seq, null)) is null end
    order by no limit p_limit),
  share as materialized (
    select least(p_max_per_key, ceil(p_limit::float8 / nullif(count(*), 0))::int) as rows_per_key from next_keys),
  parked as materialized (
    select row_location, seq, key_type, key_id, payload_size, lost_count, priority, no from next_keys, share, lateral (
      select ctid as row_location, seq, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, lost_count, priority
      from "public".outbox_tasks
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= next_seq
        and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
      order by seq limit rows_per_key
      for update skip locked) next_rows),
  scanned as materialized ( -- As in outbox_claim_unordered_scan_v1, a due row has its priority only in some turns.
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, lost_count,
      case when available_at is null then 'ready' else 'due' end as kind, priority > 0 as is_urgent,
      case when available_at is null or p_turn not in ('ready', 'due') then greatest(priority, 0) else 0 end as urgency,
      case when ctid = any(p_retries) then '-infinity' else available_at end as due_at,
      p_max_per_key is not null and aggregate_type <> 'outbox-job' as has_key_limit, last_error is not null as is_retry
    from "public".outbox_tasks where ctid = any(p_scanned)),

  -- 3. Number the candidates of each key. A new row of a listed key must wait behind the parked ones, unless it has a priority.
  candidates as (
    select *, null::bigint as no, null::bigint as running_jobs from scanned
    where is_urgent or not has_key_limit or (
      select no from "public".outbox_blocked_keys
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
      order by no desc limit 1) is null
    union all
    select row_location, seq, key_type, key_id, payload_size, lost_count, 'follower', false, greatest(priority, 0), null,
      p_max_per_key is not null, null, no, null from parked
    union all
    -- Running jobs come first. Sorting them in is cheaper than a join, for which the planner has no row estimates.
    select null, null, key_type, key_id, null, null, null, null, null, null, null, null, null, running_count from running),
  numbered as (
    select *, count(row_location) over key_order as place_in_key,
      coalesce(max(running_jobs) over key_order, 0) as running_count,
      count(*) over (partition by key_type, key_id order by urgency desc nulls first range current row) as peer_count
    from candidates
    window key_order as (partition by key_type, key_id
      order by urgency desc nulls first, kind <> v_kind_with_turn, kind <> 'follower', due_at, seq rows unbounded preceding)),
  allowed as materialized (
    select *, row_number() over (partition by kind order by urgency desc, case when has_key_limit then place_in_key else 1 end, no,
      -- Urgent jobs are not parked to take turns, so the keys with several go in a random order.
      hashtextextended(case when has_key_limit and urgency > 0 and peer_count > 1 then key_type || key_id else '' end, v_seed),
      due_at, seq) as place_in_kind
    from numbered
    where row_location is not null and (not has_key_limit or running_count + place_in_key <= p_max_per_key)),

  -- 4. Fill the batch: by priority, and then one row of each kind in turn. The first row always fits, whatever its size.
  selected as materialized (
    select * from (
      select row_location, no, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
        sum(case when p_is_jobs then 1 else "public".outbox_row_weight_v1(lost_count) end) over batch_order as weight_so_far
      from allowed
      window batch_order as (
        order by urgency desc, place_in_kind, kind <> v_kind_with_turn, kind <> 'follower', seq rows unbounded preceding)) totals
    where rows_so_far = 1 or weight_so_far <= p_limit and bytes_so_far <= p_bytes),

  -- 5. Decide which of the other jobs stay as they are. Once parked, they would wait for the turns of all listed keys.
  waiting as materialized (
    select row_location from numbered
    where has_key_limit and is_urgent and running_count + place_in_key > p_max_per_key
    order by place_in_key, urgency desc, seq limit c_max_waiting_jobs),
  staying as (
    select row_location from allowed
    where is_urgent or running_count + peer_count <= p_max_per_key
      and (is_retry or kind in (select kind from scanned where not is_urgent group by kind having count(*) < c_min_backlog_rows)))

  select (select array_agg(row_location order by rows_so_far) from selected) as batch,
    (select array_agg(row_location) from scanned where has_key_limit and row_location not in (
      select row_location from selected union all table waiting union all table staying)) as park,
    -- The waiting jobs must fill neither the due half of the window nor the ready half.
    (select case when count(*) > c_min_backlog_rows / 2 then 2 * c_max_waiting_jobs else 0 end from waiting) as room_for_waiting,
    (select array_agg(block_location) from next_keys where no in (select no from selected)) as served_blocks,
    (select min(no) from selected) as first_served_no,
    (select array_agg(block_location) from next_keys where no not in (select no from parked)) as empty_blocks
  into v_plan;
  return v_plan;
end $$;


--
-- Name: outbox_claim_per_key_v1(text, boolean, record, text, integer, bigint, tid[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_per_key_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_retries tid[], p_max_per_key bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_max_block_age constant int := 256;
  v_max_window constant int := greatest(2048, p_max_rows + 16);
  v_window int := p_max_rows + 16;
  v_wanted_window int;
  v_scan record;
  v_plan record;
begin
  -- 1. Read the next due and ready rows, and choose among them and the parked rows. If they are the start of a backlog, read more.
  loop
    v_scan := "public".outbox_claim_unordered_scan_v1(p_queue, p_cursor, p_turn, p_retries, v_window,
      p_max_bytes => 9223372036854775807, p_max_weight => 'infinity');
    v_plan := "public".outbox_claim_per_key_plan_v1(p_queue, v_scan.batch, p_max_rows, p_max_bytes, p_turn, p_retries,
      p_is_jobs, p_max_per_key, p_cursor.block_from);
    v_wanted_window := case when v_plan.park is null then p_max_rows + 16 + v_plan.room_for_waiting else v_max_window end;
    exit when v_wanted_window <= v_window or cardinality(v_scan.batch) < v_window;
    v_window := v_wanted_window;
  end loop;

  -- 2. Move the keys that have had their turn to the back, or remove them if they have no further parked row. The others in
  -- front have none either if a large backlog was cancelled, so check more of them in that case.
  --
  -- A retry is parked at its old seq, so a key's rows start in rounds: from its first parked row to the last row that existed
  -- when the round began. Each parked row therefore starts by the end of the next round, however many others fail or arrive.
  if v_plan.served_blocks is not null or v_plan.empty_blocks is not null then
    with checked as materialized (
      select b.ctid as block_location, b.ctid = any(v_plan.served_blocks || v_plan.empty_blocks) as has_had_turn,
        first_row.seq as first_seq,
        case when next_row.seq <= round_to then next_row.seq else first_row.seq end as new_round_from,
        case when next_row.seq <= round_to then round_to else p_cursor.last_seq end as new_round_to
      from "public".outbox_blocked_keys b
      left join "public".outbox_first_parked_v1(p_queue, aggregate_type, aggregate_id, follow_from, v_plan.batch) first_row on true
      left join "public".outbox_first_parked_v1(p_queue, aggregate_type, aggregate_id, round_from, v_plan.batch) next_row on true
      where b.ctid = any(v_plan.served_blocks || v_plan.empty_blocks || array(
        select ctid from "public".outbox_blocked_keys
        where v_plan.empty_blocks is not null and queue = p_queue and released and no >= p_cursor.block_from
        order by no limit v_max_window))),
    removed as (
      delete from "public".outbox_blocked_keys where ctid = any(array(select block_location from checked where first_seq is null)))
    update "public".outbox_blocked_keys b
    set no = default, follow_from = first_seq, since = now(), round_from = new_round_from, round_to = new_round_to
    from checked where b.ctid = block_location and has_had_turn and first_seq is not null;
    -- A key that stays at its limit for long would stop the cursor for blocks, so it moves to the back too.
    if v_plan.first_served_no - p_cursor.block_from > c_max_block_age then
      update "public".outbox_blocked_keys set no = default where ctid = (
        select case when no = p_cursor.block_from then ctid end from "public".outbox_blocked_keys
        where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1);
    end if;
  end if;

  -- 3. Park the rest.
  if v_plan.park is not null then
    perform "public".outbox_claim_park_busy_v1(p_queue, v_plan.park, v_max_window, p_cursor.block_from);
  end if;

  -- 4. A claim of events leaves their available_at as it is. They must not stay parked, because their keys may have no block now.
  if not p_is_jobs and v_plan.served_blocks is not null then
    with made_due as (
      update "public".outbox_tasks set available_at = clock_timestamp()
      where ctid = any(v_plan.batch) and available_at is not distinct from 'infinity' returning ctid)
    select array(select ctid from made_due union all
      select ctid from "public".outbox_tasks where ctid = any(v_plan.batch) and available_at is distinct from 'infinity')
    into v_plan.batch;
  end if;

  v_scan.batch := v_plan.batch;
  v_scan.should_retry := v_plan.park is not null or v_plan.empty_blocks is not null;
  return v_scan;
end $$;


--
-- Name: outbox_claim_plan_v1(boolean, integer, integer, integer, bigint, text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_plan_v1(INOUT is_jobs boolean, INOUT batch_size integer, INOUT max_rows integer, INOUT max_key_rows integer, INOUT max_bytes bigint, p_turn text, p_unclaimable_rows bigint, OUT spreads boolean, OUT turn text, OUT retries_go_first boolean, OUT window_rows integer, OUT max_window_rows integer, OUT min_claimable integer, OUT max_parked integer, OUT max_block_age integer, OUT total_followers integer, OUT key_followers integer, OUT max_key_followers integer, OUT may_defer_followers boolean, OUT fast_window_rows integer) RETURNS record
    LANGUAGE plpgsql IMMUTABLE
    AS $$
begin
  spreads := not is_jobs and max_key_rows < batch_size;
  retries_go_first := p_turn = 'retry';
  turn := case when retries_go_first then 'due' else p_turn end;
  -- A quarter of the batch is enough. With half, a key that owns every second row would keep making the window grow, and
  -- rows that cannot be parked yet would pile up in it.
  min_claimable := (max_rows + 3) / 4;

  if is_jobs then
    -- The scan limits must not shrink to nothing when a worker wants a single job.
    batch_size := greatest(batch_size, 16);
    window_rows := batch_size;
    max_window_rows := greatest(batch_size, 2048);
    min_claimable := greatest(min_claimable, least(max_rows, 16), 8);
    max_parked := 2 * max_window_rows;
    max_block_age := max_window_rows;
    total_followers := batch_size;
    key_followers := 1;
    max_key_followers := 1;
    may_defer_followers := false;
    return;
  end if;

  max_window_rows := greatest(least(64 * batch_size, 32000), 16 * batch_size);
  window_rows := least(batch_size + p_unclaimable_rows, max_window_rows);
  max_parked := batch_size;
  max_block_age := 16 * batch_size;
  if spreads then
    total_followers := greatest(batch_size / 2, max_rows, 1);
    key_followers := max_key_rows;
    max_key_followers := max_key_rows;
    may_defer_followers := false;
    -- Such claims are often much smaller than a batch. Read the rows in flight, and then twice as many as are wanted.
    fast_window_rows := least(window_rows - batch_size + 2 * max_rows + 16, window_rows);
  else
    -- One key with a large backlog leaves most of the batch to the others. Many keys that were unblocked together still
    -- catch up quickly.
    total_followers := greatest(batch_size / 2, 1);
    key_followers := greatest(batch_size / 16, 1);
    max_key_followers := batch_size;
    -- If a whole batch is in flight, the queue has enough work without its followers.
    may_defer_followers := turn <> 'follower' and p_unclaimable_rows >= batch_size;
    fast_window_rows := window_rows;
  end if;
end $$;


--
-- Name: outbox_claim_renumber_blocks_v1(text, boolean, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_renumber_blocks_v1(p_queue text, p_is_jobs boolean, p_first_no bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  c_max_blocks constant int := 2000;
begin
  if p_is_jobs then
    -- An unblocked key keeps its number, which is its place among the keys that take turns.
    update "public".outbox_blocked_keys set no = default where queue = p_queue and no > 0 and no = p_first_no and not released;
  -- Among very many blocks, the first ones are always old, so every claim would renumber some.
  elsif (select no from "public".outbox_blocked_keys
      where queue = p_queue and no > 0 and no >= p_first_no order by no offset c_max_blocks limit 1) is null then
    update "public".outbox_blocked_keys set no = default where ctid = any(array(
      select ctid from "public".outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_first_no order by no limit 32));
  end if;
end $$;


--
-- Name: outbox_claim_scan_v1(text, record, record, boolean, record, tid[], boolean, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_scan_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_walk record, p_retries tid[], p_followers_go_last boolean, p_tries_locks boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_max_polled_locks constant int := 256;
  -- These values are read for every row, and a variable is faster to read than a record's field.
  v_is_jobs boolean := p_plan.is_jobs;
  v_spreads boolean := p_plan.spreads;
  v_max_rows int := p_plan.max_rows;
  v_max_weight int := p_plan.batch_size;
  v_max_bytes bigint := p_plan.max_bytes;
  -- Without a list, each row's block is looked up. A job queue has a block for every running job with a key, and so usually
  -- more blocks than candidates.
  v_blocks "public".outbox_blocked_keys[] := case when not p_has_blocks then '{}'
    when not v_is_jobs then "public".outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from) end;
  v_scan record;
begin
  -- 1. Read the candidates.
  with scan_start as materialized (
    select * from "public".outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from)),
  candidates as materialized (
    select candidate.* from scan_start, "public".outbox_claim_candidates_v1(p_queue,
      case when p_cursor.is_full_scan then 0 else scan_from end,
      case when p_cursor.is_full_scan then '-infinity' else scan_due_from end,
      p_retries, p_walk.followers, p_plan.window_rows, v_max_rows, p_plan.turn, p_followers_go_last) candidate),
  scanned as materialized (
    select count(*) filter (where is_ready) as ready_count, max(seq) filter (where is_ready) as last_scanned_seq,
      count(*) filter (where is_due) as due_count, max(due_at) filter (where not is_hidden_retry) as last_scanned_due_at,
      count(*) filter (where is_follower) as follower_count, max(seq) filter (where is_follower) as last_follower_seq,
      greatest(count(*) filter (where is_ready), count(*) filter (where is_due)) >= p_plan.window_rows as window_is_full,
      bool_or(status = 'PROCESSING') as has_rows_in_flight,
      count(*) filter (where is_ready and status = 'PROCESSING') as ready_in_flight_count,
      count(*) filter (where is_due and status = 'PROCESSING') as due_in_flight_count,
      min(seq) filter (where is_ready and status = 'PROCESSING') as first_in_flight_seq,
      min(due_at) filter (where status = 'PROCESSING') as first_in_flight_due_at,
      -- A due row or follower beyond a full window may have an earlier row of its key that the scan did not reach.
      case when count(*) filter (where is_ready) < p_plan.window_rows then 9223372036854775807
        else max(seq) filter (where is_ready) end as max_safe_seq
    from candidates),

  -- 2. Collect the state of their keys.
  walked_keys as materialized (
    select * from unnest(p_walk.key_types, p_walk.key_ids, p_walk.key_in_flight, p_walk.key_waits)
      walked(key_type, key_id, is_in_flight, has_waiting_followers)),
  locked as materialized (
    select * from (
      select seq, is_ready, due_at, bool_or(status = 'PENDING' and may_be_locked and row_location is distinct from (
          select ctid from "public".outbox_tasks where ctid = row_location for update skip locked))
        over (partition by key_type collate "C", key_id collate "C" order by seq) as waits_for_lock
      from candidates where p_tries_locks) by_key
    where waits_for_lock),
  -- A manual change parks a row even if earlier rows of its key are still ready. The row waits until those are parked too.
  overtaking_followers as materialized (
    select seq from (
      select seq, is_follower,
        min(seq) filter (where not is_follower) over (partition by key_type collate "C", key_id collate "C") as first_unparked_seq
      from candidates where seq <= (select last_follower_seq from scanned)) by_key
    where is_follower and seq > first_unparked_seq),
  key_positions as materialized (
    select seq, row_number() over same_key as position_in_key,
      count(*) over (same_key rows between unbounded preceding and unbounded following) as key_row_count
    from candidates where v_spreads
    window same_key as (partition by key_type collate "C", key_id collate "C" order by seq)),

  -- 3. Classify the PENDING candidates. Unless this is materialized, every aggregate below evaluates the rules again.
  classified as materialized (
    select seq, is_ready, is_due, is_follower, is_hidden_retry, has_turn, may_be_locked, lost_count, payload_size, row_location,
      -- A row is claimable if its key has nothing in flight, and if it would overtake no other row of its key.
      (key_type, key_id) not in (select key_type, key_id from candidates where status = 'PROCESSING')
        and case when block.released
          then is_follower and (key_type, key_id) in (select key_type, key_id from walked_keys where not is_in_flight)
            and seq not in (select seq from overtaking_followers)
          else block.hold_after is null or seq <= block.hold_after end
        and (not v_is_jobs or block.is_running is not true and seq in (select min(seq) from candidates group by key_type, key_id))
        and (not v_spreads or seq not in (select seq from key_positions where position_in_key > p_plan.max_key_rows))
        and (is_ready or seq <= (select max_safe_seq from scanned)
          -- Jobs without a key and unique jobs have no order to keep.
          or is_due and v_is_jobs and key_type in ('outbox-job', 'outbox-unique')) as is_claimable,
      -- A row is blocked if it has to wait for a blocking event, a running job or followers. Once the last followers of
      -- an unblocked key are in flight, its new rows stay ready, so that the block can end.
      coalesce(not is_follower and case when block.released
          then (key_type, key_id) not in (select key_type, key_id from walked_keys where not has_waiting_followers)
          else seq > block.hold_after or block.is_running end, false)
        and (not is_due or seq <= (select max_safe_seq from scanned)) as is_blocked,
      -- A key with only a few rows has no backlog to park, because they are cheaper to read again than to park.
      v_spreads and is_ready and coalesce(block.released, true) and seq in (
        select seq from key_positions
        where key_row_count > greatest(p_plan.max_key_rows, p_plan.batch_size / 64)) as has_backlog,
      -- Low priority applies to all rows of a key, so that they stay in order.
      is_low_priority or (key_type, key_id) in (select key_type, key_id from candidates where is_low_priority) as goes_last,
      due_at, block.hold_after, block.follow_from, key_type, key_id
    from candidates candidate
    left join unnest(v_blocks) listed on listed.aggregate_type = key_type and listed.aggregate_id = key_id
    left join lateral (
      select * from "public".outbox_claim_find_block_v1(p_queue, key_type, key_id, p_cursor.block_from, v_is_jobs)
      where v_blocks is null offset 0) looked_up on true -- OFFSET makes the condition apply before the lookup.
    cross join lateral (
      select coalesce(listed.hold_after, looked_up.hold_after) as hold_after,
        coalesce(listed.follow_from, looked_up.follow_from) as follow_from,
        coalesce(listed.released, looked_up.released) as released, looked_up.is_running) block
    where status = 'PENDING' and (not p_tries_locks or seq not in (select seq from locked))),

  -- 4. Fill the batch. The kind of row whose turn it is gets the first half, but only with the first claimable row of each
  -- key, so that the keys stay in order. Due rows go by their due times, and the followers of jobs by their blocks' numbers.
  first_half as materialized (
    select seq from classified
    where (select due_count + follower_count > 0 from scanned) and has_turn
      and seq in (select min(seq) from classified where is_claimable group by key_type, key_id)
    order by not (is_hidden_retry and p_plan.retries_go_first), due_at,
      case when v_is_jobs then array_position(p_walk.followers, row_location) end, seq
    limit (v_max_rows + 1) / 2),
  running_totals as (
    select *, count(*) filter (where is_blocked) over batch_order as blocked_so_far,
      count(*) filter (where is_claimable) over batch_order as rows_so_far,
      sum(payload_size) filter (where is_claimable) over batch_order as bytes_so_far,
      sum("public".outbox_row_weight_v1(lost_count)) filter (where is_claimable) over batch_order as weight_so_far
    from classified
    window batch_order as (order by seq not in (select seq from first_half), goes_last, seq rows unbounded preceding)),
  decided as (
    select *, is_blocked and blocked_so_far <= p_plan.max_parked as will_park,
      -- These rows wait only because their key has more rows than one claim takes. A job without a key gets no block.
      (v_is_jobs and key_type <> 'outbox-job' or has_backlog) and not (is_follower or is_claimable or is_blocked)
        and seq <= (select max_safe_seq from scanned) as is_backlog,
      is_due and seq > (select max_safe_seq from scanned) and seq is distinct from hold_after
        and not (v_is_jobs and key_type in ('outbox-job', 'outbox-unique')) as is_distant,
      -- The first row always fits, whatever its size.
      is_claimable and (rows_so_far = 1
        or rows_so_far <= v_max_rows and weight_so_far <= v_max_weight and bytes_so_far <= v_max_bytes) as will_claim
    from running_totals),

  -- 5. Summarize the decisions.
  selected as (
    select array_agg(row_location) filter (where will_claim) as batch,
      min(seq) filter (where will_claim and is_ready) as first_ready_seq,
      max(seq) filter (where will_claim and is_ready) as last_ready_seq,
      count(*) filter (where will_claim and seq = hold_after) > 0 as blocks_keys,
      count(*) filter (where will_claim and (is_ready and seq < (select scan_from from scan_start)
        or is_due and due_at < (select scan_due_from from scan_start))) as missed_count,
      -- If any other row is locked after the scan, lock_timeout ends the claim.
      array_agg(row_location) filter (where may_be_locked and (will_claim or will_park or is_backlog or is_distant)) as rows_to_lock,
      array_agg(row_location) filter (where will_park) as blocked_rows,
      array_agg(row_location) filter (where will_park and (seq < follow_from or seq <= hold_after)) as early_blocked_rows,
      array_agg(row_location) filter (where is_backlog) as backlog,
      count(*) filter (where is_claimable) as claimable_count,
      count(*) filter (where not will_claim and not will_park) as left_count,
      count(*) filter (where is_claimable and has_turn) > 0 as turn_has_rows,
      count(*) filter (where is_distant) as distant_count,
      min(seq) filter (where is_ready and not will_park) as first_unparked_seq,
      min(due_at) filter (where not will_park) as first_unparked_due_at
    from decided)
  select *, pg_current_snapshot() as scan_snapshot,
    -- The cursor stays at the first row that is not parked, even if that row is in the batch. Until the row is settled,
    -- later scans must see that its key is in flight.
    coalesce(least(first_unparked_seq, first_in_flight_seq, first_locked_seq), last_scanned_seq + 1) as next_from,
    least(first_unparked_due_at, first_in_flight_due_at, first_locked_due_at,
      case when due_count < p_plan.window_rows then now() else last_scanned_due_at end) as next_due_from,
    -- This is not a sum, because the previous batch is usually settled before the next claim.
    greatest(ready_in_flight_count, due_in_flight_count, cardinality(batch)) as unclaimable_rows,
    window_is_full or p_walk.more as has_more,
    -- Keys whose blocks have just ended may have taken the place of keys with followers. Most locks end soon, but
    -- many locked rows are too expensive to poll that often.
    p_walk.cleared or locked_count between 1 and c_max_polled_locks as should_retry,
    left_count + locked_count > 0 or cardinality(p_walk.key_types) > 0 as leaves_rows,
    has_rows_in_flight or locked_count > 0 or cardinality(p_walk.key_types) > 0 as has_waiting_keys,
    p_cursor.search_from, false as is_searching,
    -- If a follower was updated after the walk, the scan has missed it. The followers behind it must not overtake it.
    follower_count < cardinality(p_walk.followers) as is_stale,
    case when v_is_jobs and greatest(ready_count, due_count) >= p_plan.batch_size
      and claimable_count < greatest(v_max_rows, p_plan.min_claimable) then backlog end as job_backlog
  into v_scan from selected, scanned, scan_start, (
    select count(*) as locked_count, min(seq) filter (where is_ready) as first_locked_seq, min(due_at) as first_locked_due_at
    from locked) locks;
  return v_scan;
end $$;


--
-- Name: outbox_claim_select_ordered_v1(text, boolean, record, text, integer, bigint, boolean, integer, integer, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_select_ordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_batch_size integer, p_max_key_rows integer, p_failed_blocks boolean, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_plan record := "public".outbox_claim_plan_v1(
    p_is_jobs, p_batch_size, p_max_rows, p_max_key_rows, p_max_bytes, p_turn, p_cursor.unclaimable_rows);
  v_first_block_no bigint;
  v_last_block_no bigint;
  v_urgent_due_jobs tid[];
  v_retries tid[];
  v_scan record; -- outbox_claim_scan_v1 describes the fields.
  v_is_searching boolean := false;
  v_changed_since timestamptz;
  v_keys_changed boolean;
begin
  -- 1. Advance the cursor for blocks. Only the holder of the queue lock creates or ends a block. After logical replication, the
  -- sequence can be behind the numbers of existing blocks, and new blocks must still be found.
  select case when is_called then last_value else 0 end,
    (select no from "public".outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_cursor.block_from order by no limit 1)
  into v_last_block_no, v_first_block_no from "public".outbox_blocked_keys_no_seq;
  next_block_from := least(v_first_block_no, v_last_block_no + 1);
  p_cursor.block_from := next_block_from; next_search_from := p_cursor.search_from;

  -- 2. Scan. Urgent jobs get a batch of their own. The general path also parks the rows that have to wait.
  if not p_is_jobs and not p_cursor.is_full_scan and p_cursor.seq_from > 0 then
    v_scan := "public".outbox_claim_fast_path_v1(p_queue, v_plan, p_cursor, v_first_block_no is not null);
  end if;
  if v_scan is null and v_plan.turn = 'due' then
    select * into next_search_from, v_retries
    from "public".outbox_find_due_rows_v1(p_queue, 'retry', v_plan.batch_size, p_cursor.due_from, next_search_from);
  end if;
  if p_is_jobs and p_is_admitted then
    -- Due ones get the turn of retries, and that of followers if no key is unblocked. Failing jobs therefore starve no other kind.
    if p_turn = 'retry' or p_turn = 'follower' and (
        select no from "public".outbox_blocked_keys where queue = p_queue and no >= next_block_from and released
        order by no limit 1) is null then
      select * into next_search_from, v_urgent_due_jobs
      from "public".outbox_find_due_rows_v1(p_queue, 'urgent job', p_max_rows, p_cursor.due_from, next_search_from);
    end if;
    -- Usually no job is urgent, and this check costs much less than a selection.
    if v_urgent_due_jobs is not null or (
        select seq from "public".outbox_tasks
        where queue = p_queue and settled_at is null and available_at is null
          and priority > 0 and aggregate_type = 'outbox-job' and "public".outbox_has_urgent_jobs_index_v1()
          and seq >= (select case when p_cursor.is_full_scan then 0 else scan_from end from "public".outbox_scan_start_v1(
            p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from))
        order by -priority, seq limit 1) is not null then
      v_scan := "public".outbox_claim_urgent_jobs_v1(p_queue, v_plan, p_cursor, v_urgent_due_jobs,
        p_retries => case when p_turn = 'retry' then v_retries end);
      if v_scan.batch is null then v_scan := null; end if;
    end if;
  end if;
  if v_scan is null then
    p_cursor.search_from := next_search_from;
    v_scan := "public".outbox_claim_general_path_v1(p_queue, v_plan, p_cursor, v_retries, v_first_block_no is not null, p_failed_blocks);
    if v_scan.is_stale then outcome := 'Busy'; has_new_cursor := false; return; end if;
    if v_last_block_no - v_first_block_no > v_plan.max_block_age then
      perform "public".outbox_claim_renumber_blocks_v1(p_queue, p_is_jobs, v_first_block_no);
    end if;
  end if;
  if not p_is_jobs then next_search_from := v_scan.search_from; v_is_searching := v_scan.is_searching; end if;
  batch := v_scan.batch; first_ready_seq := v_scan.first_ready_seq; last_ready_seq := v_scan.last_ready_seq;
  blocks_keys := v_scan.blocks_keys; missed := v_scan.missed_count; scan_snapshot := v_scan.scan_snapshot;
  next_from := v_scan.next_from; next_due_from := v_scan.next_due_from; unclaimable_rows := v_scan.unclaimable_rows;

  -- 3. Apply changes made with plain SQL. Checking after the scan finds every change that the scan could see.
  v_changed_since := case when p_cursor.is_full_scan then '-infinity' else v_scan.scan_due_from end;
  v_keys_changed := "public".outbox_has_changed_keys_v1(p_queue, v_changed_since);
  if v_keys_changed then batch := "public".outbox_claim_apply_changes_v1(p_queue, v_changed_since, batch); end if;

  -- 4. Decide the outcome.
  outcome := case
    when batch is not null then case when p_is_admitted then 'Rows' else 'Limited' end
    when v_scan.should_retry or v_keys_changed or v_is_searching then 'Busy'
    when v_scan.has_waiting_keys then 'Held'
    else 'Empty' end;
  has_new_cursor := batch is not null or not (v_scan.should_retry or v_keys_changed);
  if p_is_jobs and outcome = 'Rows' or not (v_scan.leaves_rows or v_scan.should_retry or v_scan.has_more) then more := false; end if;
  if outcome <> 'Rows' then return; end if;
  if v_scan.has_more or v_scan.claimable_count > cardinality(batch) or v_keys_changed then more := true; end if;

  -- 5. Park the backlog behind the selected jobs. The conditions are separate because the fast path returns no job_backlog.
  if p_is_jobs then
    if v_scan.job_backlog is not null then perform "public".outbox_claim_park_jobs_v1(p_queue, v_scan.job_backlog, batch); end if;
  end if;
end $$;


--
-- Name: outbox_claim_select_unordered_v1(text, boolean, record, text, integer, bigint, boolean, record); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_select_unordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_state record, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_retries tid[];
  v_scan record; -- outbox_claim_unordered_scan_v1 describes the fields.
begin
  -- 1. Scan. If the queue's limits admit nothing, no key must lose its turn, so a plain scan looks for a row.
  next_block_from := p_state.next_block_from;
  p_cursor.block_from := next_block_from;
  if p_turn = 'retry' then
    select * into p_cursor.search_from, v_retries
    from "public".outbox_find_due_rows_v1(p_queue, 'retry', (p_max_rows + 1) / 2, p_cursor.due_from, p_cursor.search_from);
  end if;
  if p_is_admitted and (p_state.max_per_key is not null or p_state.has_blocks) then
    v_scan := "public".outbox_claim_per_key_v1(
      p_queue, p_is_jobs, p_cursor, p_turn, p_max_rows, p_max_bytes, v_retries, p_state.max_per_key);
  else
    v_scan := "public".outbox_claim_unordered_scan_v1(p_queue, p_cursor, p_turn, v_retries, p_max_rows, p_max_bytes,
      p_max_weight => p_max_rows);
  end if;
  batch := v_scan.batch; first_ready_seq := v_scan.first_ready_seq; last_ready_seq := v_scan.last_ready_seq;
  blocks_keys := false; missed := v_scan.missed_count; has_new_cursor := true; scan_snapshot := v_scan.scan_snapshot;
  next_from := v_scan.first_unsettled_seq; next_due_from := coalesce(v_scan.first_due_at, now()); unclaimable_rows := 0;
  next_search_from := v_scan.next_search_from;

  -- 2. Decide the outcome.
  if batch is not null then
    outcome := case when p_is_admitted then 'Rows' else 'Limited' end;
  elsif v_scan.should_retry then
    outcome := 'Busy';
  elsif p_state.has_blocks then
    outcome := case when p_is_admitted then 'Held' else 'Limited' end;
  elsif v_scan.first_due_at is not null or exists (
      select from "public".outbox_tasks
      where queue = p_queue and seq >= v_scan.scan_from and settled_at is null and available_at is null and status = 'PENDING') then
    -- Other claims or an application have locked the remaining rows. Under a limit per key, they usually wait for a slot.
    outcome := case when p_state.max_per_key is null then 'Busy' else 'Held' end; has_new_cursor := outcome = 'Held';
  elsif not p_is_jobs and exists (select from "public".outbox_claims where queue = p_queue and job_id is null) then
    outcome := 'Held'; more := false;
  else
    outcome := 'Empty';
  end if;
  if outcome <> 'Rows' then return; end if;

  -- 3. Find out whether rows are left. Looking past a full batch would slow a drain down, so only small claims do that. A relay
  -- makes those to probe a failing sink.
  if p_state.has_blocks or not p_is_jobs and cardinality(batch) = p_max_rows and p_max_rows > 16 then
    more := true;
  elsif p_is_jobs then
    -- No job is left if nothing was due, and the batch reaches from the first ready row to the newest one.
    if p_state.max_per_key is null and v_scan.first_due_at is null and p_cursor.last_seq - next_from < cardinality(batch) then
      more := false;
    end if;
  else
    -- Unless the batch is full, the scan has left only locked rows. Any others are newer than the scan, and wake the relay.
    select count(*) > p_max_rows or count(*) filter (where may_be_locked) > cardinality(batch) into more from (
      (select xmax <> 0 as may_be_locked from "public".outbox_tasks
        where queue = p_queue and seq >= next_from and settled_at is null and available_at is null and status = 'PENDING'
        order by seq limit p_max_rows + 1)
      union all
      (select xmax <> 0 from "public".outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity'
          and available_at >= v_scan.first_due_at and available_at <= now() and status = 'PENDING'
        order by available_at, seq limit p_max_rows + 1)) claimable;
    -- Leave this transaction's id in the queue's xmax, as an ordered claim does. Other relays then skip their periodic claims.
    if not more then perform from "public".outbox_queues where queue = p_queue for update skip locked; end if;
  end if;
end $$;


--
-- Name: outbox_claim_unordered_scan_v1(text, record, text, tid[], integer, bigint, double precision); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_unordered_scan_v1(p_queue text, p_cursor record, p_turn text, p_retries tid[], p_max_rows integer, p_max_bytes bigint, p_max_weight double precision) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  -- This scan reads no parked rows, so due rows also take their turn.
  v_ready_goes_first boolean := p_turn = 'ready';
  v_urgent_rows tid[];
  v_scan record;
begin
  -- Ready rows and the oldest due rows keep their turns, so that failing urgent rows cannot starve them.
  if p_turn not in ('ready', 'due') then
    select * into p_cursor.search_from, v_urgent_rows
    from "public".outbox_find_due_rows_v1(p_queue, 'urgent', p_max_rows, p_cursor.due_from, p_cursor.search_from);
  end if;

  -- 1. Decide where to start.
  with cursor_start as materialized (
    select * from "public".outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from) start (seq, due_at)),
  scan_start as materialized (
    select case when p_cursor.is_full_scan then 0 else seq end as seq,
      case when p_cursor.is_full_scan then '-infinity' else due_at end as due_at
    from cursor_start),

  -- 2. Find where the next scan starts. It must not pass ready rows in flight, which may be requeued. Nor may it pass rows that
  -- another claim has locked, because that claim may roll back.
  first_unsettled as materialized (
    select seq from "public".outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
    order by seq limit 1),
  first_due as materialized (
    select available_at from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select due_at from scan_start) and available_at <= now() and status = 'PENDING'
    order by available_at, seq limit 1),

  -- 3. Lock the candidates. Other claims skip every locked row, so `ready` is read, and thereby locked, only as far as it fits.
  urgent as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from "public".outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority > 0 and status = 'PENDING'
    order by priority desc, seq limit p_max_rows
    for update skip locked),
  ready as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from "public".outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority <= 0 and status = 'PENDING'
    order by seq limit p_max_rows
    for update skip locked),
  searched as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from "public".outbox_tasks
    -- The conditions fail if another claim has taken the row since the search.
    where ctid = any(p_retries || v_urgent_rows) and status = 'PENDING' and available_at <= now()
    for update skip locked),
  due as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select due_at from scan_start) and available_at <= now() and status = 'PENDING'
      and ctid not in (select row_location from searched)
    order by available_at, seq
    -- Leave up to half of the batch to ready rows, so that thousands of retries do not hold up new events. The kind that goes
    -- first gets the larger half. If nothing is due, the ready rows need not be counted.
    limit case when (select available_at from first_due) is null then 0 else p_max_rows - (select count(*) from (
      select from searched where row_location = any(p_retries) union all
      (select from urgent union all select from ready limit (p_max_rows + v_ready_goes_first::int) / 2)) others) end
    for update skip locked),
  taken as materialized (select * from urgent union all select * from searched union all select * from due),
  candidates as materialized (
    select * from taken union all (select * from ready limit greatest(p_max_rows - (select count(*) from taken), 0))),

  -- 4. Fill the batch: by priority, then the kind of row whose turn it is, then the oldest.
  running_totals as (
    select *, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
      sum("public".outbox_row_weight_v1(lost_count)) over batch_order as weight_so_far
    from candidates
    window batch_order as (order by greatest(priority, 0) desc, is_ready <> v_ready_goes_first,
      row_location <> all(p_retries), due_at, seq rows unbounded preceding)),
  -- The first row always fits, whatever its size.
  selected as (
    select * from running_totals
    where rows_so_far = 1 or rows_so_far <= p_max_rows and weight_so_far <= p_max_weight and bytes_so_far <= p_max_bytes)

  select array_agg(row_location) as batch,
    min(seq) filter (where is_ready) as first_ready_seq,
    max(seq) filter (where is_ready) as last_ready_seq,
    count(*) filter (where is_ready and seq < (select seq from cursor_start)
      or not is_ready and due_at < (select due_at from cursor_start)) as missed_count,
    (select seq from cursor_start) as scan_from,
    (select seq from first_unsettled) as first_unsettled_seq,
    (select available_at from first_due) as first_due_at,
    pg_current_snapshot() as scan_snapshot, p_cursor.search_from as next_search_from,
    false as should_retry -- outbox_claim_per_key_v1 sets this if it has made progress without finding a row.
  into v_scan from selected;
  return v_scan;
end $$;


--
-- Name: outbox_claim_urgent_jobs_v1(text, record, record, tid[], tid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_urgent_jobs_v1(p_queue text, p_plan record, p_cursor record, p_due_jobs tid[], p_retries tid[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_scan record;
begin
  -- 1. Decide where to start.
  with cursor_start as materialized (
    select * from "public".outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from)),
  scan_start as materialized (
    select case when p_cursor.is_full_scan then 0 else scan_from end as seq,
      case when p_cursor.is_full_scan then '-infinity' else scan_due_from end as due_at
    from cursor_start),

  -- 2. Lock the candidates, because the queue lock does not protect jobs without a key. Only outbox_urgent_jobs has the order
  -- by -priority. The planner could otherwise choose outbox_urgent, and read past all waiting jobs that have a key and a priority.
  ready as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, available_at as due_at
    from "public".outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null and status = 'PENDING'
      and priority > 0 and aggregate_type = 'outbox-job' and "public".outbox_has_urgent_jobs_index_v1()
    order by -priority, seq limit p_plan.max_rows for no key update skip locked),
  due as materialized (
    select ctid as row_location, seq, priority, lost_count,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size, available_at as due_at, aggregate_id
    from "public".outbox_tasks
    where ctid = any(p_due_jobs || p_retries) and status = 'PENDING' and available_at <= now()
      and priority > 0 and aggregate_type = 'outbox-job' for no key update skip locked),
  -- The lease of a due job blocks its aggregate id, which plain SQL may have given to several jobs.
  candidates as (
    select * from ready
    union all
    select row_location, seq, priority, lost_count, payload_size, due_at from due
    where seq in (select min(seq) from due group by aggregate_id) and (
      select released or is_running or seq > hold_after
      from "public".outbox_claim_find_block_v1(p_queue, 'outbox-job', due.aggregate_id, p_cursor.block_from, true)) is not true),

  -- 3. Fill the batch. The first row always fits, whatever its size.
  running_totals as (
    select *, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
      sum("public".outbox_row_weight_v1(lost_count)) over batch_order as weight_so_far
    from candidates
    window batch_order as (order by priority desc, row_location <> all(p_retries), due_at, seq rows unbounded preceding))
  select array_agg(row_location) as batch, null::bigint as first_ready_seq, null::bigint as last_ready_seq, false as blocks_keys,
    pg_current_snapshot() as scan_snapshot, (select scan_due_from from cursor_start),
    count(*) filter (where due_at is null and seq < (select scan_from from cursor_start)) as missed_count,
    -- The cursor stays at the first rows of any kind.
    (select seq from "public".outbox_tasks
      where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      order by seq limit 1) as next_from,
    coalesce((select available_at from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= (select due_at from scan_start) and available_at <= now()
      order by available_at, seq limit 1), now()) as next_due_from,
    0::bigint as unclaimable_rows, count(*) as claimable_count, true as has_more, false as should_retry, true as leaves_rows,
    false as has_waiting_keys, null::tid[] as job_backlog
  into v_scan from running_totals
  where rows_so_far = 1 or rows_so_far <= p_plan.max_rows and weight_so_far <= p_plan.batch_size and bytes_so_far <= p_plan.max_bytes;
  return v_scan;
end $$;


--
-- Name: outbox_claim_v4(text, boolean, boolean, boolean, bigint, text, bigint, text, integer, integer, integer, bigint, boolean, text, bigint, timestamp with time zone, bigint, jsonb, xid8[], bigint[], timestamp with time zone[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_v4(p_queue text, p_is_ordered boolean, p_is_jobs boolean, p_failed_blocks boolean, p_token bigint, p_relay text, p_lease_ms bigint, p_turn text, p_batch_size integer, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_is_full_scan boolean, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_search_from jsonb, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_unclaimable_rows bigint, OUT outcome text, OUT locations tid[], OUT blocks_keys boolean, OUT made_at timestamp with time zone, OUT more boolean, OUT missed bigint, OUT next_due_us bigint, OUT limit_wait_us bigint, OUT next_epoch text, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_unclaimable_rows bigint) RETURNS record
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
  -- The commit need not wait for the disk, because a claim that a crash undoes is simply made again. A SET clause on the function
  -- would be reverted before the commit. An assignment is much faster than PERFORM, which starts a query.
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_cursor record;
  v_queue record;
  v_admitted_rows int := p_max_rows;
  v_wait_us bigint;
  v_selection record; -- outbox_claim_select_ordered_v1 describes the fields.
  v_watch record;
begin
  -- Stage 1: check the cursor. This reads the last assigned seq, which must happen before the transaction has an id.
  v_cursor := "public".outbox_claim_check_cursor_v1(p_is_full_scan, p_epoch, p_from, p_due_from, p_block_from, p_search_from,
    p_watch, p_watch_from, p_watch_due_from, p_unclaimable_rows);

  -- Stage 2: check the queue. Claims of an ordered queue lock it, and so run one at a time.
  if p_is_ordered then
    v_queue := "public".outbox_claim_lock_queue_v1(p_queue);
  else
    v_queue := "public".outbox_claim_check_queue_v1(p_queue, p_is_jobs, v_cursor);
  end if;
  if v_queue.refusal is not null then outcome := v_queue.refusal; return; end if;
  -- Take a transaction id before the scan's snapshot. Every seq up to v_cursor.last_seq was then assigned to a transaction with a
  -- lower id, which the scan either sees or adds to the watch list. The trigger outbox_xid_first and the sequence's CACHE 1 ensure
  -- that, by giving a producer its id before its first seq.
  v_ignored := pg_current_xact_id();

  -- Stage 3: apply the queue's limits. Scan for a row even if none is admitted, so that an empty queue is reported as empty.
  if v_queue.is_limited then
    select * into v_admitted_rows, v_wait_us from "public".outbox_admit_v1(p_queue, p_max_rows);
    p_max_rows := greatest(v_admitted_rows, 1);
  end if;

  -- Stage 4: select the batch.
  if p_is_ordered then
    v_selection := "public".outbox_claim_select_ordered_v1(p_queue, p_is_jobs, v_cursor, p_turn, p_max_rows, p_max_bytes,
      v_admitted_rows > 0, p_batch_size, p_max_key_rows, p_failed_blocks);
  else
    v_selection := "public".outbox_claim_select_unordered_v1(p_queue, p_is_jobs, v_cursor, p_turn, p_max_rows, p_max_bytes,
      v_admitted_rows > 0, v_queue);
  end if;

  -- Stage 5: advance the cursor. A seq above last_seq may belong to a newer transaction, which the cursor does not watch.
  if v_selection.has_new_cursor then
    v_watch := "public".outbox_watch_list_v1(v_selection.scan_snapshot,
      v_cursor.seq_from, v_cursor.due_from, v_cursor.watch, v_cursor.watch_from, v_cursor.watch_due_from);
    next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
    next_epoch := v_cursor.epoch;
    next_from := least(v_selection.next_from, v_cursor.last_seq + 1); -- LEAST ignores NULL.
    next_due_from := v_selection.next_due_from;
    next_block_from := v_selection.next_block_from;
    next_search_from := v_selection.next_search_from;
    next_unclaimable_rows := v_selection.unclaimable_rows;
  end if;

  -- Stage 6: report the outcome, and stop if there is no batch.
  outcome := v_selection.outcome; more := v_selection.more;
  if outcome = 'Empty' or not p_is_jobs and outcome in ('Rows', 'Held') and more is not true then
    next_due_us := "public".outbox_next_due_us_v1(p_queue, p_is_jobs);
  end if;
  if outcome = 'Limited' then limit_wait_us := v_wait_us; end if;
  if outcome <> 'Rows' then return; end if;

  -- Stage 7: record the claim. For jobs, outbox_lease_jobs_v3 does that.
  locations := v_selection.batch; blocks_keys := v_selection.blocks_keys; made_at := clock_timestamp();
  missed := v_selection.missed;
  if v_queue.is_limited then perform "public".outbox_spend_tokens_v1(p_queue, cardinality(locations)); end if;
  if p_is_jobs then return; end if;
  -- No index covers claim_token, so a sweep finds ready rows by this range of seq values, and the others by their available_at.
  insert into "public".outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(locations),
    v_selection.first_ready_seq, v_selection.last_ready_seq);
  with claimed as (
    update "public".outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_selection.batch) and status = 'PENDING' and queue = p_queue returning ctid)
  select coalesce(array_agg(ctid), '{}') into locations from claimed;
  if cardinality(locations) <> cardinality(v_selection.batch) then
    raise exception 'rows changed during the claim: could claim only % of % rows',
      cardinality(locations), cardinality(v_selection.batch) using errcode = '40001';
  end if;
end $$;


--
-- Name: outbox_claim_walk_keys_v1(text, bigint, boolean, integer, integer, integer, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_walk_keys_v1(p_queue text, p_block_from bigint, p_failed_blocks boolean, p_limit integer, p_followers integer, p_share integer, p_horizon bigint, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_key record;
begin
  followers := '{}'; key_types := '{}'; key_ids := '{}'; key_in_flight := '{}'; key_waits := '{}';
  more := false; cleared := false;
  for v_key in
    with unblocked as materialized (
      select no, aggregate_type as key_type, aggregate_id as key_id, follow_from,
        (select seq from "public".outbox_tasks
          where "public".outbox_failed_blocks_v1(p_failed_blocks, block.aggregate_type) and queue = p_queue and failed_at is not null
            and aggregate_type = block.aggregate_type and aggregate_id = block.aggregate_id and seq >= block.follow_from
          order by seq limit 1) as dead_letter_seq,
        -- One row is enough to see that a key is in flight. Its other rows must not use up the share of the other keys.
        case when p_followers > 1 and (
          select status = 'PROCESSING' from "public".outbox_tasks
          where queue = p_queue and aggregate_type = block.aggregate_type and aggregate_id = block.aggregate_id
            and seq >= block.follow_from and settled_at is null and available_at is not null
            and (available_at = 'infinity' or last_error is not null)
          order by seq limit 1) then 1 else p_followers end as rows_to_read
      from "public".outbox_blocked_keys block
      where queue = p_queue and no >= p_block_from and released and follow_from <= p_horizon
        and (select token from "public".outbox_claims
          where queue = p_queue and key_type = block.aggregate_type and key_id = block.aggregate_id
            and claimed_at >= block.since limit 1) is null
      order by no limit p_share),
    key_rows as (
      select unblocked.*, waiting.*, coalesce(
        least(min(seq) filter (where is_retried) over (partition by no), dead_letter_seq), 9223372036854775807) as blocking_seq
      from unblocked left join lateral (
        -- Delayed rows, which have a time but no error, are not part of their key's order.
        select ctid as row_location, seq, status, isfinite(available_at) as is_retried from "public".outbox_tasks
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= follow_from
          and settled_at is null and available_at is not null and (available_at = 'infinity' or last_error is not null)
        order by seq limit rows_to_read) waiting on true
      limit 2 * p_share) -- The scan claims nothing from the keys that this limit cuts off.
    select no, key_type, key_id, follow_from, nullif(blocking_seq, 9223372036854775807) as blocking_seq,
      min(seq) filter (where seq < blocking_seq) as first_follower_seq,
      array_agg(row_location order by seq) filter (where seq < blocking_seq) as follower_rows,
      -- If the key has more rows than were read, search from its end, which avoids reading all its rows in flight.
      coalesce(bool_or(status = 'PENDING' and not is_retried), false) or count(*) = rows_to_read and (
        select seq from "public".outbox_tasks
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
        delete from "public".outbox_blocked_keys
        where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id and no = v_key.no;
      else
        update "public".outbox_blocked_keys
        set hold_after = v_key.blocking_seq, follow_from = v_key.blocking_seq, released = false, reason = coalesce(
          (select last_error from "public".outbox_tasks
            where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id
              and seq = v_key.blocking_seq and failed_at is not null limit 1),
          (select last_error from "public".outbox_tasks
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
      update "public".outbox_blocked_keys set follow_from = v_key.first_follower_seq, no = default
      where queue = p_queue and aggregate_type = v_key.key_type and aggregate_id = v_key.key_id and no = v_key.no;
    end if;
  end loop;
end $$;


--
-- Name: outbox_claim_walk_v1(text, record, record, boolean, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_claim_walk_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_failed_blocks boolean, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_unblocked_count int; -- Counts to 8 at most.
  v_max_follow_from bigint;
  v_window_end bigint;
begin
  followers := '{}'; key_types := '{}'; key_ids := '{}'; key_in_flight := '{}'; key_waits := '{}';
  more := false; cleared := false;
  if not p_has_blocks then return; end if;

  select count(*), max(follow_from) into v_unblocked_count, v_max_follow_from from (
    select follow_from from "public".outbox_blocked_keys
    where queue = p_queue and no >= p_cursor.block_from and released order by no limit 8) unblocked;
  if v_unblocked_count = 0 then return; end if;

  -- The walk is expensive even if it finds few rows. If only a few keys are far behind while other keys fill the claims,
  -- leave it to the turn of followers. If too few other rows are claimable, the window grows and the walk runs after all.
  if p_plan.may_defer_followers and v_unblocked_count < 8 and p_cursor.seq_from - v_max_follow_from > p_plan.max_window_rows
      and p_plan.window_rows < p_plan.max_window_rows and p_plan.key_followers < p_plan.max_key_followers then
    more := true;
    return;
  end if;

  -- Followers beyond the window of ready rows cannot be claimed yet, and must not take the place of those that can.
  if v_max_follow_from > p_cursor.seq_from then
    select seq into v_window_end from "public".outbox_tasks
    where queue = p_queue and seq >= p_cursor.seq_from and settled_at is null and available_at is null
    order by seq offset p_plan.window_rows - 1 limit 1;
  end if;
  select * into followers, key_types, key_ids, key_in_flight, key_waits, more, cleared
  from "public".outbox_claim_walk_keys_v1(p_queue, p_cursor.block_from, p_failed_blocks, p_plan.batch_size,
    p_plan.key_followers, p_plan.total_followers, coalesce(v_window_end, 9223372036854775807));
end $$;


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
    seq_to bigint,
    job_id uuid,
    worker text,
    lease_ms bigint,
    keep boolean,
    key_type text,
    key_id text,
    slot_key_type text,
    slot_key_id text
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: COLUMN outbox_claims.slot_key_type; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_claims.slot_key_type IS 'Internal. With slot_key_id, the key under which max_in_flight_per_key counts a job of an unordered queue.';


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
declare v_rows tid[]; v_parked_rows tid[]; v_now timestamptz := clock_timestamp();
begin
  if p_claim.job_id is not null then
    return array(select ctid from "public".outbox_tasks where id = p_claim.job_id and claim_token = p_claim.token);
  end if;
  v_rows := array(select ctid from "public".outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at is null
      and seq between p_claim.seq_from and p_claim.seq_to and claim_token = p_claim.token);
  v_rows := v_rows || array(select ctid from "public".outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at < 'infinity' and available_at <= v_now
      and claim_token = p_claim.token
    order by available_at, seq limit p_claim.task_count - cardinality(v_rows));
  v_parked_rows := array(select t.row_location from "public".outbox_blocked_keys b, lateral (
      select ctid as row_location from "public".outbox_tasks
      where queue = p_claim.queue and aggregate_type = b.aggregate_type and aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
        and available_at = 'infinity' and claim_token = p_claim.token) t
    where b.queue = p_claim.queue limit p_claim.task_count - cardinality(v_rows));
  if cardinality(v_rows) + cardinality(v_parked_rows) < p_claim.task_count then
    -- Some rows are missing, so search all rows with a later available_at. If the clock was set back, rows that were due when
    -- they were claimed now have a time in the future.
    v_parked_rows := array(select ctid from "public".outbox_tasks
      where queue = p_claim.queue and settled_at is null and available_at is not null
        and available_at > v_now and claim_token = p_claim.token);
  end if;
  return v_rows || v_parked_rows;
end $$;


--
-- Name: outbox_changed_keys; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_changed_keys (
    queue text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    seq bigint NOT NULL,
    changed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');

ALTER TABLE ONLY public.outbox_changed_keys REPLICA IDENTITY FULL;


--
-- Name: TABLE outbox_changed_keys; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_changed_keys IS 'Internal. Keys whose block must be rebuilt before they are claimed.';


--
-- Name: outbox_complete_jobs_v2(uuid[], bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_complete_jobs_v2(p_ids uuid[], p_tokens bigint[], p_results text[], OUT job_numbers bigint[], OUT queues text[], OUT job_types text[], OUT retry_counts integer[], OUT seconds double precision[], OUT freed_keys public.outbox_changed_keys[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_now timestamptz := clock_timestamp();
  v_is_serializable boolean := current_setting('transaction_isolation') = 'serializable';
  v_claims tid[];
  v_kept_rows tid[];
  v_kept_results text[];
  v_deleted_rows tid[];
begin
  -- Lock the jobs first. The later statements then see each row as it was locked, even if an update has only just committed.
  select array_agg(job_number), array_agg(queue), array_agg(left(event_type, 255)), array_agg(retry_count),
    array_agg(date_part('epoch', v_now - claimed_at)),
    array_agg((queue, key_type, key_id, seq, v_now)::"public".outbox_changed_keys) filter (where key_id is not null),
    array_agg(claim_location), array_agg(row_location) filter (where keep), array_agg(result) filter (where keep),
    array_agg(row_location) filter (where not keep)
  into job_numbers, queues, job_types, retry_counts, seconds, freed_keys, v_claims, v_kept_rows, v_kept_results, v_deleted_rows
  from (
      -- If the same ack occurs twice, only the first one completes the job.
      select distinct on (wanted_token, wanted_id) *
      from unnest(p_ids, p_tokens, p_results) with ordinality acks(wanted_id, wanted_token, result, job_number)
      order by wanted_token, wanted_id, job_number) wanted,
    lateral (
      select ctid as claim_location, queue, claimed_at, lease_until, seq_from, keep, key_type, key_id
      from "public".outbox_claims
      where token = wanted_token and job_id = wanted_id for update skip locked) c,
    lateral (
      select ctid as row_location, seq, event_type, retry_count from "public".outbox_tasks
      where ctid = coalesce(
          -- With `=` and no ORDER BY, the planner could choose to scan outbox_parked.
          (select ctid from "public".outbox_tasks
           where v_is_serializable and queue = c.queue and available_at between c.lease_until and c.lease_until
             and seq = c.seq_from and settled_at is null and available_at < 'infinity'
           order by available_at limit 1),
          -- available_at differs from the lease after a manual change, or if a heartbeat found the row locked.
          (select ctid from "public".outbox_tasks where id = wanted_id))
        and claim_token = wanted_token and status = 'PROCESSING' for no key update skip locked) t;
  if v_claims is null then return; end if;

  delete from "public".outbox_claims where ctid = any(v_claims);
  if v_kept_rows is not null then
    -- The row keeps its claim_token, by which a repeated ack is recognised.
    update "public".outbox_tasks set status = 'PUBLISHED', settled_at = v_now, updated_at = v_now, available_at = null,
      receipt = result, last_error = nullif(last_error, 'no answer yet')
    from unnest(v_kept_rows, v_kept_results) kept(row_location, result) where ctid = row_location;
  end if;
  if v_deleted_rows is not null then delete from "public".outbox_tasks where ctid = any(v_deleted_rows); end if;
end $$;


--
-- Name: outbox_configured_limits_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_configured_limits_v1(p_queue text) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  return (
    select case when override_at is null then array[max_in_flight, rate_count, rate_seconds, rate_burst]
      else array[configured_max_in_flight, configured_rate_count, configured_rate_seconds, configured_rate_burst] end
    from "public".outbox_queues q left join "public".outbox_limits l on l.queue = q.queue and limited
    where q.queue = p_queue);
end $$;


--
-- Name: outbox_confirm_schedules_v1(text[], bigint[], timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_confirm_schedules_v1(p_names text[], p_revisions bigint[], p_until timestamp with time zone) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_names text[];
begin
  perform "public".outbox_require_privilege('UPDATE');
  v_names := array(
    select name from "public".outbox_schedules s join unnest(p_names, p_revisions) expected(name, revision) using (name, revision)
    for update of s skip locked);
  update "public".outbox_schedules set revision = revision + 1, checked_until = greatest(checked_until, last_tick, p_until)
  where name = any(v_names);

  update "public".outbox_schedule_runs run
  set status = t.status, settled_at = t.settled_at, failed_at = t.failed_at, retry_count = t.retry_count
  from "public".outbox_tasks t
  where run.name = any(v_names) and run.status <> 'PUBLISHED' and t.id = run.id and t.settled_at is distinct from run.settled_at;
end $$;


--
-- Name: outbox_count_action_events_v1(bigint, bigint, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_count_action_events_v1(p_action bigint, p_runner bigint, p_processed bigint, p_changed bigint) RETURNS boolean
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set processed = processed + p_processed, events = events + p_changed where no = p_action
  returning runner is not distinct from p_runner;
$$;


--
-- Name: outbox_create_endpoints(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_create_endpoints() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_table text := format('%I.outbox_endpoints', 'public'); v_grantee oid;
begin
  if to_regclass(v_table) is not null then return; end if;
  create table "public".outbox_endpoints (
    id text primary key,
    queue text not null,
    tenant text not null,
    url text not null,
    secret text not null,
    event_types jsonb,
    created_at timestamptz not null default now(),
    disabled_at timestamptz,
    failing_since timestamptz,
    last_error text,
    paused_until timestamptz
  );
  create index outbox_endpoints_tenant on "public".outbox_endpoints (queue, tenant);
  create index outbox_endpoints_repaired on "public".outbox_endpoints (id) where failing_since is null and paused_until is not null;
  create trigger outbox_on_endpoint_change before insert or update on "public".outbox_endpoints
    for each row execute function "public".outbox_on_endpoint_change();
  perform "public".outbox_make_private(v_table::regclass);
  for v_grantee in select grantee from pg_class, aclexplode(relacl)
    where oid = format('%I.outbox_tasks', 'public')::regclass and privilege_type = 'SELECT' and grantee <> relowner
  loop
    execute format(
      'grant select (id, queue, tenant, event_types, created_at, disabled_at, failing_since, last_error, paused_until) on %s to %s',
      v_table, case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $$;


--
-- Name: outbox_cursor_epoch_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_cursor_epoch_v1() RETURNS text
    LANGUAGE plpgsql
    AS $$
declare v_recovered_to pg_catalog.pg_lsn;
begin
  begin
    v_recovered_to := pg_catalog.pg_last_wal_replay_lsn();
  -- Some hosted servers, such as Amazon Aurora, reject the functions for WAL positions.
  exception when others then null;
  end;
  return pg_catalog.format('%s %s %s', pg_catalog.date_part('epoch', pg_catalog.pg_postmaster_start_time())::numeric, v_recovered_to,
    pg_catalog.pg_relation_filenode(pg_catalog.to_regclass(pg_catalog.format('%I.outbox_tasks', 'public'))));
end $$;


--
-- Name: outbox_delivery_tenant_v1(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_delivery_tenant_v1(p_id uuid) RETURNS text
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('SELECT');
  return (select substring(headers::text from '"x-outbox-source":"([^"]+)"') from "public".outbox_tasks where id = p_id);
end $$;


--
-- Name: outbox_end_pauses_v1(text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_end_pauses_v1(p_ids text[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  update "public".outbox_endpoints set paused_until = now() where id in (
    select id from "public".outbox_endpoints where id = any(p_ids) and paused_until > now() for no key update skip locked);
exception when undefined_table or lock_not_available then null;
end $$;


--
-- Name: outbox_endpoint_pauses_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_endpoint_pauses_v1() RETURNS TABLE(id text, paused_until timestamp with time zone)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  v_endpoints regclass := quote_ident('public') || '.outbox_endpoints';
begin
  if not (has_column_privilege(v_caller, v_endpoints, 'id', 'SELECT')
      and has_column_privilege(v_caller, v_endpoints, 'failing_since', 'SELECT')) then
    raise exception 'permission denied for table outbox_endpoints' using errcode = 'insufficient_privilege';
  end if;
  -- An error would break `outbox status` for an operator whose role has no policy on this table.
  if not "public".outbox_has_all_rows(v_caller, v_endpoints, 'SELECT') then return; end if;
  return query select e.id, e.paused_until from "public".outbox_endpoints e where failing_since is not null and e.paused_until > now();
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
  v_error text;
  v_hint text;
  v_inserted_count bigint;
  -- A UUIDv7: the time in milliseconds overwrites the start of a random UUID, and two more bits turn its version 4 into 7.
  v_id uuid := encode(set_bit(set_bit(overlay(uuid_send(gen_random_uuid())
    placing substring(int8send(floor(extract(epoch from clock_timestamp()) * 1000)::bigint) from 3) from 1 for 6),
    52, 1), 53, 1), 'hex')::uuid;
begin
  -- Fast path. One expression shows that most events are valid, and the full validation below takes about 10% longer. These
  -- events have short headers without escape sequences, and a new id, which cannot conflict with an existing row.
  if num_nulls(aggregate_type, aggregate_id) = 0 and num_nulls(payload, payload_bytes) > 0
    and num_nonnulls(delay, available_at, max_retries, priority, idempotency_key, id) = 0
    -- No value is empty or contains CR or LF, and their total length is within the lowest limit for a single value.
    and concat_ws(E'\x01', aggregate_type, aggregate_id, event_type, queue, destination, content_type)
      ~ '^[^\r\n\x01]+(\x01[^\r\n\x01]+)*$'
    and octet_length(concat(aggregate_type, aggregate_id, event_type, queue, destination, content_type)) <= 128
    and coalesce(octet_length(payload::text), octet_length(payload_bytes), 0) <= 16777216
    and (headers is null or octet_length(headers::text) <= 255 and headers::text !~* '"outbox-'
      and headers::text ~ '^ *[{] *"[a-z0-9-]+" *: *"[^"\\]*"( *, *"[a-z0-9-]+" *: *"[^"\\]*")* *[}]$')
  then
    insert into "public".outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes,
      content_type, headers, destination)
    values (v_id, v_queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers, destination);
    return v_id;
  end if;

  -- The limits are those of the crate outbox-schema.
  select case
      when value is null then format('%s: must not be NULL', name)
      when octet_length(value) > max_bytes then format('%s: %s bytes, at most %s are allowed', name, octet_length(value), max_bytes)
      when value = '' then format('%s: must not be empty', name)
      else format('%s: must not contain CR or LF', name)
    end,
    case
      when value is null then 'The aggregate type and id form the ordering key, for example ''Order'' and ''101''.'
      when octet_length(value) > max_bytes then 'Brokers and indexes limit the length. Put long values in the payload.'
      when value = '' and is_required then 'The aggregate type and id form the ordering key, for example ''Order'' and ''101''.'
      when value = '' then 'Omit the argument, or pass NULL, to use the default.'
      else 'Remove the line break. The value may be used in a header or a destination name.'
    end
  into v_error, v_hint
  from (values
      ('aggregate_type', aggregate_type, 255, true), ('aggregate_id', aggregate_id, 1024, true),
      ('event_type', event_type, 255, false), ('queue', queue, 128, false), ('destination', destination, 1024, false),
      ('content_type', content_type, 255, false), ('idempotency_key', idempotency_key, 1024, false))
    argument (name, value, max_bytes, is_required)
  where value is null and is_required or octet_length(value) > max_bytes or value = '' or value ~ E'[\r\n]'
  limit 1;

  if v_error is null and headers is not null then
    if json_typeof(headers) <> 'object' then
      v_error := format('headers: is a JSON %s', json_typeof(headers));
      v_hint := 'Pass an object with string values, such as ''{"tenant": "acme"}''.';
    elsif headers::text ~ E'(^|[^\\\\])(\\\\\\\\)*\\\\u0000' then
      v_error := 'headers: must not contain NUL';
      v_hint := 'Remove the NUL character, or put the value in the payload.';
    elsif (select count(*) from json_each(headers)) > 64 then
      v_error := format('headers: %s headers, at most 64 are allowed', (select count(*) from json_each(headers)));
      v_hint := 'Put event data in the payload instead of in headers.';
    else
      select case
          when octet_length(key) > 255
            then format('headers: a name of %s bytes, at most 255 are allowed', octet_length(key))
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' then format('headers: %s is not a valid header name', to_json(key))
          when key ~* '^outbox-' then format('headers: %s is reserved for the relay', to_json(key))
          when json_typeof(value) <> 'string' then format('headers: %s is a JSON %s', to_json(key), json_typeof(value))
          when octet_length(value #>> '{}') > 4096 then format('headers: %s has %s bytes, at most 4096 are allowed',
            to_json(key), octet_length(value #>> '{}'))
          else format('headers: %s must not contain CR or LF', to_json(key))
        end,
        case
          when octet_length(key) > 255 or octet_length(value #>> '{}') > 4096
            then 'Put event data in the payload instead of in headers.'
          when key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$'
            then 'Header names may contain ASCII letters, digits and !#$%&''*+-.^_`|~, as in HTTP.'
          when key ~* '^outbox-' then 'Use a name that does not begin with outbox-.'
          when json_typeof(value) <> 'string' then 'Header values must be strings: "1", not 1.'
          else 'Remove the line break, which would terminate the header.'
        end
      into v_error, v_hint
      from json_each(headers)
      where octet_length(key) > 255 or key !~ E'^[A-Za-z0-9!#$%&''*+.^_`|~-]+$' or key ~* '^outbox-'
        or json_typeof(value) <> 'string' or octet_length(value #>> '{}') > 4096 or value #>> '{}' ~ E'[\r\n]'
      limit 1;
    end if;
  end if;

  if v_error is not null then
    null;
  elsif payload is not null and payload_bytes is not null then
    v_error := 'payload: given together with payload_bytes';
    v_hint := 'Pass only one of them, or omit both to write a tombstone.';
  elsif coalesce(octet_length(payload::text), octet_length(payload_bytes)) > 16777216 then
    v_error := format('payload: %s bytes, at most 16777216 are allowed',
      coalesce(octet_length(payload::text), octet_length(payload_bytes)));
    v_hint := 'Store the data elsewhere and send a reference to it.';
  elsif delay is not null and available_at is not null then
    v_error := 'delay: given together with available_at';
    v_hint := 'Pass either a relative delay or an absolute available_at time.';
  elsif delay < interval '0' then
    v_error := 'delay: must not be negative';
    v_hint := 'Omit delay to deliver the event immediately.';
  elsif delay > interval '3650 days' or available_at > clock_timestamp() + interval '3650 days' then
    v_error := case when delay is null then 'available_at' else 'delay' end || ': at most 3650 days are allowed';
    v_hint := 'Schedule the event for an earlier time.';
  elsif max_retries < 0 then
    v_error := format('max_retries: is %s, must not be negative', max_retries);
    v_hint := 'Use 0 for a single attempt, or NULL for the queue''s setting.';
  elsif priority not between -32768 and 32767 then
    v_error := format('priority: is %s, must be from -32768 to 32767', priority);
    v_hint := 'A priority above 0 goes first, for jobs without a key and in unordered queues.';
  elsif idempotency_key is not null and id is not null then
    v_error := 'id: given together with idempotency_key';
    v_hint := 'The id is derived from the idempotency key, so pass only one of them.';
  end if;
  if v_error is not null then
    raise exception using message = v_error, hint = v_hint, errcode = 'invalid_parameter_value';
  end if;

  if idempotency_key is not null then
    v_id := "public".outbox_id_for_key(v_queue, idempotency_key);
  elsif id is not null then
    v_id := id;
  end if;

  insert into "public".outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes,
    content_type, headers, destination, max_retries, priority, available_at)
  values (v_id, v_queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
    destination, max_retries, coalesce(priority, 0),
    -- Use the clock instead of now(), because the transaction may have begun long ago.
    case when delay > interval '0' then clock_timestamp() + delay else available_at end)
  on conflict do nothing;
  get diagnostics v_inserted_count = row_count;
  return case when v_inserted_count = 1 then v_id end;
end $_$;


--
-- Name: outbox_enqueue_job(text, text, json, interval, timestamp with time zone, integer, integer, text, json); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_enqueue_job(queue text, type text, payload json DEFAULT NULL::json, delay interval DEFAULT NULL::interval, available_at timestamp with time zone DEFAULT NULL::timestamp with time zone, priority integer DEFAULT NULL::integer, max_retries integer DEFAULT NULL::integer, idempotency_key text DEFAULT NULL::text, headers json DEFAULT NULL::json) RETURNS uuid
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  if coalesce(queue, '') = '' or coalesce(type, '') = '' then
    raise exception 'outbox_enqueue_job: queue and type must not be NULL or empty' using errcode = 'invalid_parameter_value';
  end if;
  return "public".outbox_enqueue('outbox-job', gen_random_uuid()::text, payload, type, headers, queue => queue, delay => delay,
    available_at => available_at, max_retries => max_retries, priority => priority, idempotency_key => idempotency_key);
end $$;


--
-- Name: outbox_enqueue_unique_job(text, text, text, json, interval, timestamp with time zone, integer, json); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_enqueue_unique_job(queue text, type text, unique_key text, payload json DEFAULT NULL::json, delay interval DEFAULT NULL::interval, available_at timestamp with time zone DEFAULT NULL::timestamp with time zone, max_retries integer DEFAULT NULL::integer, headers json DEFAULT NULL::json) RETURNS uuid
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_key text := type || '/' || unique_key;
begin
  if coalesce(queue, '') = '' or coalesce(type, '') = '' or coalesce(unique_key, '') = '' then
    raise exception 'outbox_enqueue_unique_job: queue, type and unique_key must not be NULL or empty'
      using errcode = 'invalid_parameter_value';
  elsif octet_length(v_key) > 1024 or v_key ~ E'[\r\n]' then
    raise exception 'outbox_enqueue_unique_job: type and unique_key must have at most 1023 bytes together, and no CR or LF'
      using errcode = 'invalid_parameter_value', hint = 'Use a shorter key or a hash of it, and put the long value in the payload.';
  end if;
  -- Duplicates are found through the index outbox_parked, which contains only rows with an available_at.
  if coalesce(delay, interval '0') = interval '0' then delay := null; available_at := coalesce(available_at, now()); end if;
  return "public".outbox_enqueue('outbox-unique', v_key, payload, type, headers, queue => queue, delay => delay,
    available_at => available_at, max_retries => max_retries);
end $$;


--
-- Name: outbox_escape_text_v1(anyelement); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_escape_text_v1(p_value anyelement) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_text text := p_value::text;
begin
  begin
    if convert_to(v_text, 'UTF8') is not null and not starts_with(v_text, '[unconvertible bytes] ') then return v_text; end if;
  exception when character_not_in_repertoire or untranslatable_character then null;
  end;
  return '[unconvertible bytes] ' || encode(convert_to(v_text, getdatabaseencoding()), 'escape');
end $$;


--
-- Name: outbox_expired_rows_v1(text, timestamp with time zone, boolean, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_expired_rows_v1(p_queue text, p_before timestamp with time zone, p_failed boolean, p_limit bigint) RETURNS tid[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  if p_failed then
    return array(
      select ctid from "public".outbox_tasks t
      where queue = p_queue and failed_at is not null and failed_at < p_before and status in ('PUBLISHED', 'FAILED')
        and (select action from "public".outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null
      limit p_limit for update skip locked);
  end if;
  return array(
    select ctid from "public".outbox_tasks t
    where queue = p_queue and settled_at < p_before and failed_at is null
      and (select action from "public".outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null
    order by settled_at limit p_limit for update skip locked);
end $$;


--
-- Name: outbox_expired_rows_v2(text, timestamp with time zone, boolean, timestamp with time zone, text, text, bigint, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_expired_rows_v2(p_queue text, p_before timestamp with time zone, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT locations tid[], OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare v_row record; v_last_settled_at timestamptz;
begin
  perform "public".outbox_require_privilege('UPDATE');
  if p_failed then
    with page as materialized (
      select ctid as row_location, id, aggregate_type, aggregate_id, seq, created_at, failed_at, status from "public".outbox_tasks
      where queue = p_queue and failed_at is not null and (aggregate_type, aggregate_id, seq) > (p_type, p_id, p_seq)
      order by aggregate_type, aggregate_id, seq limit p_limit)
    select page_size, aggregate_type, aggregate_id, seq, array(
      select row_location from page t where failed_at < p_before and status in ('PUBLISHED', 'FAILED')
        and (select action from "public".outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null)
    into rows_read, next_type, next_id, next_seq, locations
    from (select count(*) as page_size from page) counted left join (select * from page offset p_limit - 1) last_row on true;
    return;
  end if;

  locations := '{}'; rows_read := 0;
  for v_row in
    select ctid as row_location, settled_at,
      (select action from "public".outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is not null as is_selected
    from "public".outbox_tasks t
    where queue = p_queue and settled_at >= p_settled_at and settled_at < p_before and failed_at is null order by settled_at
  loop
    -- The index has no position within rows of equal settled_at, so the scan can stop there only after it found enough to delete.
    if cardinality(locations) = p_limit or rows_read >= p_limit and v_row.settled_at > v_last_settled_at then
      next_settled_at := v_row.settled_at;
      return;
    end if;
    rows_read := rows_read + 1; v_last_settled_at := v_row.settled_at;
    if not v_row.is_selected then locations := locations || v_row.row_location; end if;
  end loop;
end $$;


--
-- Name: outbox_failed_blocks_v1(boolean, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_failed_blocks_v1(p_failed_blocks boolean, p_type text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select p_failed_blocks and p_type <> 'outbox-schedule' and p_type <> 'outbox-job'
$$;


--
-- Name: outbox_find_due_rows_v1(text, text, integer, timestamp with time zone, jsonb); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_find_due_rows_v1(p_queue text, p_kind text, p_limit integer, p_due_from timestamp with time zone, INOUT search_from jsonb, OUT found_rows tid[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_max_rows constant int := 2048;
  c_max_searches constant int := 8;
  c_max_cursor_bytes constant int := 1024;
  v_from timestamptz := p_due_from; v_from_seq bigint := 0;
  v_saved_from timestamptz; v_saved_seq bigint;
  v_priority int := 0;
  v_name text;
begin
  perform from "public".outbox_tasks -- Usually nothing is due, and this check costs much less than a search.
  where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at between p_due_from and now()
  order by available_at, seq limit 1;
  if not found then return; end if;
  if pg_column_size(search_from) > c_max_cursor_bytes then
    search_from := jsonb_build_object('retry', search_from -> 'retry', '0', search_from -> '0', 'job 0', search_from -> 'job 0');
  end if;
  for v_search in 1 .. c_max_searches loop
    v_name := case p_kind when 'retry' then p_kind when 'urgent' then v_priority::text else 'job ' || v_priority end;
    v_saved_from := search_from -> v_name ->> 0; v_saved_seq := search_from -> v_name ->> 1;
    -- A position in the future comes from a clock that was ahead.
    if (v_saved_from, v_saved_seq) > (v_from, v_from_seq) and v_saved_from <= now() then
      v_from := v_saved_from; v_from_seq := v_saved_seq;
    end if;
    with page as materialized ( -- The page is read only as far as it is needed.
      select ctid as row_location, available_at, seq, priority, xmax <> 0 as may_be_locked,
        status = 'PENDING' and case p_kind when 'retry' then last_error is not null
          else priority > v_priority and (p_kind = 'urgent' or aggregate_type = 'outbox-job') end as is_wanted
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and (available_at, seq) >= (v_from, v_from_seq) and available_at <= now()
      order by available_at, seq limit c_max_rows),
    unlocked as (
      select array_agg(row_location) as new_rows, max(priority) as max_priority from (
        select * from page where is_wanted and (not may_be_locked
          or row_location = (select ctid from "public".outbox_tasks where ctid = row_location for update skip locked))
        limit p_limit) first_rows)
    select found_rows || new_rows, max_priority, next_from, coalesce(next_seq, case next_from when v_from then v_from_seq end, 0)
    into found_rows, v_priority, v_from, v_from_seq
    from unlocked, lateral (
      -- A whole backlog can have the same time, which a retry rarely shares.
      (select available_at, case p_kind when 'retry' then 9223372036854775807 else seq end from page where new_rows is null offset c_max_rows - 1)
      union all select available_at, null from page where is_wanted
      -- An open transaction may still commit a row that is already due.
      union all select case when pg_snapshot_xmin(pg_current_snapshot()) = pg_current_xact_id() then now()
        else greatest(v_from, now() - interval '1 s') end, null
      limit 1) next_position (next_from, next_seq);
    search_from := search_from || jsonb_build_object(v_name, jsonb_build_array(v_from, v_from_seq));
    exit when p_kind = 'retry' or v_priority is null;
  end loop;
end $$;


--
-- Name: outbox_find_events_v2(text, text, text[], text, text, text, text, timestamp with time zone, timestamp with time zone, bigint, bigint, text, text, timestamp with time zone, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_find_events_v2(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint) RETURNS TABLE(looked bigint, place tid, found_at timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  return query select * from "public".outbox_find_events_v3(p_queue, p_kind, p_statuses, p_type, p_key_type, p_key_id, p_error,
    p_since, p_until, p_window, p_limit, p_text, p_id_prefix, p_before_at, p_before_seq, null);
end $$;


--
-- Name: outbox_find_events_v3(text, text, text[], text, text, text, text, timestamp with time zone, timestamp with time zone, bigint, bigint, text, text, timestamp with time zone, bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_find_events_v3(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint, p_tenant text) RETURNS TABLE(looked bigint, place tid, found_at timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_custom_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET work_mem TO '32MB'
    AS $$
begin
  if p_kind = 'failed' and p_key_type is null then
    return query select 0::bigint, ctid, failed_at from "public".outbox_tasks
      where queue = p_queue and failed_at > '-infinity' and (p_type is null or coalesce(event_type, '') = p_type)
        and (p_tenant is null or "public".outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
        and (p_error is null or strpos(lower(last_error), lower(p_error)) > 0)
        and (p_since is null or failed_at >= p_since) and (p_until is null or failed_at < p_until)
        and (p_text is null or aggregate_id = p_text or strpos(lower(event_type), lower(p_text)) > 0
          or starts_with(id::text, p_id_prefix))
        and (p_before_at is null or (failed_at, seq) < (p_before_at, p_before_seq))
      order by failed_at desc, seq desc limit p_limit;
    return;
  end if;
  return query
    with jobs as materialized (
      select token, job_id from "public".outbox_claims where p_kind = 'parked' and queue = p_queue and job_id is not null),
    scanned as materialized (
      (select ctid as row_location, id, seq, created_at as event_time, status, event_type, aggregate_type, aggregate_id, last_error
        from "public".outbox_tasks
        where p_kind = 'ready' and queue = p_queue and settled_at is null and available_at is null
        order by seq desc limit p_window)
      union all
      -- Running jobs are 'parked' rows. They are found through their claims, so that a backlog cannot hide them.
      (select t.* from jobs, lateral (
        select ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from "public".outbox_tasks where id = job_id and claim_token = token and status = 'PROCESSING' offset 0) t
        limit p_window)
      union all
      (select ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from "public".outbox_tasks
        where p_kind = 'parked' and queue = p_queue and settled_at is null and available_at is not null
          and (status = 'PROCESSING' and claim_token in (select token from jobs)) is not true
          and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
          and (p_tenant is null or "public".outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      (select ctid, id, seq, failed_at, status, event_type, aggregate_type, aggregate_id, last_error
        from "public".outbox_tasks
        where p_kind = 'failed' and queue = p_queue and failed_at is not null
          and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      -- Events that were settled together have the same settled_at, and the index does not order them by seq. Read all
      -- of them, so that the next page skips none. The inner limit bounds the scan if a manual update settled many more.
      (select * from (select ctid, id, seq, settled_at, status, event_type, aggregate_type, aggregate_id, last_error
        from "public".outbox_tasks
        where p_kind = 'settled' and queue = p_queue and settled_at is not null and failed_at is null
          and (p_since is null or settled_at >= p_since) and (p_until is null or settled_at < p_until)
          and (p_before_at is null or settled_at <= p_before_at and (settled_at < p_before_at or seq < p_before_seq))
        order by settled_at desc limit greatest(p_window, 20000)) settled
        order by settled_at desc fetch first (p_window) rows with ties)),
    matching as (
      select row_location, event_time, seq from scanned
      where (p_statuses is null or status::text = any(p_statuses)) and (p_type is null or coalesce(event_type, '') = p_type)
        and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
        and (p_tenant is null or "public".outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
        and (p_error is null or strpos(lower(last_error), lower(p_error)) > 0)
        and (p_since is null or event_time >= p_since) and (p_until is null or event_time < p_until)
        and (p_text is null or aggregate_id = p_text or strpos(lower(event_type), lower(p_text)) > 0
          or starts_with(id::text, p_id_prefix))
        and (p_before_at is null or (event_time, seq) < (p_before_at, p_before_seq))
      order by event_time desc, seq desc limit p_limit)
    select scanned_count, row_location, event_time
    from (select count(*) as scanned_count from scanned) counted left join matching on true;
end $$;


--
-- Name: outbox_finish_form_v1(uuid, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_finish_form_v1(p_id uuid, p_result text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  delete from "public".outbox_forms where id = p_id and p_result is null;
  update "public".outbox_forms set result = p_result where id = p_id;
$$;


--
-- Name: outbox_first_parked_v1(text, text, text, bigint, tid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_first_parked_v1(p_queue text, p_key_type text, p_key_id text, p_from bigint, p_excluded tid[]) RETURNS TABLE(seq bigint)
    LANGUAGE sql STABLE
    AS $$
  select seq from "public".outbox_tasks
  where queue = p_queue and aggregate_type = p_key_type and aggregate_id = p_key_id and seq >= p_from
    and settled_at is null and available_at is not null and available_at = 'infinity' and ctid <> all(coalesce(p_excluded, '{}'))
  order by seq limit 1;
$$;


--
-- Name: outbox_forget_tenant_v1(text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_forget_tenant_v1(p_name text, p_token bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  delete from "public".outbox_sources where name = p_name and token = p_token;
  if not found then return false; end if;
  delete from "public".outbox_source_rows where source = p_name;
  return true;
end $$;


--
-- Name: outbox_form_result_v1(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_form_result_v1(p_id uuid) RETURNS text
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select result from "public".outbox_forms where id = p_id;
$$;


--
-- Name: outbox_free_keys_v1(public.outbox_changed_keys[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_free_keys_v1(p_keys public.outbox_changed_keys[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  perform from "public".outbox_queues where queue = any(array(select queue from unnest(p_keys))) order by queue for update;
  with freed as materialized (
    select job, (
      select case when not released and hold_after = job.seq and follow_from = job.seq
        and (select seq from "public".outbox_tasks
          where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id and seq > job.seq
            and settled_at is null and available_at is not null order by seq limit 1) is null
        and (select seq from "public".outbox_tasks
          where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id and seq > job.seq
            and failed_at is not null order by seq limit 1) is null then ctid end
      from "public".outbox_blocked_keys
      where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id
      order by no desc limit 1) as unused_block
    from unnest(p_keys) job),
  deleted as (delete from "public".outbox_blocked_keys b using freed where b.ctid = unused_block)
  select array_agg(job) into p_keys from freed where unused_block is null;
  if p_keys is not null then perform "public".outbox_rebuild_blocks_v1(p_keys); end if;
end $$;


--
-- Name: outbox_has_all_rows(name, regclass, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_has_all_rows(p_role name, p_table regclass, p_privilege text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
declare v_policy record; v_can_read boolean := false; v_can_write boolean := p_privilege = 'SELECT';
  v_command "char" := case p_privilege when 'INSERT' then 'a' when 'UPDATE' then 'w' end;
  v_is_open boolean;
begin
  perform from pg_class where oid = p_table and relrowsecurity
    and (relforcerowsecurity or not pg_has_role(p_role, relowner, 'USAGE'));
  if not found then return true; end if;
  perform from pg_roles where rolname = p_role and (rolbypassrls or rolsuper);
  if found then return true; end if;

  for v_policy in
    -- A missing condition is NULL. pg_get_expr can print a constant without opening the table.
    select polcmd, polpermissive,
      case when polqual::text not like '{CONST %' then false else pg_get_expr(polqual, 0) = 'true' end as uses_all,
      case when polwithcheck::text not like '{CONST %' then false else pg_get_expr(polwithcheck, 0) = 'true' end as accepts_all
    from pg_policy
    where polrelid = p_table
      and (polroles = '{0}' or exists (select from unnest(polroles) grantee where pg_has_role(p_role, grantee, 'USAGE')))
  loop
    if v_policy.polcmd in ('*', 'r') then
      if v_policy.polpermissive then v_can_read := v_can_read or v_policy.uses_all;
      elsif not v_policy.uses_all then return false;
      end if;
    end if;
    if v_command is not null and v_policy.polcmd in ('*', v_command) then
      v_is_open := coalesce(v_policy.accepts_all, v_policy.uses_all) and (v_command = 'a' or v_policy.uses_all);
      if v_policy.polpermissive then v_can_write := v_can_write or v_is_open;
      elsif not v_is_open then return false;
      end if;
    end if;
  end loop;
  return (v_can_read and v_can_write) is true;
end $$;


--
-- Name: outbox_has_changed_keys_v1(text, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_has_changed_keys_v1(p_queue text, p_since timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_caller name; v_table regclass;
begin
  perform from "public".outbox_changed_keys where queue = p_queue and changed_at >= p_since order by changed_at limit 1;
  if not found then return false; end if;

  -- Checking the caller only now costs most claims nothing. An error would reveal the result, so return false.
  -- That would break a claim's order, so access to only some events and claims is enough.
  v_caller := coalesce(nullif(current_setting('role'), 'none'), session_user);
  foreach v_table in array array[format('%I.outbox_tasks', 'public'), format('%I.outbox_claims', 'public')] loop
    if not has_any_column_privilege(v_caller, v_table, 'SELECT') then return false; end if;
    continue when "public".outbox_has_all_rows(v_caller, v_table, 'SELECT');
    perform from pg_policy, unnest(polroles) grantee
    where polrelid = v_table and polpermissive and polcmd in ('*', 'r') and (grantee = 0 or pg_has_role(v_caller, grantee, 'USAGE'));
    if not found then return false; end if;
  end loop;
  return true;
end $$;


--
-- Name: outbox_has_running_jobs_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_has_running_jobs_v1(p_queue text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- The advisory lock is for claims that do not lock the queue: see outbox_lease_jobs_v3. It comes first, because
  -- outbox_take_jobs_v1 can hold it while it waits for the queue.
  perform pg_advisory_xact_lock(hashtext('public'), hashtext(p_queue));
  perform from "public".outbox_queues where queue = p_queue for update;
  -- This statement's snapshot is newer than the locks, so it includes the claims that were in progress.
  return exists (select from "public".outbox_claims where queue = p_queue and job_id is not null);
end $$;


--
-- Name: outbox_has_urgent_jobs_index_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_has_urgent_jobs_index_v1() RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
begin
  return "public".outbox_is_index_valid_v1('outbox_urgent_jobs');
end $$;


--
-- Name: outbox_heartbeat_job_v1(uuid, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_heartbeat_job_v1(p_id uuid, p_token bigint) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_job record := "public".outbox_lock_job_v1(p_id, p_token); v_lease_until timestamptz;
begin
  if v_job.job_status = 'ok' then
    perform "public".outbox_require_flush_v1();
    v_lease_until := clock_timestamp() + (v_job.claim).lease_ms * interval '1 ms';
    update "public".outbox_claims set lease_until = v_lease_until where token = p_token;
    update "public".outbox_tasks set available_at = v_lease_until where ctid = v_job.row_ctid;
  end if;
  return v_job.job_status;
end $$;


--
-- Name: outbox_hold_end_v1(text, text, bigint, bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_hold_end_v1(p_what text, p_state text, p_changed bigint, p_remaining bigint, p_lease_until timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when p_what = 'move' and p_changed > 0 and p_remaining > 0 then 'infinity' when p_state = 'running' then p_lease_until end;
$$;


--
-- Name: outbox_hold_key_v1(text, bigint, text, text, bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- The queue may have stopped being ordered since the claim. Turning ordering on again blocks the keys of retried rows.
  if (select not ordered from "public".outbox_queues where queue = p_queue) then return; end if;
  update "public".outbox_blocked_keys set
    hold_after = least(hold_after, p_seq), released = released and hold_after < p_seq,
    follow_from = least(follow_from, p_seq), reason = p_reason
  -- The key's current block has its highest `no`, so the descending scan skips the dead versions of earlier blocks.
  where ctid = (
    select ctid from "public".outbox_blocked_keys
    where queue = p_queue and aggregate_type = p_type and aggregate_id = p_id and no >= p_block_from order by no desc limit 1);
  if not found then
    insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
    values (p_queue, p_type, p_id, p_seq, p_seq, p_reason, least(now(), coalesce(
      (select created_at from "public".outbox_tasks
        where queue = p_queue and seq = p_seq and settled_at is null and available_at is null limit 1),
      (select available_at from "public".outbox_tasks
        where queue = p_queue and aggregate_type = p_type and aggregate_id = p_id and seq = p_seq
          and settled_at is null and available_at is not null limit 1))));
  end if;
end $$;


--
-- Name: outbox_hold_queues_v1(bigint, bigint, bigint, text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_hold_queues_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_queues text[]) RETURNS boolean
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set held_queues = array(select unnest(held_queues) union select unnest(p_queues))
  where no = p_action and runner = p_runner and command is not null;
  select "public".outbox_set_action_state_v1(p_action, p_runner, p_runner, 'running', null, p_lease_ms);
$$;


--
-- Name: outbox_holds_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_holds_v1() RETURNS TABLE(queue text, action bigint, is_running boolean)
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select held.queue, a.no, a.state = 'running' and a.lease_until > clock_timestamp()
  from "public".outbox_actions a, unnest(a.held_queues) held(queue)
  where a.command is not null
    and "public".outbox_hold_end_v1(a.what, a.state, a.events, a.total - a.processed, a.lease_until) > clock_timestamp();
$$;


--
-- Name: outbox_id_for_key(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_id_for_key(queue text, idempotency_key text) RETURNS uuid
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  v_hash bytea := substring(sha256(
    convert_to(coalesce(queue, 'default'), 'UTF8') || E'\\x00'::bytea || convert_to(idempotency_key, 'UTF8')) for 16);
begin
  return "public".outbox_add_id_offset_v1(
    encode(set_byte(set_byte(v_hash, 6, get_byte(v_hash, 6) & 15 | 128), 8, get_byte(v_hash, 8) & 63 | 128), 'hex')::uuid);
end $$;


--
-- Name: outbox_idle_queues_v1(text[], bigint[], timestamp with time zone[], timestamp with time zone[], bigint[], bigint[], bigint[], timestamp with time zone[], interval); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_idle_queues_v1(p_queues text[], p_from bigint[], p_due_from timestamp with time zone[], p_started timestamp with time zone[], p_watch_queue bigint[], p_watch bigint[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ahead interval) RETURNS SETOF bigint
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare v_last_seq bigint;
begin
  select case when is_called then last_value else 0 end into v_last_seq from "public".outbox_tasks_seq_seq;
  return query
    with ended as materialized (
      select watching_queue, min(rescan_from) as rescan_from, min(rescan_due_from) as rescan_due_from
      from unnest(p_watch_queue, p_watch, p_watch_from, p_watch_due_from)
        watched (watching_queue, transaction_id, rescan_from, rescan_due_from)
      where pg_visible_in_snapshot(transaction_id::text::xid8, pg_current_snapshot()) group by watching_queue)
    select queue_number
    from unnest(p_queues, p_from, p_due_from, p_started) with ordinality
        idle (queue_name, seq_from, due_from, server_started, queue_number)
      left join ended on watching_queue = queue_number
      cross join lateral (
        select least(seq_from, rescan_from) as seq_start, least(due_from, rescan_due_from) as due_start offset 0) scan_start
    -- Truncating the table, a crash and setting the clock back all invalidate a scan cursor.
    where seq_from > v_last_seq + 1 or server_started <> pg_postmaster_start_time() or due_from > now()
      -- These two subqueries avoid EXISTS, for which the planner might scan the index outbox_parked.
      or (select seq from "public".outbox_tasks
        where queue = queue_name and seq >= seq_start and settled_at is null and available_at is null and status = 'PENDING'
        order by seq limit 1) is not null
      or (select seq from "public".outbox_tasks
        where queue = queue_name and settled_at is null and available_at < 'infinity' and available_at >= due_start
          and available_at <= now() + p_ahead and status = 'PENDING'
        order by available_at, seq limit 1) is not null
      or exists (select from "public".outbox_blocked_keys where queue = queue_name and released)
      or "public".outbox_has_changed_keys_v1(queue_name, due_start)
      or not exists (select from "public".outbox_queues where queue = queue_name and not paused);
end $$;


--
-- Name: outbox_is_current_age_v1(text, text, timestamp with time zone, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_current_age_v1(p_kind text, p_last_error text, p_held_since timestamp with time zone, p_lost_count integer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when p_last_error = 'snoozed by the worker' then p_kind = 'snoozed' or p_lost_count > 0
    else p_kind = 'failed' and p_held_since is null end;
$$;


--
-- Name: outbox_is_cursor_valid_v1(text, bigint, timestamp with time zone, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_cursor_valid_v1(p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_last_seq bigint) RETURNS boolean
    LANGUAGE sql
    AS $$
  select p_from between 1 and p_last_seq + 1 and p_due_from <= now() and p_epoch = "public".outbox_cursor_epoch_v1();
$$;


--
-- Name: outbox_is_index_valid_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_index_valid_v1(p_name text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return exists (select from pg_catalog.pg_index where indexrelid = to_regclass(format('%I.%I', 'public', p_name)) and indisvalid);
end $$;


--
-- Name: outbox_is_of_tenant_v1(uuid, text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_of_tenant_v1(p_id uuid, p_key_type text, p_key_id text, p_tenant text) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
  select case
    when not starts_with(p_key_type, 'endpoint:') then starts_with(p_key_id, p_tenant || '/')
    when strpos(p_key_id, '/' || p_tenant || '/') = 0 then false
    else ("public".outbox_delivery_tenant_v1(p_id) = p_tenant) is true end;
$$;


--
-- Name: outbox_is_own_seq_v1(bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_own_seq_v1(p_seq bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$
begin
  return p_seq = currval($outbox_name$"public".outbox_tasks_seq_seq$outbox_name$);
exception when object_not_in_prerequisite_state then
  return false;
end $_$;


--
-- Name: outbox_is_visible(uuid, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_is_visible(p_id uuid, p_token bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  return exists (select from "public".outbox_tasks where id = p_id)
    and exists (select from "public".outbox_claims where token = p_token);
end $$;


--
-- Name: outbox_job_horizon_v1(boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_job_horizon_v1(p_leaves_jobs boolean) RETURNS timestamp with time zone
    LANGUAGE sql STABLE
    AS $$
  select case when p_leaves_jobs then now() else now() + interval '2 s' end;
$$;


--
-- Name: outbox_last_seq_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_last_seq_v1() RETURNS bigint
    LANGUAGE sql
    AS $$
  select coalesce(pg_sequence_last_value((quote_ident('public') || '.outbox_tasks_seq_seq')::regclass), 0);
$$;


--
-- Name: outbox_lease_jobs_v2(text, bigint, text, tid[], text[], bigint[], boolean, boolean, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lease_jobs_v2(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamp with time zone)
    LANGUAGE sql
    SET work_mem TO '32MB'
    AS $$
  select * from "public".outbox_lease_jobs_v3(
    p_queue, p_token, p_relay, p_rows, p_workers, p_leases_ms, p_ordered, p_keep, p_block_from, 0);
$$;


--
-- Name: outbox_lease_jobs_v3(text, bigint, text, tid[], text[], bigint[], boolean, boolean, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lease_jobs_v3(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint, p_max_bytes bigint) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamp with time zone)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    SET work_mem TO '32MB'
    AS $$
declare
  v_has_lock boolean;
  v_has_other_ordering boolean;
begin
  if p_rows = '{}' then return; end if;
  -- The policy's ordering changes only while no job runs, but it may have changed since the caller compared the policy. A claim
  -- therefore holds the queue lock or this advisory lock. outbox_has_running_jobs_v1 waits for both. The claim must not wait in
  -- turn, because it may have locked the queue's limits, which the change needs too.
  v_has_lock := p_ordered or pg_try_advisory_xact_lock_shared(hashtext('public'), hashtext(p_queue));
  select (job_policy::json ->> 'ordering' = 'key') <> p_ordered
  into v_has_other_ordering from "public".outbox_queues where queue = p_queue;
  if v_has_other_ordering or not v_has_lock then
    raise exception 'the ordering of the queue changed during the claim' using errcode = '40001';
  end if;
  perform "public".outbox_require_flush_v1();
  p_rows := "public".outbox_merge_jobs_v1(p_queue, p_rows, p_keep, p_max_bytes);
  return query select * from "public".outbox_start_jobs_v1(
    p_queue, p_token, p_relay, p_rows, p_workers, p_leases_ms, p_ordered, p_keep);
  if not p_ordered then return; end if;

  with job_keys as materialized (
    select key_type, key_id, seq_from as seq, claimed_at, (select ctid from "public".outbox_blocked_keys
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
      order by no desc limit 1) as block_location
    from (
      select key_type, key_id, seq_from, claimed_at from "public".outbox_claims
      where token > p_token and token <= p_token + cardinality(p_rows) offset 0) new_claims
    where key_id is not null),
  -- Claims visit unblocked keys in the order of `no`, so a new number makes the keys take turns.
  moved_blocks as (
    update "public".outbox_blocked_keys b set hold_after = seq, follow_from = seq, released = false, no = default,
      -- Claims search for the key's running job from this time on, so it must not be later even if the clock was set back.
      since = case when hold_after = seq then least(since, claimed_at) else claimed_at end
    from job_keys where b.ctid = block_location)
  insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
  select p_queue, key_type, key_id, seq, seq, 'no answer yet', claimed_at from job_keys where block_location is null;
end $$;


--
-- Name: outbox_limits; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_limits (
    queue text NOT NULL,
    max_in_flight bigint,
    rate_count bigint,
    rate_seconds integer,
    bucket_full_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    rate_burst bigint,
    CONSTRAINT outbox_limits_max_in_flight_check CHECK ((max_in_flight > 0)),
    CONSTRAINT outbox_limits_rate_burst_check CHECK (((rate_burst >= 1) AND (rate_burst <= 1000000))),
    CONSTRAINT outbox_limits_rate_count_check CHECK ((rate_count > 0)),
    CONSTRAINT outbox_limits_rate_seconds_check CHECK ((rate_seconds > 0))
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: TABLE outbox_limits; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_limits IS 'The max_in_flight and rate_limit settings of queues that have either.';


--
-- Name: COLUMN outbox_limits.rate_burst; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_limits.rate_burst IS 'The size of the token bucket. NULL stands for one second''s worth of tokens.';


--
-- Name: outbox_limits_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_limits_v1() RETURNS SETOF public.outbox_limits
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select l.* from "public".outbox_limits l join "public".outbox_queues q using (queue) where q.limited;
$$;


--
-- Name: outbox_lock_events_v1(uuid[], text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lock_events_v1(p_ids uuid[], p_to text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_queues text[];
begin
  -- Get a transaction id before setting any available_at from the clock. A relay's scan cursor tracks only transactions that have
  -- an id, and could otherwise move past that time before this transaction commits.
  perform pg_current_xact_id();
  v_queues := array(select distinct queue from "public".outbox_tasks where id = any(p_ids) union select p_to where p_to <> '');
  -- A queue that no relay serves may have no row to lock yet.
  insert into "public".outbox_queues (queue) select * from unnest(v_queues) on conflict do nothing;
  perform from "public".outbox_queues where queue = any(v_queues) order by queue for update;
  if exists (select from "public".outbox_tasks where id = any(p_ids) and queue <> all(v_queues)) then
    raise exception 'events were moved to another queue meanwhile' using errcode = '40001';
  end if;
  -- All claims of these queues now wait for this transaction, so it must not wait long for a row that another transaction has
  -- locked.
  perform set_config('lock_timeout', '200ms', true);
end $$;


--
-- Name: outbox_lock_job_v1(uuid, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lock_job_v1(p_id uuid, p_token bigint, OUT job_status text, OUT claim public.outbox_claims, OUT row_ctid tid) RETURNS record
    LANGUAGE plpgsql
    AS $$
begin
  select * into claim from "public".outbox_claims where token = p_token and job_id = p_id for update skip locked;
  if not found then
    perform from "public".outbox_claims where token = p_token and job_id = p_id;
    job_status := case when found then 'busy' else 'lost' end;
    return;
  end if;
  select ctid into row_ctid from "public".outbox_tasks
  where id = p_id and claim_token = p_token and status = 'PROCESSING' for no key update skip locked;
  if not found then
    perform from "public".outbox_tasks where id = p_id and claim_token = p_token and status = 'PROCESSING';
  end if;
  job_status := case when found then 'ok' else 'cancelled' end;
end $$;


--
-- Name: outbox_lock_running_events_v1(uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_lock_running_events_v1(p_ids uuid[]) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
declare v_running_ids uuid[]; v_locked_ids uuid[];
begin
  for v_attempt in 1 .. 10 loop
    v_running_ids := array(
      select t.id from "public".outbox_tasks t
      where t.id = any(p_ids) and (select job_id from "public".outbox_claims where token = t.claim_token) = t.id);
    v_locked_ids := array(
      select id from "public".outbox_tasks where id = any(v_running_ids) and status = 'PROCESSING' for update skip locked);
    exit when cardinality(v_locked_ids) = cardinality(v_running_ids);
    perform pg_sleep(0.02);
  end loop;
  return v_locked_ids;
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
  return found or "public".outbox_has_changed_keys_v1(p_queue, '-infinity');
end $$;


--
-- Name: outbox_make_private(regclass); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_make_private(p_relation regclass) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  v_owner regrole := (select relowner from pg_class where oid = format('%I.outbox_tasks', 'public')::regclass);
  v_grantee oid;
begin
  execute format('alter table %s owner to %s', p_relation, v_owner);
  for v_grantee in select distinct grantee from pg_class, aclexplode(relacl) where oid = p_relation and grantee <> v_owner loop
    execute format('revoke all on %s from %s', p_relation, case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $$;


--
-- Name: outbox_merge_jobs_v1(text, tid[], boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean) RETURNS tid[]
    LANGUAGE plpgsql
    AS $$
declare
  -- The claim may hold the queue lock, so the work is bounded. Duplicates that remain are merged by their own first job.
  v_rows_left int := 4000;
  v_selected_count int := cardinality(p_rows);
  v_job record;
  v_duplicates tid[];
begin
  for v_job in
    select distinct on (aggregate_id, event_type) id, aggregate_id, event_type from "public".outbox_tasks
    where ctid = any(p_rows) and aggregate_type = 'outbox-unique' and last_error is null
    order by aggregate_id, event_type, seq
  loop
    v_duplicates := array(
      select ctid from "public".outbox_tasks
      where queue = p_queue and aggregate_type = 'outbox-unique' and aggregate_id = v_job.aggregate_id
        and settled_at is null and available_at is not null
        and status = 'PENDING' and last_error is null and event_type = v_job.event_type and id <> v_job.id
      order by seq limit v_rows_left for update skip locked);
    continue when v_duplicates = '{}';
    if p_keep then
      perform "public".outbox_transition_v1(v_duplicates, 'PUBLISHED', null, 'merged into ' || v_job.id, false, clock_timestamp());
    else
      delete from "public".outbox_tasks where ctid = any(v_duplicates);
    end if;
    v_rows_left := v_rows_left - cardinality(v_duplicates);
    -- A claim of an unordered queue can select several duplicates.
    p_rows := array(select row_location from unnest(p_rows) row_location where row_location <> all(v_duplicates));
  end loop;
  if cardinality(p_rows) < v_selected_count then
    -- Return the rate limit's tokens for the duplicates.
    perform "public".outbox_spend_tokens_v1(p_queue, cardinality(p_rows) - v_selected_count);
  end if;
  return p_rows;
end $$;


--
-- Name: outbox_merge_jobs_v1(text, tid[], boolean, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean, p_max_bytes bigint) RETURNS tid[]
    LANGUAGE plpgsql
    AS $$
declare
  -- The claim may hold the queue lock, so the work is bounded. Duplicates that remain are merged by their own first job.
  v_rows_left int := 4000;
  c_min_rows_per_job constant int := 10;
  v_selected_count int := cardinality(p_rows);
  v_now timestamptz := clock_timestamp();
  v_bytes_left bigint;
  v_job record;
  v_waiting tid[];
  v_merge record;
  v_updated record;
begin
  for v_job in
    select distinct on (aggregate_id, event_type) ctid as row_location, id, seq, aggregate_id, event_type,
      "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      -- Unlike created_at, updated_at leaves out the time before a move or a replay, which was no delay.
      case when isfinite(available_at) then greatest(available_at - updated_at, '0') else '0' end + interval '1 s' as max_delay
    from "public".outbox_tasks
    where ctid = any(p_rows) and aggregate_type = 'outbox-unique' and last_error is null
    order by aggregate_id, event_type, seq
  loop
    v_waiting := array(
      select ctid from "public".outbox_tasks
      where queue = p_queue and aggregate_type = 'outbox-unique' and aggregate_id = v_job.aggregate_id
        and settled_at is null and available_at is not null
        and status = 'PENDING' and event_type = v_job.event_type and id <> v_job.id
      order by seq limit greatest(v_rows_left, c_min_rows_per_job) for update skip locked);
    continue when v_waiting = '{}';
    v_rows_left := v_rows_left - cardinality(v_waiting);
    if v_bytes_left is null then
      select greatest(p_max_bytes - sum("public".outbox_payload_size_v1(payload, payload_bytes)), 0) into v_bytes_left
      from "public".outbox_tasks where ctid = any(p_rows);
    end if;

    with waiting as materialized (
      select ctid as row_location, id, seq, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
        -- A claim of an unordered queue can select several rows of a key.
        ctid = any(p_rows) as is_selected,
        last_error is null and (available_at <= v_now or available_at = 'infinity'
          or case when isfinite(available_at) then available_at - created_at <= v_job.max_delay end) as is_duplicate
      from "public".outbox_tasks where ctid = any(v_waiting)),
    room as (
      select v_bytes_left + v_job.payload_size + coalesce(sum(payload_size), 0) as bytes,
        count(*) + 1 = cardinality(p_rows) as is_only_job
      from waiting where is_duplicate and is_selected),
    newest as (
      select row_location, id, seq, payload_size from waiting, room where is_duplicate and (payload_size <= bytes or is_only_job)
      union all select v_job.row_location, v_job.id, v_job.seq, v_job.payload_size
      order by seq desc limit 1)
    select newest.*, room.bytes - newest.payload_size as bytes_left,
      array(select row_location from waiting where is_duplicate and seq <= newest.seq) as duplicates,
      array(select id from waiting where is_duplicate and seq <= newest.seq) as duplicate_ids,
      array(select row_location from waiting where not is_duplicate and not is_selected and seq < newest.seq) as earlier_rows
    into v_merge from newest, room;
    v_bytes_left := v_merge.bytes_left;

    with updated as (
      update "public".outbox_tasks t
      set payload = newest.payload, payload_bytes = newest.payload_bytes, content_type = newest.content_type, headers = newest.headers
      from (select * from "public".outbox_tasks where ctid = v_merge.row_location offset 0) newest
      where t.ctid = any(v_merge.earlier_rows || v_job.row_location)
        and (t.payload::text, t.payload_bytes, t.content_type, t.headers::text)
          is distinct from (newest.payload::text, newest.payload_bytes, newest.content_type, newest.headers::text)
      returning t.ctid as row_location, t.id)
    select coalesce((select row_location from updated where id = v_job.id), v_job.row_location) as job_location,
      array(select id from updated where id <> v_job.id) as earlier_ids
    into v_updated;
    p_rows := array_replace(p_rows, v_job.row_location, v_updated.job_location);

    -- A source must keep a request for as long as another row stands in for it.
    perform "public".outbox_source_record_copies_v1(array_agg(id), array_agg(original_id), array_agg(false))
    from (select v_job.id, unnest(v_merge.duplicate_ids) union all select unnest(v_updated.earlier_ids), v_merge.id) copy(id, original_id);

    if p_keep then
      perform "public".outbox_transition_v1(v_merge.duplicates, 'PUBLISHED', null, 'merged into ' || v_job.id, false, clock_timestamp());
    else
      delete from "public".outbox_tasks where ctid = any(v_merge.duplicates);
    end if;
    p_rows := array(select row_location from unnest(p_rows) row_location where row_location <> all(v_merge.duplicates));
  end loop;
  if cardinality(p_rows) < v_selected_count then
    -- Return the rate limit's tokens for the duplicates.
    perform "public".outbox_spend_tokens_v1(p_queue, cardinality(p_rows) - v_selected_count);
  end if;
  return p_rows;
end $$;


--
-- Name: outbox_next_due_us_v1(text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_next_due_us_v1(p_queue text, p_is_jobs boolean) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare v_horizon timestamptz := case when p_is_jobs then "public".outbox_job_horizon_v1(false) else 'infinity' end;
begin
  return (
    select "public".outbox_us_until_v1(available_at)
    from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at > now() and available_at < v_horizon
    order by available_at, seq limit 1);
end $$;


--
-- Name: outbox_note_action_v1(bigint, uuid[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_note_action_v1(p_action bigint, p_ids uuid[], p_queues text[]) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_action_events (action, id, queue, max_seq, max_created_at)
  select p_action, id, queue, coalesce(seq, 0), created_at
  from unnest(p_ids, p_queues) changed_event(id, queue)
    left join lateral (select seq, created_at from "public".outbox_tasks t where t.id = changed_event.id limit 1) event on true
  on conflict do nothing;
  update "public".outbox_actions set events = events + cardinality(p_ids) where no = p_action;
  -- A move's hold changes with its first and its last batch.
  select "public".outbox_update_holds_v1(held_queues) from "public".outbox_actions where no = p_action and what = 'move';
$$;


--
-- Name: outbox_note_replayed_events_v1(bigint, uuid[], timestamp with time zone[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_note_replayed_events_v1(p_action bigint, p_ids uuid[], p_delivered_at timestamp with time zone[], p_receipts text[]) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_action_events (action, id, queue, delivered_at, receipt)
  select p_action, id, '', delivery_time, receipt
  from unnest(p_ids, p_delivered_at, p_receipts) delivery(id, delivery_time, receipt)
  on conflict (action, id) do update set delivered_at = excluded.delivered_at, receipt = excluded.receipt;
$$;


--
-- Name: outbox_note_snooze_v1(bigint, boolean, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_note_snooze_v1(p_seq bigint, p_is_repeat boolean, p_reason text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_snoozes as earlier (seq, reason) values (p_seq, p_reason)
  on conflict (seq) do update set reason = p_reason, last_at = now(),
    count = case when p_is_repeat then earlier.count + 1 else 1 end,
    first_at = case when p_is_repeat then earlier.first_at else now() end;
$$;


--
-- Name: outbox_note_tries_v1(bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_note_tries_v1(p_seqs bigint[], p_errors text[]) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_tries (seq, error) select * from unnest(p_seqs, p_errors);
$$;


--
-- Name: outbox_note_worker_v1(bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_note_worker_v1(p_seq bigint, p_worker text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  -- `is true` keeps the planner from using the index on `at`.
  update "public".outbox_tries set worker = p_worker where seq = p_seq and (at = now()) is true and worker is null;
$$;


--
-- Name: outbox_on_delete(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_on_delete() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
begin
  if tg_table_schema <> 'public' or tg_table_name <> 'outbox_tasks' then
    perform "public".outbox_require_own_table(tg_relid);
  end if;
  delete from "public".outbox_tries where seq = old.seq;
  delete from "public".outbox_snoozes where seq = old.seq;
  if old.aggregate_type = 'outbox-schedule' and old.status <> 'PENDING' then
    -- An event in flight is deleted when it succeeds. A locked run is being updated or deleted already.
    update "public".outbox_schedule_runs
    set status = replace(old.status::text, 'PROCESSING', 'PUBLISHED'), settled_at = coalesce(old.settled_at, now()),
      failed_at = old.failed_at, retry_count = old.retry_count
    where ctid = any(array(
      select ctid from "public".outbox_schedule_runs where name = old.aggregate_id and status <> 'PUBLISHED' and id = old.id
      for update skip locked));
  end if;
  return null;
end $$;


--
-- Name: outbox_on_endpoint_change(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_on_endpoint_change() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
declare v_problem text := case
  when (new.id collate "C" ~ '^[A-Za-z0-9_-]{1,64}$') is not true then 'id: must be 1 to 64 letters, digits, underscores or hyphens'
  when coalesce(octet_length(new.queue), 0) not between 1 and 128 then 'queue: must be the name of a queue'
  when coalesce(octet_length(new.tenant), 0) not between 1 and 1024 then 'tenant: must be 1 to 1024 bytes long'
  when coalesce(new.url, '') = '' then 'url: is missing'
  when coalesce(new.secret, '') = '' then 'secret: is missing; use whsec_ followed by 24 to 64 random bytes in base64'
  when new.created_at is null then 'created_at: is NULL; omit the column'
  when jsonb_typeof(new.event_types) <> 'array' or new.event_types @? 'strict $[*] ? (@.type() != "string")'
    then 'event_types: must be a JSON array of strings, or NULL for all types' end;
begin
  if v_problem is not null then
    raise exception 'outbox_endpoints.%', v_problem using errcode = 'invalid_parameter_value';
  end if;
  -- An endpoint that is corrected or enabled again gets a fresh start.
  if tg_op = 'UPDATE' and (new.url, new.secret, new.disabled_at) is distinct from (old.url, old.secret, old.disabled_at) then
    new.failing_since := null;
  end if;
  return new;
end $_$;


--
-- Name: outbox_on_insert(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_on_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
begin
  if tg_relid <> $outbox_name$"public".outbox_tasks$outbox_name$::regclass then
    perform "public".outbox_require_own_table(tg_relid);
  end if;

  if new.available_at is not null or new.queue = '' or new.id = '00000000-0000-0000-0000-000000000000'
    or octet_length(new.queue || new.aggregate_type || new.aggregate_id) > 2600
    or not pg_try_advisory_xact_lock_shared(hashtextextended(new.queue, tg_relid::bigint))
  then
    -- Some libraries write an empty string for a field that was not set.
    if new.queue = '' then new.queue := 'default'; end if;
    if new.id = '00000000-0000-0000-0000-000000000000' then
      raise exception 'id: is the nil UUID' using errcode = 'invalid_parameter_value',
        hint = 'Every event needs a unique id. Generate one in the application, or omit the column.';
    end if;

    -- The queue, aggregate type and aggregate id of a retried or FAILED event are stored in indexes, whose entries have a size
    -- limit. Reject values that are too long now, when the application sees the error, and not when a relay settles the event. Long
    -- text fits if it compresses well, so test it with an insert into one of those indexes. The function runs as the owner because
    -- roles that insert events have no privileges on outbox_blocked_keys.
    if octet_length(new.queue || new.aggregate_type || new.aggregate_id) > 2600 then
      begin
        insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from)
        values (new.queue, new.aggregate_type, new.aggregate_id, 0, 0);
        -- Roll back the test insert.
        raise exception 'it fits' using errcode = 'OB000';
      exception
        when sqlstate 'OB000' then null;
        when program_limit_exceeded then
          raise exception 'aggregate_id: % bytes, which together with aggregate_type and queue exceeds the index size limit',
            octet_length(new.aggregate_id) using errcode = 'invalid_parameter_value',
            hint = 'Use a shorter id or a hash of it, and put the long value in the payload.';
      end;
    end if;

    -- Times from the year 9000 on mark the rows that wait for their key or their endpoint, and a relay would send such a row
    -- with those. A restore or a subscription must keep them.
    if new.available_at >= '9000-01-01 00:00+00' then
      if "public".outbox_is_own_seq_v1(new.seq) then new.available_at := '8999-12-31 00:00+00'; end if;
    -- Make the row ready if its time has already passed. The application may have used now(), which is the start of its
    -- transaction. In a long transaction, the relays' scans for due rows may already have moved past that time.
    -- A unique job becomes due instead, because outbox_merge_jobs_v1 cannot find ready rows by their key.
    elsif new.available_at <= clock_timestamp() then
      new.available_at := case when new.aggregate_type = 'outbox-unique' then clock_timestamp() end;
    end if;

    -- A sleeping relay holds its queue's advisory lock in exclusive mode. A transaction that inserts an event tries to take the
    -- same lock in shared mode, and keeps it until the transaction ends. It sends a notification only if that fails, which means
    -- that a relay is sleeping. Producers on a busy queue therefore never run NOTIFY, which takes a server-wide lock at commit.
    --
    -- No event is missed. While a transaction that did not notify is open, no relay can get the lock, so the relay keeps polling.
    -- Once it has the lock, it claims one more time before it sleeps. This step can run before the row is inserted, because the
    -- lock and the notification both belong to the transaction.
    if not pg_try_advisory_xact_lock_shared(hashtextextended(new.queue, tg_relid::bigint)) then
      -- Send the lock's key, because a queue's name may exceed the size limit of a notification.
      perform pg_notify('outbox_wake_up', hashtextextended(new.queue, tg_relid::bigint)::text);
    end if;
  end if;

  -- The rest is the first step in order/README.md.
  if new.aggregate_type = 'outbox-job' or current_setting('outbox.keeps_seq', true) = 'on' then
    return new;
  end if;

  -- CASE fixes the order: remember the count, try the slot, and then check that the seq is still the newest. It was drawn before
  -- the slot was locked, so a whole transaction with this key may have passed in between.
  if (case
    when set_config('outbox.overtakes_seen',
      coalesce(nullif(current_setting('outbox.overtakes_seen', true), ''), "public".outbox_overtakes_v1()), true) is null then false
    when not "public".outbox_try_lock_slot_v1(new.queue, new.aggregate_type, new.aggregate_id) then false
    else new.seq = pg_sequence_last_value($outbox_name$"public".outbox_tasks_seq_seq$outbox_name$) end)
  then
    return new;
  end if;

  if not "public".outbox_is_own_seq_v1(new.seq) then
    perform set_config('outbox.keeps_seq', 'on', true);
  elsif "public".outbox_try_lock_slot_v1(new.queue, new.aggregate_type, new.aggregate_id) then
    new.seq := nextval($outbox_name$"public".outbox_tasks_seq_seq$outbox_name$);
  else
    perform set_config('outbox.overtakes_seen', 'unknown', true);
  end if;
  return new;
end $_$;


--
-- Name: outbox_on_last_tick(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_on_last_tick() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- Skip an update that advances a paused schedule, or one that a process is running, or that sets a time which a process has
  -- already checked.
  if new.last_tick > old.last_tick and new.last_tick <= clock_timestamp() and (
      old.paused_at is not null or old.checked_until >= least(new.last_tick, clock_timestamp() - interval '30 seconds')) then
    return null;
  end if;
  new.revision := old.revision + 1;
  new.checked_until := null;
  return new;
end $$;


--
-- Name: outbox_on_update(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_on_update() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  if tg_table_schema <> 'public' or tg_table_name <> 'outbox_tasks' then
    perform "public".outbox_require_own_table(tg_relid);
  end if;

  if new.status <> old.status or new.settled_at is null or new.status in ('PENDING', 'PROCESSING') then
    perform "public".outbox_transition_v1(array[ctid], new.status, null, new.receipt,
      -- outbox_reschedule_job gives a waiting row a settled_at, and that row keeps its counts.
      p_reset_counts => new.settled_at is not null and (old.status <> 'PENDING' or old.settled_at is not null),
      p_settled_at => case when old.settled_at is not null then now() end,
      p_keep_backoff => new.available_at is distinct from old.available_at)
    from "public".outbox_tasks where id = new.id;
  end if;

  insert into "public".outbox_changed_keys (queue, aggregate_type, aggregate_id, seq)
  select queue, aggregate_type, aggregate_id, seq from (
    select old.queue, old.aggregate_type, old.aggregate_id, old.seq, false as is_parked
    where "public".outbox_affects_block_v1(old.failed_at, old.settled_at, old.available_at, old.last_error)
    union all
    select queue, aggregate_type, aggregate_id, seq, available_at = 'infinity' from "public".outbox_tasks
    where id = new.id and "public".outbox_affects_block_v1(failed_at, settled_at, available_at, last_error) is true) changed_key
  -- Ordering may have been turned off since the row was parked. Claims find it only through a block.
  where is_parked or (select ordered from "public".outbox_queues q where q.queue = changed_key.queue) is not false;

  if found or new.status in ('PENDING', 'PROCESSING') then
    perform pg_notify('outbox_wake_up', hashtextextended(old.queue, tg_relid::bigint)::text),
      pg_notify('outbox_wake_up', hashtextextended(new.queue, tg_relid::bigint)::text);
  end if;
  return null;
end $$;


--
-- Name: outbox_open_action_v1(text, text, text, text, bigint, bigint, bigint, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_open_action_v1(p_who text, p_what text, p_filter text, p_command text, p_total bigint, p_skipped bigint, p_interval_us bigint, p_runner bigint, p_lease_ms bigint) RETURNS bigint
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_actions (who, what, filter, command, total, selected, processed, interval_us, state, runner, lease_until)
  values (p_who, p_what, p_filter, p_command, p_total, p_skipped, p_skipped, p_interval_us, 'running', p_runner,
    clock_timestamp() + p_lease_ms * interval '1 ms')
  returning no;
$$;


--
-- Name: outbox_override_limits_v1(text, bigint[], bigint, bigint, integer, text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_override_limits_v1(p_queue text, p_expected bigint[], p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_who text, p_what text, p_filter text) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_configured bigint[];
begin
  perform "public".outbox_require_privilege('UPDATE');
  -- A starting process takes the same lock. The next statements see any limits that it has stored.
  perform from "public".outbox_queues where queue = p_queue for no key update;
  v_configured := "public".outbox_configured_limits_v1(p_queue);
  if p_expected is distinct from (
      select array[max_in_flight, rate_count, rate_seconds, rate_burst] || v_configured
      from "public".outbox_queues q left join "public".outbox_limits l on l.queue = q.queue and limited
      where q.queue = p_queue) then
    return null;
  end if;
  if num_nonnulls(p_max_in_flight, p_rate_count) = 0 then
    update "public".outbox_queues set override_max_in_flight = null, override_rate_count = null, override_rate_seconds = null,
      override_by = null, override_at = null, configured_max_in_flight = null, configured_rate_count = null,
      configured_rate_seconds = null, configured_rate_burst = null
    where queue = p_queue;
    perform "public".outbox_set_limits_v2(p_queue, v_configured[1], v_configured[2], v_configured[3]::int, v_configured[4]);
  else
    update "public".outbox_queues set limited = true, override_max_in_flight = coalesce(p_max_in_flight, override_max_in_flight),
      override_rate_count = coalesce(p_rate_count, override_rate_count),
      override_rate_seconds = coalesce(p_rate_seconds, override_rate_seconds), override_by = p_who, override_at = now(),
      configured_max_in_flight = v_configured[1], configured_rate_count = v_configured[2],
      configured_rate_seconds = v_configured[3], configured_rate_burst = v_configured[4]
    where queue = p_queue;
    perform "public".outbox_apply_override_v1(p_queue);
  end if;
  return "public".outbox_begin_action_v1(p_who, p_what, p_filter);
end $$;


--
-- Name: outbox_overtakes_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_overtakes_v1() RETURNS text
    LANGUAGE sql
    AS $_$
  select concat(pg_sequence_last_value($outbox_name$"public".outbox_overtakes$outbox_name$), ' ', 'public');
$_$;


--
-- Name: outbox_payload_size_v1(json, bytea); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_payload_size_v1(payload json, payload_bytes bytea) RETURNS bigint
    LANGUAGE sql STABLE
    AS $$select coalesce(case when pg_column_compression(payload) is null then pg_column_size(payload) else octet_length(payload::text) end, 0)::bigint + coalesce(octet_length(payload_bytes), 0)$$;


--
-- Name: outbox_policy_names(name, regclass); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_policy_names(p_role name, p_table regclass) RETURNS text
    LANGUAGE sql STABLE
    AS $$
  select coalesce(string_agg(quote_ident(polname), ', ' order by polname), 'none') from pg_policy
  where polrelid = p_table
    and (polroles = '{0}' or exists (select from unnest(polroles) grantee where pg_has_role(p_role, grantee, 'USAGE')));
$$;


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
declare v_rows tid[]; v_dead_letter_count bigint; v_deleted_count bigint := 0;
begin
  perform set_config('synchronous_commit', 'off', true);
  v_rows := "public".outbox_expired_rows_v1(p_queue, now() - p_keep_ms * interval '1 ms', false, p_limit);
  delete from "public".outbox_tasks where ctid = any(v_rows) and status in ('PUBLISHED', 'FAILED');
  get diagnostics v_deleted_count = row_count;
  if v_deleted_count < cardinality(v_rows) then
    -- The remaining rows are undelivered, but have a settled_at because they were written without the trigger. This update fires
    -- the trigger, which requeues them.
    update "public".outbox_tasks set status = status where ctid = any(v_rows);
  end if;

  if v_deleted_count < p_limit and p_failed_keep_ms is not null and exists (
      select from "public".outbox_tasks
      where queue = p_queue and failed_at is not null and failed_at < now() - p_failed_keep_ms * interval '1 ms'
        and status in ('PUBLISHED', 'FAILED')) then
    -- Deleting a dead letter that blocks its key unblocks the key, which requires the lock on the queue's row.
    perform from "public".outbox_queues where queue = p_queue for update;
    v_rows := "public".outbox_expired_rows_v1(p_queue, now() - p_failed_keep_ms * interval '1 ms', true, p_limit - v_deleted_count);
    with deleted_rows as (
      delete from "public".outbox_tasks where ctid = any(v_rows)
      returning aggregate_type as key_type, aggregate_id as key_id, seq),
    unblocked as (
      update "public".outbox_blocked_keys b set released = true from deleted_rows
      where b.queue = p_queue and b.aggregate_type = deleted_rows.key_type and b.aggregate_id = deleted_rows.key_id
        and b.hold_after = deleted_rows.seq)
    select count(*) into v_dead_letter_count from deleted_rows;
    v_deleted_count := v_deleted_count + v_dead_letter_count;
  end if;
  return v_deleted_count;
end $$;


--
-- Name: outbox_purge_v2(text, bigint, boolean, timestamp with time zone, text, text, bigint, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_purge_v2(p_queue text, p_keep_ms bigint, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT deleted bigint, OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint) RETURNS record
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_before timestamptz := now() - p_keep_ms * interval '1 ms'; v_rows tid[];
begin
  select * into v_rows, rows_read, next_settled_at, next_type, next_id, next_seq
  from "public".outbox_expired_rows_v2(p_queue, v_before, p_failed, p_settled_at, p_type, p_id, p_seq, p_limit);
  deleted := 0;
  if v_rows = '{}' then return; end if;
  perform set_config('synchronous_commit', 'off', true);
  -- Deleting a dead letter may unblock its key.
  if p_failed then perform from "public".outbox_queues where queue = p_queue for update; end if;
  -- Check the rows again while locking them. IS TRUE hides the condition from the planner, which might otherwise prefer an index
  -- scan to fetching the rows by ctid.
  v_rows := array(select ctid from "public".outbox_tasks
    where ctid = any(v_rows)
      and (queue = p_queue and case when p_failed then failed_at when failed_at is null then settled_at end < v_before) is true
    for update skip locked);

  with deleted_rows as (
    delete from "public".outbox_tasks where ctid = any(v_rows) and status in ('PUBLISHED', 'FAILED')
    returning aggregate_type, aggregate_id, seq),
  unblocked as (
    update "public".outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from "public".outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = deleted_rows.aggregate_type
          and b.aggregate_id = deleted_rows.aggregate_id and b.hold_after = deleted_rows.seq limit 1)
      from deleted_rows where p_failed)))
  select count(*) into deleted from deleted_rows;
  if deleted < cardinality(v_rows) then
    -- The remaining rows are undelivered, but have a settled_at because they were written without the trigger. This update fires
    -- the trigger, which requeues them.
    update "public".outbox_tasks set status = status where ctid = any(v_rows);
  end if;
  if deleted = 0 and next_settled_at = p_settled_at then
    -- Other transactions have locked a whole batch of rows with this time. Leave them to the next scan.
    select min(settled_at) into next_settled_at from "public".outbox_tasks
    where queue = p_queue and settled_at > p_settled_at and failed_at is null;
  end if;
end $$;


--
-- Name: outbox_read_claim_v1(bigint, tid[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_read_claim_v1(p_token bigint, p_rows tid[], p_block_from bigint) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  if p_rows is null then
    select "public".outbox_claimed_rows_v1(c) into p_rows from "public".outbox_claims c where token = p_token;
  end if;
  return query
    select seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority,
      p_block_from is not null and (
        select true from "public".outbox_blocked_keys b
        where b.queue = t.queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          and b.no >= p_block_from and b.hold_after = t.seq limit 1) is not null
    from "public".outbox_tasks t where ctid = any(p_rows) and claim_token = p_token and status = 'PROCESSING';
end $$;


--
-- Name: outbox_read_jobs_v1(bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_read_jobs_v1(p_tokens bigint[]) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, job_token bigint)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_flush_v1();
  -- A commit waits for the flush only if its transaction has written WAL. Locking a row does that, and changes no data. The
  -- rollback releases the lock at once, because a client that stops reading the result would keep the claim from being swept.
  begin
    perform from "public".outbox_claims where token = p_tokens[1] for key share skip locked;
    if not found then return; end if;
    raise sqlstate 'OB002';
  exception when sqlstate 'OB002' then null;
  end;
  return query
    select t.*, c.key_id is not null, c.token
    from "public".outbox_claims c, lateral (
      select seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
        destination, created_at, retry_count, max_retries, lost_count, priority
      from "public".outbox_tasks where id = c.job_id and claim_token = c.token and status = 'PROCESSING' offset 0) t
    where c.token = any(p_tokens);
end $$;


--
-- Name: outbox_read_line_v1(text, timestamp with time zone, bigint, bigint, integer, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_read_line_v1(p_queue text, p_line timestamp with time zone, p_first_seq bigint, p_last_seq bigint, p_limit integer, p_is_newest_first boolean) RETURNS TABLE(seq bigint, event_type text, retry_count integer)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
begin
  if p_is_newest_first then
    return query select seq, event_type::text, retry_count::int from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_line
      and seq between p_first_seq and p_last_seq and status = 'PENDING' and last_error is not null
    order by seq desc limit p_limit;
  else
    return query select seq, event_type::text, retry_count::int from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_line
      and seq between p_first_seq and p_last_seq and status = 'PENDING' and last_error is not null
    order by seq limit p_limit;
  end if;
end $$;


--
-- Name: outbox_ready_row_status_v1(text, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_ready_row_status_v1(p_queue text, p_from bigint, p_offset bigint) RETURNS text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
begin
  return (
    select status::text from "public".outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
    order by seq offset p_offset limit 1);
end $$;


--
-- Name: outbox_rebuild_blocks_v1(public.outbox_changed_keys[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_rebuild_blocks_v1(p_changes public.outbox_changed_keys[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_sort TO 'off'
    AS $$
begin
  with changed as materialized (
    select queue as changed_queue, aggregate_type as changed_type, aggregate_id as changed_id, min(seq) as seq
    from unnest(p_changes) group by 1, 2, 3),
  rebuilt as materialized (
    select changed_queue, changed_type, changed_id, b.block_location, coalesce(least(waiting.seq, failed.seq), (
      select seq_from from "public".outbox_claims
      where queue = changed_queue and key_type = changed_type and key_id = changed_id
        and claimed_at >= b.since limit 1)) as first_seq
    from changed
    left join lateral (
      select ctid as block_location, hold_after, released, follow_from, since from "public".outbox_blocked_keys
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id order by no desc limit 1) b on true
    left join lateral (
      select seq, isfinite(available_at) as is_retried from "public".outbox_tasks
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id
        and seq >= least(b.follow_from, changed.seq)
        and settled_at is null and available_at is not null and (available_at = 'infinity' or last_error is not null)
      order by seq limit 1) waiting on true
    left join lateral (
      select seq from "public".outbox_tasks
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id
        and seq >= least(b.follow_from, changed.seq) and failed_at is not null
      order by seq limit 1) failed on true
    -- A change to an event after the blocking event leaves the key blocked. So does a retry of the blocking event itself.
    where (not b.released and (b.hold_after < changed.seq
      or b.hold_after = changed.seq and waiting.seq = changed.seq and waiting.is_retried)) is not true),
  deleted as (
    delete from "public".outbox_blocked_keys
    where ctid = any(array(select block_location from rebuilt where first_seq is null))),
  updated as (
    update "public".outbox_blocked_keys b set hold_after = first_seq - 1, released = true, follow_from = first_seq
    from rebuilt where b.ctid = block_location and first_seq is not null)
  insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from)
  select changed_queue, changed_type, changed_id, first_seq - 1, true, first_seq
  from rebuilt where block_location is null and first_seq is not null order by first_seq;
end $$;


--
-- Name: outbox_record_endpoint_results_v1(text[], text[], bigint[], bigint, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_record_endpoint_results_v1(p_ids text[], p_errors text[], p_pauses_ms bigint[], p_probe_after_ms bigint, p_disable_after_ms bigint, p_max_gap_ms bigint, OUT disabled text[], OUT locked text[]) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  v_endpoints regclass := quote_ident('public') || '.outbox_endpoints';
  v_disable_after interval := p_disable_after_ms * interval '1 ms';
  v_unlocked text[];
begin
  if not (has_column_privilege(v_caller, v_endpoints, 'disabled_at', 'UPDATE')
      and has_column_privilege(v_caller, v_endpoints, 'failing_since', 'UPDATE')
      and has_column_privilege(v_caller, v_endpoints, 'last_error', 'UPDATE')) then
    raise exception 'permission denied for table outbox_endpoints' using errcode = 'insufficient_privilege';
  end if;
  perform "public".outbox_require_all_rows(v_caller, v_endpoints, 'UPDATE');
  v_unlocked := array(select id from "public".outbox_endpoints where id = any(p_ids) for no key update skip locked);
  locked := array(select id from "public".outbox_endpoints where id = any(p_ids) except select unnest(v_unlocked));

  update "public".outbox_endpoints e set last_error = null, failing_since = null,
    paused_until = case when failing_since is null then paused_until
      when failing_since <= now() - p_probe_after_ms * interval '1 ms' then now() end
  from unnest(p_ids, p_errors) result(id, error)
  where e.id = result.id and result.error is null and e.id = any(v_unlocked) and disabled_at is null
    and (failing_since is not null and paused_until > now()) is not true;

  with failed as (
    select id, error, now() + pause_ms * interval '1 ms' as pause_end,
      case when coalesce(paused_until, failing_since + v_disable_after) + p_max_gap_ms * interval '1 ms' < now() then null
        else failing_since end as since
    from unnest(p_ids, p_errors, p_pauses_ms) result(id, error, pause_ms) join "public".outbox_endpoints using (id)
    where error is not null and id = any(v_unlocked) and disabled_at is null),
  updated as (
    update "public".outbox_endpoints e set last_error = error, failing_since = coalesce(since, now()),
      paused_until = greatest(pause_end, case when since is not null then paused_until end),
      disabled_at = case when since + v_disable_after <= now() then now() end
    from failed where e.id = failed.id
    returning e.id, disabled_at)
  select coalesce(array_agg(id), '{}') into disabled from updated where disabled_at is not null;
end $$;


--
-- Name: outbox_recorded_id_v1(uuid, bigint, bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_recorded_id_v1(p_id uuid, p_action bigint, p_max_seq bigint, p_max_created_at timestamp with time zone) RETURNS uuid
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  return coalesce((
    select (repeat('f', 16) || lpad(to_hex(seq), 16, '0'))::uuid from "public".outbox_tasks
    where id = p_id
      and (seq > p_max_seq or created_at > coalesce(p_max_created_at, (select at from "public".outbox_actions where no = p_action)))),
    p_id);
end $$;


--
-- Name: outbox_recover_orphans_v2(text, bigint, boolean, integer, text, text, bigint, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_recover_orphans_v2(p_queue text, p_lease_ms bigint, p_failed_blocks boolean, p_step integer, p_type text, p_id text, p_seq bigint, p_limit integer) RETURNS TABLE(recovered bigint, next_step integer, next_type text, next_id text, next_seq bigint)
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
declare
  v_stale_before timestamptz := now() - p_lease_ms * interval '1 ms'; v_rows tid[]; v_last_block_no bigint;
  v_has_held_rows boolean; v_tried_ids uuid[]; v_now timestamptz;
begin
  -- Parked rows come first, and each step goes in seq order, so that no row is requeued before an earlier row of its key.
  if p_step = 0 then
    with page as materialized (
      select ctid as row_location, aggregate_type as event_key_type, aggregate_id as event_key_id, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_stale_before as is_stale, available_at = 'infinity' as is_parked,
        id, retry_count > 0 or lost_count > 0 or last_error = 'snoozed by the worker' as is_tried
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at is not null
        and (aggregate_type, aggregate_id, seq) > (p_type, p_id, p_seq)
      order by aggregate_type, aggregate_id, seq limit p_limit)
    select event_key_type, event_key_id, seq, array(
      select row_location from page where status in ('PUBLISHED', 'FAILED')
        or is_stale and not exists (select from "public".outbox_claims where token = claim_token)), exists (
      select from (select distinct event_key_type, event_key_id from page where is_parked and status = 'PENDING') parked
      where (select no from "public".outbox_blocked_keys
        where queue = p_queue and aggregate_type = event_key_type and aggregate_id = event_key_id order by no desc limit 1) is null),
      array(select id from page where is_tried)
    into next_type, next_id, next_seq, v_rows, v_has_held_rows, v_tried_ids
    from (select) one_row left join (select * from page offset p_limit - 1) last_row on true;
    -- The rows of a manual change have no blocks until a claim or outbox_tidy_v1 processes that change.
    if v_has_held_rows and not "public".outbox_has_changed_keys_v1(p_queue, '-infinity') then
      raise warning 'rows with an infinite available_at are held until you run `outbox release`, in queue %', to_json(p_queue);
    end if;
    if v_tried_ids <> '{}' then perform "public".outbox_backfill_ages_v1(v_tried_ids); end if;
  elsif p_step = 1 then
    with page as materialized (
      select ctid as row_location, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_stale_before as is_stale
      from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at is null and seq > p_seq
      order by seq limit p_limit)
    select '', '', seq, array(
      select row_location from page where status in ('PUBLISHED', 'FAILED')
        or is_stale and not exists (select from "public".outbox_claims where token = claim_token))
    into next_type, next_id, next_seq, v_rows
    from (select) one_row left join (select * from page offset p_limit - 1) last_row on true;
  else
    -- Check only a tenth as many keys, because this step holds the queue lock and claims wait for it. The condition `no > 0` is
    -- always true, and lets the planner use the partial index outbox_blocked.
    select max(no) into v_last_block_no from (
      select no from "public".outbox_blocked_keys where queue = p_queue and no > 0 and no > p_seq
      order by no limit greatest(p_limit / 10, 1)) block_page;
    recovered := 0;
    if v_last_block_no is null then return next; return; end if;
    perform from "public".outbox_queues where queue = p_queue for update;
    update "public".outbox_blocked_keys b set released = true
    where queue = p_queue and no > 0 and no > p_seq and no <= v_last_block_no and not released
      -- These subqueries avoid NOT EXISTS, which the planner might turn into a join that reads all parked rows for each key.
      and (select seq from "public".outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and settled_at is null and available_at is not null limit 1) is null
      and not ("public".outbox_failed_blocks_v1(p_failed_blocks, b.aggregate_type) and (select seq from "public".outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and failed_at is not null limit 1) is not null);
    next_step := 2; next_type := ''; next_id := ''; next_seq := v_last_block_no;
    return next; return;
  end if;
  next_step := p_step;
  if next_seq is null then next_step := p_step + 1; next_type := ''; next_id := ''; next_seq := 0; end if;
  recovered := 0;
  if v_rows = '{}' then return next; return; end if;

  -- Get a transaction id before setting any available_at from the clock. A relay's scan cursor tracks only transactions that have
  -- an id, and could otherwise move past that time before this transaction commits.
  perform pg_current_xact_id();
  v_now := clock_timestamp();
  -- Check the rows again while locking them, because a row that was claimed in the meantime has a recent updated_at. Rows that
  -- another transaction has locked are left for the next search.
  v_rows := array(select ctid from "public".outbox_tasks
    where ctid = any(v_rows) and queue = p_queue
      and (status in ('PUBLISHED', 'FAILED') or status = 'PROCESSING' and updated_at < v_stale_before) for update skip locked);
  begin
    -- This update fires the trigger outbox_put_back, which settles the rows.
    update "public".outbox_tasks set status = status where ctid = any(v_rows) and status <> 'PROCESSING';
    -- A parked row becomes due if no block covers it, because no claim would find it. A new block would also release the key's
    -- held rows. All rows get the same time, so that they are due in seq order.
    update "public".outbox_tasks t set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when available_at is null or available_at = 'infinity' and (
          select follow_from <= t.seq from "public".outbox_blocked_keys b
          where b.queue = p_queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          order by no desc limit 1)
        then available_at else v_now end
    where ctid = any(v_rows) and status = 'PROCESSING';
    get diagnostics recovered = row_count;
  exception
    when lock_not_available or deadlock_detected or serialization_failure then raise;
    -- An application's trigger may reject the update of a row. Log the error, and let the search continue after this batch.
    when others then raise log 'cannot recover PROCESSING rows without a claim in queue %: %', p_queue, sqlerrm;
  end;
  return next;
end $$;


--
-- Name: outbox_register_schedule_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_register_schedule_v1(p_name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_schedules (name) values (p_name) on conflict do nothing;
$$;


--
-- Name: outbox_relays_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_relays_v1() RETURNS TABLE(relay text, version text, host text, started_at timestamp with time zone, silent double precision, stopped boolean, report text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select r.relay, r.version, r.host, r.started_at, extract(epoch from clock_timestamp() - r.seen_at)::float8,
    r.stopped_at is not null, r.report
  from "public".outbox_relays r
  where r.seen_at > now() - interval '1 day' and not exists (
    select from "public".outbox_claims c where c.relay = r.relay and c.claimed_at > r.seen_at + interval '30 seconds')
  union all
  select c.relay, null, '', min(c.claimed_at), extract(epoch from clock_timestamp() - max(c.claimed_at))::float8, false, '{}'
  from "public".outbox_claims c
  where not exists (select from "public".outbox_relays r where r.relay = c.relay and r.seen_at > c.claimed_at - interval '30 seconds')
  group by c.relay
  order by 1;
$$;


--
-- Name: outbox_release_claims_v1(bigint[], boolean, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_release_claims_v1(p_tokens bigint[], p_ordered boolean, p_failed_blocks boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_claim "public".outbox_claims; v_rows tid[]; v_ids uuid[];
begin
  for v_claim in select * from "public".outbox_claims where token = any(p_tokens) for update skip locked loop
    if v_claim.job_id is not null then
      perform "public".outbox_settle_job_v1(v_claim.job_id, v_claim.token, p_ordered, p_failed_blocks, 'Q', 0, null);
      continue;
    end if;
    v_rows := "public".outbox_claimed_rows_v1(v_claim);
    select coalesce(array_agg(ctid), '{}'), coalesce(array_agg(id), '{}') into v_rows, v_ids
    from "public".outbox_tasks where ctid = any(v_rows) and claim_token = v_claim.token;
    perform "public".outbox_settle_v2(v_claim.queue, v_claim.token, p_ordered, false, p_failed_blocks, p_block_from => 0,
      p_done_types => '{}', p_done_ids => '{}', p_done_seqs => '{}', p_gone => v_claim.task_count - cardinality(v_rows),
      p_ok => '{}', p_ok_ids => '{}', p_receipts => '{}', p_back => v_rows, p_back_ids => v_ids,
      p_bad => '{}', p_bad_ids => '{}', p_kind => '{}', p_delay_ms => '{}', p_error => '{}');
  end loop;
end $$;


--
-- Name: outbox_renumber_v1(oid, tid, uuid, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_renumber_v1(p_table oid, p_location tid, p_id uuid, p_seq bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
declare v_holds_slot boolean; v_overtakes bigint;
begin
  -- The slot must be tried after the new seq is drawn.
  update "public".outbox_tasks set seq = default where ctid = p_location and tableoid = p_table
  returning "public".outbox_try_lock_slot_v1(queue, aggregate_type, aggregate_id) into v_holds_slot;
  if not found then
    -- The transaction has updated or deleted the row since.
    update "public".outbox_tasks set seq = default where id = p_id and seq = p_seq
    returning "public".outbox_try_lock_slot_v1(queue, aggregate_type, aggregate_id) into v_holds_slot;
  end if;
  if not v_holds_slot then
    v_overtakes := nextval($outbox_name$"public".outbox_overtakes$outbox_name$);
  end if;
end $_$;


--
-- Name: outbox_replace_offset(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_replace_offset() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  delete from "public".outbox_identity;
  return new;
end $$;


--
-- Name: outbox_replayed_events_v1(uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_replayed_events_v1(p_ids uuid[]) RETURNS TABLE(id uuid, action bigint, delivered_at timestamp with time zone, receipt text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select e.id, e.action, e.delivered_at, e.receipt from "public".outbox_action_events e
  where e.id = any(p_ids) and e.delivered_at is not null
    and "public".outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at) = e.id;
$$;


--
-- Name: outbox_require_all_rows(name, regclass, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_require_all_rows(p_role name, p_table regclass, p_privilege text) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
begin
  if not "public".outbox_has_all_rows(p_role, p_table, p_privilege) then
    raise exception using errcode = 'insufficient_privilege', message = format(
      'permission denied: the role %I needs %s on all rows of %s, but row-level security limits it (policies: %s). Give it '
      'BYPASSRLS, or a policy with USING (true) and no restrictive policy', p_role, p_privilege, p_table,
      "public".outbox_policy_names(p_role, p_table));
  end if;
end $$;


--
-- Name: outbox_require_flush_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_require_flush_v1() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  -- NULL restores the session's default.
  if set_config('synchronous_commit', null, true) = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
end $$;


--
-- Name: outbox_require_own_table(oid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_require_own_table(p_table oid) RETURNS void
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  if pg_partition_root(p_table) is distinct from (quote_ident('public') || '.outbox_tasks')::regclass then
    raise exception 'permission denied: this trigger function is only for outbox_tasks' using errcode = 'insufficient_privilege';
  end if;
end $$;


--
-- Name: outbox_require_privilege(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_require_privilege(p_privilege text) RETURNS void
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  -- current_user is the owner here. The caller is the role chosen with SET ROLE, or else the one that logged in.
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  v_tasks regclass; v_missing text;
begin
  if v_caller = current_user then return; end if;
  v_tasks := quote_ident('public') || '.outbox_tasks';
  if not (has_table_privilege(v_caller, v_tasks, p_privilege) and has_table_privilege(v_caller, v_tasks, 'SELECT')) then
    -- Column grants count if they cover what the functions reveal or change. Only schedules insert events, and
    -- their definitions contain payloads.
    select format('%s (%s)', privilege, string_agg(column_name, ', ')) into v_missing
    from (values
        (p_privilege, 'SELECT', 'id seq queue status retry_count last_error receipt settled_at failed_at'),
        ('UPDATE', 'SELECT', 'aggregate_type aggregate_id event_type'),
        ('UPDATE', 'UPDATE', 'status available_at retry_count last_error updated_at'),
        ('INSERT', 'SELECT', 'payload headers'),
        ('INSERT', 'INSERT', 'id queue aggregate_type aggregate_id event_type payload headers max_retries')
      ) needed(needed_for, privilege, column_names), unnest(string_to_array(column_names, ' ')) column_name
    where needed_for = p_privilege and not has_column_privilege(v_caller, v_tasks, column_name, privilege)
    group by privilege order by privilege <> p_privilege limit 1;
    if found then
      raise exception 'permission denied: the role % needs % on outbox_tasks', quote_ident(v_caller),
        case when has_any_column_privilege(v_caller, v_tasks, p_privilege) then v_missing else p_privilege end
        using errcode = 'insufficient_privilege';
    end if;
  end if;
  -- Claims of a queue with limits get here, so avoid the calls if possible.
  perform from pg_class where oid = v_tasks and relrowsecurity;
  if found then perform "public".outbox_require_all_rows(v_caller, v_tasks, p_privilege); end if;
end $$;


--
-- Name: outbox_reschedule_job(uuid, interval, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_reschedule_job(id uuid, delay interval DEFAULT NULL::interval, available_at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_now timestamptz := clock_timestamp();
begin
  if num_nonnulls(delay, available_at) <> 1 then
    raise exception 'outbox_reschedule_job: exactly one of delay and available_at must be given'
      using errcode = 'invalid_parameter_value', hint = 'To run the job as soon as possible, pass a delay of 0.';
  elsif delay > interval '3650 days' or available_at > v_now + interval '3650 days' then
    raise exception 'outbox_reschedule_job: at most 3650 days are allowed'
      using errcode = 'invalid_parameter_value', hint = 'Schedule the job for an earlier time.';
  end if;
  -- A PENDING row with a settled_at fires outbox_on_update, which returns the row to its queue. With an error, it would hold its key.
  update "public".outbox_tasks t set status = 'PENDING', settled_at = v_now, last_error = null,
    available_at = coalesce(outbox_reschedule_job.available_at, v_now + delay)
  where t.id = outbox_reschedule_job.id and status = 'PENDING';
  return found;
end $$;


--
-- Name: outbox_resend_delivery(text, text, uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_resend_delivery(tenant text, endpoint_id text, delivery_id uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_queue text := "public".outbox_begin_resend_v1(tenant, endpoint_id);
begin
  update "public".outbox_tasks set status = 'PENDING'
  where id = delivery_id and (status = 'PUBLISHED' or failed_at is not null)
    -- The headers of an application's own event may not be readable as text.
    and case when queue = v_queue and aggregate_type = 'endpoint:' || endpoint_id then headers ->> 'x-outbox-tenant' = tenant end;
  return found;
end $$;


--
-- Name: outbox_resend_failed(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_resend_failed(tenant text, endpoint_id text) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_queue text := "public".outbox_begin_resend_v1(tenant, endpoint_id); v_resent_count bigint;
begin
  update "public".outbox_tasks set status = 'PENDING'
  where queue = v_queue and aggregate_type = 'endpoint:' || endpoint_id and failed_at is not null
    and headers ->> 'x-outbox-tenant' = tenant;
  get diagnostics v_resent_count = row_count;
  return v_resent_count;
end $$;


--
-- Name: outbox_restrict_in_flight(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_restrict_in_flight() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
declare v_view regclass := format('%I.outbox_in_flight', 'public'); v_options text; v_columns text;
begin
  select string_agg(', ' || setting, '') into v_options from pg_class, unnest(reloptions) setting
  where oid = v_view and setting not like 'security_barrier=%';

  select string_agg(format('case when has_column_privilege(%L::regclass, %L, ''SELECT'') then %1$s.%2$I end::%3$s as %2$I',
    format('%I.%I', 'public',
      case when attname in ('relay', 'claimed_at', 'lease_until') then 'outbox_claims' else 'outbox_tasks' end),
    attname, format_type(atttypid, atttypmod)), ', ' order by attnum)
  into v_columns from pg_attribute where attrelid = v_view and attnum > 0;

  -- The barrier keeps the reader's own conditions away from hidden rows. The call with NULLs rejects a role
  -- without privileges even while nothing is in flight.
  execute format('create or replace view %s with (security_barrier = true%s) as select %s
    from %4$I.outbox_tasks join %4$I.outbox_claims on outbox_claims.token = claim_token
    where settled_at is null and not %4$I.outbox_is_visible(null, null)
      and %4$I.outbox_is_visible(outbox_tasks.id, outbox_claims.token)',
    v_view, v_options, v_columns, 'public');
end $_$;


--
-- Name: outbox_resume_endpoints_v1(text, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_resume_endpoints_v1(p_prefix text, p_limit integer) RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_endpoint record; v_count int := 0;
begin
  perform "public".outbox_require_privilege('UPDATE');
  -- Locking the endpoint also gives this transaction its id before any available_at is set from the clock.
  for v_endpoint in
    select id, queue, last_error is not null as was_changed from "public".outbox_endpoints
    where failing_since is null and paused_until is not null
    limit p_limit for no key update skip locked
  loop
    -- OFFSET 0 makes the planner read the endpoint's rows, instead of all rows of the queue that are not due.
    update "public".outbox_tasks set available_at = (select clock_timestamp())
    where ctid = any(array(
      select ctid from "public".outbox_tasks
      where status = 'PENDING' and ctid = any(array(
        select ctid from (
          select ctid, available_at, last_error, held_since from "public".outbox_tasks
          where queue = v_endpoint.queue and aggregate_type = 'endpoint:' || v_endpoint.id
            and settled_at is null and available_at is not null offset 0) waiting
        where available_at > now() and isfinite(available_at) and last_error is not null
          and (starts_with(last_error, p_prefix) or v_endpoint.was_changed and held_since is null)))
      for no key update skip locked));
    update "public".outbox_endpoints set paused_until = null where id = v_endpoint.id;
    v_count := v_count + 1;
  end loop;
  return v_count;
end $$;


--
-- Name: outbox_retry_early_v1(uuid, integer, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_retry_early_v1(p_id uuid, p_retry_count integer, p_counts boolean) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_queue text;
begin
  perform "public".outbox_require_privilege('UPDATE');
  perform "public".outbox_lock_events_v1(array[p_id], null);
  -- A time that is read after taking the queue lock is beyond the position that any scan for due rows has reached.
  update "public".outbox_tasks
  set available_at = clock_timestamp(), retry_count = retry_count - (not p_counts)::int, updated_at = now()
  where id = p_id and status = 'PENDING' and retry_count = p_retry_count and available_at > now() and isfinite(available_at)
  returning queue into v_queue;
  if found then
    perform pg_notify('outbox_wake_up',
      hashtextextended(v_queue, (quote_ident('public') || '.outbox_tasks')::regclass::oid::bigint)::text);
  end if;
end $$;


--
-- Name: outbox_row_weight_v1(integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_row_weight_v1(p_lost_count integer) RETURNS double precision
    LANGUAGE sql IMMUTABLE
    AS $$
  select 8 ^ least(greatest(p_lost_count, 0), 7);
$$;


--
-- Name: outbox_save_schedule_v1(text, bigint, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, text, text, uuid, timestamp with time zone, boolean, text, text, json, json, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_save_schedule_v1(p_name text, p_revision bigint, p_created_at timestamp with time zone, p_last_tick timestamp with time zone, p_checked_until timestamp with time zone, p_paused_at timestamp with time zone, p_state text, p_definition text, p_id uuid, p_scheduled_at timestamp with time zone, p_is_manual boolean, p_queue text, p_type text, p_payload json, p_headers json, p_max_retries integer) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  if not p_is_manual then p_id := "public".outbox_add_id_offset_v1(p_id); end if;
  -- The row stays locked until the commit, so the events of a schedule are committed in the order of their ticks.
  update "public".outbox_schedules set revision = revision + 1, created_at = p_created_at, last_tick = p_last_tick,
    checked_until = p_checked_until, paused_at = p_paused_at, state = p_state, last_id = coalesce(p_id, last_id)
  where name = p_name and revision = p_revision;
  if not found or p_definition is null and p_id is null then return found; end if;

  perform "public".outbox_require_privilege('INSERT');
  if p_definition is not null then
    insert into "public".outbox_schedule_definitions (name, definition) values (p_name, p_definition)
    on conflict (name) do update set definition = excluded.definition;
  end if;
  if p_id is null then return true; end if;

  insert into "public".outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, headers, max_retries)
  values (p_id, p_queue, 'outbox-schedule', p_name, p_type, p_payload, p_headers, p_max_retries) on conflict do nothing;
  insert into "public".outbox_schedule_runs (name, scheduled_at, id, is_manual) values (p_name, p_scheduled_at, p_id, p_is_manual)
  on conflict do nothing;

  -- Keep the runs of the last hour, the latest 100, and the latest one that has completed.
  delete from "public".outbox_schedule_runs
  where name = p_name and scheduled_at < now() - interval '1 hour' and enqueued_at < now() - interval '1 hour'
    and scheduled_at < (
      select scheduled_at from "public".outbox_schedule_runs where name = p_name order by scheduled_at desc offset 99 limit 1)
    and scheduled_at is distinct from (
      select max(scheduled_at) from "public".outbox_schedule_runs
      where name = p_name and status = 'PUBLISHED');
  return true;
end $$;


--
-- Name: outbox_scan_start_v1(bigint, timestamp with time zone, xid8[], bigint[], timestamp with time zone[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_scan_start_v1(p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) RETURNS TABLE(scan_from bigint, scan_due_from timestamp with time zone)
    LANGUAGE sql STABLE
    AS $$
  select least(p_from, min(rescan_from)), least(p_due_from, min(rescan_due_from))
  from unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
  where pg_visible_in_snapshot(transaction_id, (select pg_current_snapshot()));
$$;


--
-- Name: outbox_schedule_definition_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_schedule_definition_v1(p_name text) RETURNS text
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE'), "public".outbox_require_privilege('INSERT');
  select definition from "public".outbox_schedule_definitions where name = p_name;
$$;


--
-- Name: outbox_schedule_runs_v1(text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_schedule_runs_v1(p_name text, p_limit bigint) RETURNS TABLE(id uuid, scheduled_at timestamp with time zone, is_manual boolean, status text, settled_at timestamp with time zone, failed_at timestamp with time zone, retry_count integer, last_error text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select run.id, run.scheduled_at, run.is_manual,
    coalesce(event.status::text, case when run.settled_at is not null then run.status end),
    case when event.id is null then run.settled_at else event.settled_at end,
    case when event.id is null then run.failed_at else event.failed_at end,
    coalesce(event.retry_count, run.retry_count), event.last_error
  from "public".outbox_schedule_runs run
    left join lateral (select * from "public".outbox_tasks t where t.id = run.id limit 1) event on true
  where run.name = p_name order by run.scheduled_at desc, run.enqueued_at desc limit p_limit;
$$;


--
-- Name: outbox_schedules_v2(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_schedules_v2() RETURNS TABLE(name text, revision bigint, created_at timestamp with time zone, last_tick timestamp with time zone, checked_until timestamp with time zone, paused_at timestamp with time zone, state text, last_status text, last_failed_at timestamp with time zone, last_completed timestamp with time zone)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select s.name, s.revision, s.created_at, s.last_tick, s.checked_until, s.paused_at, s.state, event.status::text, event.failed_at,
    (select max(run.scheduled_at) from "public".outbox_schedule_runs run
      where run.name = s.name and run.status = 'PUBLISHED' and run.scheduled_at <= now())
  from "public".outbox_schedules s
    left join lateral (select t.status, t.failed_at from "public".outbox_tasks t where t.id = s.last_id limit 1) event on true;
$$;


--
-- Name: outbox_schema_version(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_schema_version() RETURNS integer
    LANGUAGE sql
    AS $$select 78$$;


--
-- Name: outbox_selected_events_v1(bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_selected_events_v1(p_action bigint) RETURNS TABLE(id uuid, target text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select "public".outbox_recorded_id_v1(s.id, s.action, s.max_seq, s.max_created_at), s.target
  from "public".outbox_action_selection s where s.action = p_action order by s.ordinal;
$$;


--
-- Name: outbox_selecting_actions_v1(uuid, bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_selecting_actions_v1(p_id uuid, p_seq bigint, p_created_at timestamp with time zone) RETURNS TABLE(action bigint)
    LANGUAGE sql STABLE
    AS $$
  select s.action from "public".outbox_action_selection s
  where s.id = p_id and (
    select (p_seq > s.max_seq or p_created_at > coalesce(s.max_created_at, a.at)) is not true
    from "public".outbox_actions a where a.no = s.action and a.command is not null);
$$;


--
-- Name: outbox_set_action_state_v1(bigint, bigint, bigint, text, text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_set_action_state_v1(p_action bigint, p_expected_runner bigint, p_runner bigint, p_state text, p_error text, p_lease_ms bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_queues text[];
begin
  perform "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set state = p_state, error = p_error, runner = p_runner,
    lease_until = clock_timestamp() + case when p_state = 'running' then p_lease_ms else 0 end * interval '1 ms',
    command = case when p_runner is not null then command end
  where no = p_action and command is not null and (p_expected_runner is null or runner = p_expected_runner)
    and (p_expected_runner is null or p_state <> 'running' or what <> 'move' or held_queues is null or events > 0
      or lease_until > clock_timestamp())
  returning held_queues into v_queues;
  if not found then return false; end if;
  if p_runner is null then delete from "public".outbox_action_selection where action = p_action; end if;
  perform "public".outbox_update_holds_v1(v_queues);
  return true;
end $$;


--
-- Name: outbox_set_action_total_v1(bigint, bigint, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_set_action_total_v1(p_action bigint, p_runner bigint, p_total bigint, p_skipped bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set total = p_total, selected = p_skipped, processed = p_skipped
  where no = p_action and runner = p_runner and command is not null;
  return found;
end $$;


--
-- Name: outbox_set_limits_v2(text, bigint, bigint, integer, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_set_limits_v2(p_queue text, p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_rate_burst bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_limited boolean := num_nonnulls(p_max_in_flight, p_rate_count) > 0;
begin
  perform "public".outbox_require_privilege('UPDATE');
  -- The limits are usually unchanged when a process starts, and no lock is needed in that case.
  if array[p_max_in_flight, p_rate_count, p_rate_seconds, p_rate_burst] = "public".outbox_configured_limits_v1(p_queue) then
    return false;
  end if;
  -- Lock the queue's row before its limits. Claims take the locks in the same order, so the two cannot deadlock.
  -- The next statement sees any override that was set while this one waited.
  perform from "public".outbox_queues where queue = p_queue for no key update;
  update "public".outbox_queues set configured_max_in_flight = p_max_in_flight, configured_rate_count = p_rate_count,
    configured_rate_seconds = p_rate_seconds, configured_rate_burst = p_rate_burst
  where queue = p_queue and override_at is not null;
  if found then
    perform "public".outbox_apply_override_v1(p_queue);
    return true;
  end if;
  update "public".outbox_queues set limited = v_limited where queue = p_queue;
  delete from "public".outbox_limits where queue = p_queue;
  insert into "public".outbox_limits (queue, max_in_flight, rate_count, rate_seconds, rate_burst)
  select p_queue, p_max_in_flight, p_rate_count, p_rate_seconds, p_rate_burst where v_limited;
  return true;
end $$;


--
-- Name: outbox_settle_job_v1(uuid, bigint, boolean, boolean, text, bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_settle_job_v1(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare
  v_job record := "public".outbox_lock_job_v1(p_id, p_token);
  v_claim "public".outbox_claims := v_job.claim;
  v_cancelled boolean := v_job.job_status = 'cancelled';
  v_rows tid[] := array_remove(array[v_job.row_ctid], null);
begin
  -- A repeated ack succeeds. It is recognised by the claim token, which an acked row keeps.
  if v_job.job_status = 'lost' and p_kind = 'A'
      and (select status from "public".outbox_tasks where id = p_id and claim_token = p_token) = 'PUBLISHED' then
    return 'ok';
  end if;
  if v_job.job_status in ('lost', 'busy') then return v_job.job_status; end if;
  if not v_cancelled and (v_rows = '{}' or p_kind = 'A') then return 'busy'; end if;
  if v_claim.key_id is not null then perform from "public".outbox_queues where queue = v_claim.queue for update; end if;
  perform "public".outbox_settle_v2(v_claim.queue, p_token, p_ordered, v_claim.keep, p_failed_blocks, p_block_from => 0,
    p_done_types => array[v_claim.key_type], p_done_ids => array[v_claim.key_id],
    p_done_seqs => case when v_cancelled or p_kind = 'F' and not "public".outbox_failed_blocks_v1(p_failed_blocks, v_claim.key_type)
      then array[v_claim.seq_from] else '{}' end,
    p_gone => v_cancelled::int, p_ok => '{}', p_ok_ids => '{}', p_receipts => '{}',
    p_back => case when p_kind = 'Q' then v_rows else '{}' end, p_back_ids => array[p_id],
    p_bad => case when p_kind <> 'Q' then v_rows else '{}' end, p_bad_ids => array[p_id],
    p_kind => array[p_kind], p_delay_ms => array[p_delay_ms], p_error => array[p_error]);
  return v_job.job_status;
end $$;


--
-- Name: outbox_settle_job_v2(uuid, bigint, boolean, boolean, text, bigint, text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_settle_job_v2(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text, p_reset_lost_count boolean) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
  v_message text := split_part(p_error, chr(12), 1);
  v_details text := nullif(substr(p_error, length(v_message) + 2), '');
  v_job_status text; v_seq bigint; v_was_snoozed boolean; v_worker text;
begin
  if p_kind in ('H', 'R', 'F') then
    select seq, last_error = v_message, (select worker from "public".outbox_claims where token = p_token)
    into v_seq, v_was_snoozed, v_worker from "public".outbox_tasks where id = p_id;
  end if;
  v_job_status := "public".outbox_settle_job_v1(p_id, p_token, p_ordered, p_failed_blocks, p_kind, p_delay_ms,
    case when p_kind = 'H' then v_message else replace(p_error, chr(12), chr(10)) end);
  if v_job_status <> 'ok' or p_kind = 'A' then return v_job_status; end if;

  -- This transaction has locked the row, so the updates cannot wait.
  if p_reset_lost_count then
    update "public".outbox_tasks set lost_count = 0 where id = p_id and lost_count > 0;
  end if;
  begin
    if p_kind = 'H' then
      perform "public".outbox_note_snooze_v1(v_seq, v_was_snoozed, v_details);
    elsif v_worker is not null then
      perform "public".outbox_note_worker_v1(v_seq, v_worker);
    end if;
  -- A failure to record the history must not cause another run.
  exception when others then null;
  end;
  if p_kind <> 'H' and v_details is not null then
    update "public".outbox_tasks set last_error = v_message where id = p_id;
  end if;
  return v_job_status;
end $$;


--
-- Name: outbox_settle_part_v1(text, bigint, boolean, boolean, boolean, bigint, text[], text[], bigint[], integer, tid[], uuid[], text[], tid[], uuid[], tid[], uuid[], text[], bigint[], text[], integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_settle_part_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[], p_remaining integer) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare v_claim "public".outbox_claims; v_settled_count int;
begin
  select * into v_claim from "public".outbox_claims where token = p_token for update;
  if not found then
    -- An earlier attempt may have replaced the row while this one waited for it. Only a new statement sees the new row.
    select * into v_claim from "public".outbox_claims where token = p_token for update;
    if not found then return -1; end if;
  end if;
  if v_claim.task_count = p_remaining then return 0; end if;
  -- outbox_settle_v2 may find delivered rows by location alone. That is safe only for a whole claim, because VACUUM FULL may have
  -- swapped a delivered row with one that is still in flight. That function also explains `is true`.
  if cardinality(p_ok) <> (
      select count(*) from unnest(p_ok, p_ok_ids) delivered(row_location, id)
        join "public".outbox_tasks t on t.ctid = delivered.row_location and (t.id = delivered.id) is true) then
    raise exception 'rows changed since they were claimed' using errcode = '40001';
  end if;
  -- outbox_settle_v2 settles and deletes a whole claim. Shrink the claim to this part, and insert it again for the remaining
  -- rows.
  update "public".outbox_claims set task_count = task_count - p_remaining where token = p_token;
  v_settled_count := "public".outbox_settle_v2(p_queue, p_token, p_ordered, p_keep, p_failed_blocks, p_block_from, p_done_types,
    p_done_ids, p_done_seqs, p_gone, p_ok, p_ok_ids, p_receipts, p_back, p_back_ids, p_bad, p_bad_ids, p_kind, p_delay_ms, p_error);
  v_claim.task_count := p_remaining;
  insert into "public".outbox_claims select v_claim.*;
  return v_settled_count;
end $$;


--
-- Name: outbox_settle_v2(text, bigint, boolean, boolean, boolean, bigint, text[], text[], bigint[], integer, tid[], uuid[], text[], tid[], uuid[], tid[], uuid[], text[], bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_settle_v2(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[]) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_hashjoin TO 'off'
    SET jit TO 'off'
    AS $$
declare
  v_claimed_count int; v_row_count int; v_settled_count int := 0;
  v_attempt_seqs bigint[]; v_attempt_errors text[];
  -- Commit asynchronously. A SET clause on the function would have no effect, because it is reverted before the commit.
  v_ignored text := set_config('synchronous_commit', 'off', true);
begin
  -- Deleting the claim is the fencing check: only one settle or sweep can delete it. This also gives this transaction its id
  -- before any available_at is set from the clock, which lets the relays' scan cursors track the transaction.
  delete from "public".outbox_claims where token = p_token returning task_count into v_claimed_count;
  if not found then return -1; end if;

  if p_ordered and (p_done_seqs <> '{}' or p_bad <> '{}' or p_back <> '{}') then
    perform from "public".outbox_queues where queue = p_queue for update;
    -- All claims of the queue now wait for this transaction, so it must not wait long for a row that another transaction has
    -- locked.
    perform set_config('lock_timeout', '200ms', true);
  end if;
  if p_ordered and p_done_seqs <> '{}' then
    -- Unblock the keys whose blocking event is resolved. The scalar subquery forces one index lookup per key, which a join would
    -- leave to the planner.
    update "public".outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from "public".outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = resolved.key_type and b.aggregate_id = resolved.key_id
          and b.no >= p_block_from and b.hold_after = resolved.seq)
      from unnest(p_done_types, p_done_ids, p_done_seqs) resolved(key_type, key_id, seq)));
  end if;
  if p_ordered and p_bad <> '{}' then
    -- Block each key at its earliest event that will be tried again, counting the dead letters that block too.
    perform "public".outbox_hold_key_v1(p_queue, p_block_from, aggregate_type, aggregate_id, min(seq), min(errored.error))
    from unnest(p_bad, p_bad_ids, p_kind, p_error) errored(row_location, id, kind, error)
      join "public".outbox_tasks t on t.ctid = errored.row_location and (t.id = errored.id) is true
    where t.claim_token = p_token and (kind <> 'F' or "public".outbox_failed_blocks_v1(p_failed_blocks, aggregate_type))
    group by aggregate_type, aggregate_id;
  end if;

  if p_bad <> '{}' then
    with updated as (
      update "public".outbox_tasks t set
        status = case when kind = 'F' then 'FAILED' else 'PENDING' end::"public".outbox_status,
        retry_count = retry_count + (kind in ('R', 'F') and retry_count < 2147483647)::int, last_error = error, claim_token = null,
        updated_at = now(), held_since = case when kind in ('H', 'L') then coalesce(held_since, now()) end,
        -- Use the clock instead of now(), which is the start of the transaction. A time that is read after taking the queue lock
        -- is beyond the position that any relay's scan for due rows has reached, so no relay skips the row.
        available_at = case kind when 'F' then null
          -- Converting whole seconds keeps the result exact.
          when 'L' then to_timestamp(delay_ms / 1000) + delay_ms % 1000 * interval '1 ms'
          else clock_timestamp() + delay_ms * interval '1 ms' end,
        settled_at = case when kind = 'F' then now() end,
        failed_at = case when kind = 'F' then now() end
      from unnest(p_bad, p_bad_ids, p_kind, p_delay_ms, p_error) errored(row_location, id, kind, delay_ms, error)
      where t.ctid = errored.row_location and (t.id = errored.id) is true and claim_token = p_token
      returning seq, kind, error),
    attempts as (select array_agg(seq) as seqs, array_agg(error) as errors from updated where kind in ('R', 'F'))
    select updated_count, seqs, errors into v_row_count, v_attempt_seqs, v_attempt_errors
    from (select count(*) as updated_count from updated) counted, attempts;
    if v_attempt_seqs is not null then
      begin
        perform "public".outbox_note_tries_v1(v_attempt_seqs, v_attempt_errors);
      -- A failure to record the attempt history must not cause a redelivery.
      exception when others then null;
      end;
    end if;
    v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_back <> '{}' then
    -- Requeue the events that were not sent. In an ordered queue, parked rows stay parked. A row that was due gets the current
    -- time, because the scan for due rows may have moved past its old time.
    update "public".outbox_tasks t set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when isfinite(available_at) or not p_ordered and available_at is not null
        then clock_timestamp() else available_at end
    from unnest(p_back, p_back_ids) requeued(row_location, id)
    where t.ctid = requeued.row_location and (t.id = requeued.id) is true and claim_token = p_token;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_ok <> '{}' then
    -- Comparing ids would double the cost, so two of these statements find their rows by location alone. That is safe because
    -- the delivered rows are now the only PROCESSING rows with this token: if the count matches, the rows are the right ones.
    -- The token is not enough, because the PUBLISHED rows of an earlier outbox_settle_part_v1 keep it.
    if p_keep and array_remove(p_receipts, p_receipts[1]) = '{}' then
      -- All receipts are equal, as with HTTP or a single RabbitMQ destination, so one TID scan can replace the join, which
      -- restarts a scan for every row.
      update "public".outbox_tasks set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = p_receipts[1],
        -- A row that was once started as a job may still have its placeholder error.
        last_error = nullif(last_error, 'no answer yet')
      where ctid = any(p_ok) and claim_token = p_token and status = 'PROCESSING';
    elsif p_keep then
      update "public".outbox_tasks t set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = delivered.receipt,
        -- A row that was once started as a job may still have its placeholder error.
        last_error = nullif(last_error, 'no answer yet')
      from unnest(p_ok, p_ok_ids, p_receipts) delivered(row_location, id, receipt)
      where t.ctid = delivered.row_location and (t.id = delivered.id) is true and claim_token = p_token;
    else
      delete from "public".outbox_tasks where ctid = any(p_ok) and claim_token = p_token and status = 'PROCESSING';
    end if;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;

  if v_settled_count + p_gone is distinct from v_claimed_count then
    raise exception 'rows changed since they were claimed: could settle only % of % rows', v_settled_count + p_gone, v_claimed_count
      using errcode = '40001';
  end if;
  return v_settled_count;
end $$;


--
-- Name: outbox_snoozes_v1(bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_snoozes_v1(p_seqs bigint[]) RETURNS TABLE(seq bigint, count bigint, first_at timestamp with time zone, last_at timestamp with time zone, reason text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select s.seq, s.count, s.first_at, s.last_at, s.reason from "public".outbox_snoozes s where s.seq = any(p_seqs);
$$;


--
-- Name: outbox_source_advance_v1(text, bigint, bigint, bigint, text, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_advance_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_batch text, p_min_seq bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
  -- setval would undo concurrent calls of nextval, unless the gap is more than they can use up meanwhile.
  v_max_small_gap constant bigint := 100000;
  v_counter regclass := quote_ident('public') || '.outbox_tasks_seq_seq';
  v_gap bigint;
begin
  perform "public".outbox_require_privilege('UPDATE');
  if p_token is null then
    insert into "public".outbox_sources values (p_name, p_next_token, p_seen, p_batch) on conflict do nothing;
  else
    update "public".outbox_sources set token = p_next_token, seen = p_seen, batch = p_batch
    where name = p_name and token = p_token;
  end if;
  if not found then return false; end if;
  perform set_config('outbox.keeps_seq', 'on', true);

  select p_min_seq - case when is_called then last_value else last_value - 1 end into v_gap from "public".outbox_tasks_seq_seq;
  if v_gap > v_max_small_gap then
    perform setval(v_counter, p_min_seq);
  elsif v_gap > 0 then
    perform nextval(v_counter) from generate_series(1, v_gap);
  end if;
  return true;
end $$;


--
-- Name: outbox_source_after_seq_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_after_seq_v1() RETURNS bigint
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  return (select after_seq from "public".outbox_source_fan_out);
end $$;


--
-- Name: outbox_source_awaits_endpoints_v1(boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_awaits_endpoints_v1(p_has_endpoints boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  if not exists (select from "public".outbox_source_fan_out where awaits_endpoints) then return false; end if;
  if p_has_endpoints then
    update "public".outbox_source_fan_out set awaits_endpoints = false where awaits_endpoints;
  end if;
  return not p_has_endpoints;
end $$;


--
-- Name: outbox_source_commit_v1(text, bigint, bigint, bigint, boolean, bigint, bigint[], bigint[], uuid[], bigint[], bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_commit_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_follows_other_store boolean, p_min_seq bigint, p_seqs bigint[], p_inserted_us bigint[], p_ids uuid[], p_deleted_seqs bigint[], p_deleted_inserted_us bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_recorded bigint[];
begin
  perform "public".outbox_require_privilege('UPDATE');
  if not "public".outbox_source_advance_v1(p_name, p_token, p_next_token, p_seen, '[]', p_min_seq) then return null; end if;
  insert into "public".outbox_source_fan_out as fan_out (after_seq, awaits_endpoints)
  select case when is_called then last_value else last_value - 1 end, p_follows_other_store from "public".outbox_tasks_seq_seq
  where p_follows_other_store or not exists (select from "public".outbox_source_fan_out)
  on conflict (one) do update set awaits_endpoints = fan_out.awaits_endpoints or excluded.awaits_endpoints;

  v_recorded := array(
    select copied.seq from unnest(p_seqs, p_inserted_us) copied(seq, inserted_us)
    where exists (select from "public".outbox_source_rows record
      where record.source = p_name and record.seq = copied.seq and record.inserted_us = copied.inserted_us offset 0));
  insert into "public".outbox_source_rows (source, seq, inserted_us, event_id)
  select p_name, seq, inserted_us, id from unnest(p_seqs, p_inserted_us, p_ids) copied(seq, inserted_us, id)
  where seq <> all(v_recorded);

  delete from "public".outbox_source_rows where ctid = any(array(
    select record.ctid from unnest(p_deleted_seqs, p_deleted_inserted_us) deleted(seq, inserted_us)
    cross join lateral (select ctid from "public".outbox_source_rows
      where source = p_name and seq = deleted.seq and inserted_us = deleted.inserted_us offset 0) record));
  return v_recorded;
end $$;


--
-- Name: outbox_source_progress_v1(text, bigint[], bigint[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_progress_v1(p_name text, p_seqs bigint[], p_inserted_us bigint[]) RETURNS boolean[]
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  perform "public".outbox_require_all_rows(current_user, (quote_ident('public') || '.outbox_tasks')::regclass, 'SELECT');
  return array(
    select (
      select bool_and(not exists (select from "public".outbox_tasks where id = record.event_id
        and (settled_at is null or failed_at is not null and not record.is_delivery) offset 0))
      from "public".outbox_source_rows record
      where record.source = p_name and record.seq = wanted.seq and record.inserted_us = wanted.inserted_us)
    from unnest(p_seqs, p_inserted_us) with ordinality wanted(seq, inserted_us, position) order by position);
end $$;


--
-- Name: outbox_source_record_copies_v1(uuid[], uuid[], boolean[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_record_copies_v1(p_ids uuid[], p_original_ids uuid[], p_are_deliveries boolean[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_source_rows (source, seq, inserted_us, event_id, is_delivery)
  select record.source, record.seq, record.inserted_us, copy.id, copy.is_delivery
  from unnest(p_ids, p_original_ids, p_are_deliveries) copy(id, original_id, is_delivery)
  cross join lateral (select * from "public".outbox_source_rows where event_id = copy.original_id offset 0) record
  on conflict do nothing;
end $$;


--
-- Name: outbox_source_records_v1(text, bigint, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_records_v1(p_name text, p_after bigint, p_limit bigint) RETURNS TABLE(seq bigint, inserted_us bigint)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  return query select record.seq, record.inserted_us from "public".outbox_source_rows record
    where record.source = p_name and record.seq > p_after order by record.seq, record.inserted_us limit p_limit;
end $$;


--
-- Name: outbox_source_state_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_state_v1(p_name text) RETURNS TABLE(token bigint, seen bigint, batch text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  select token, seen, batch from "public".outbox_sources where name = p_name;
$$;


--
-- Name: outbox_source_unfinished_v1(text, bigint, uuid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_source_unfinished_v1(p_name text, p_token bigint, p_ids uuid[]) RETURNS uuid[]
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  perform "public".outbox_require_all_rows(current_user, (quote_ident('public') || '.outbox_tasks')::regclass, 'SELECT');
  return (
    select array(
      select event.id from unnest(p_ids) wanted(id)
      cross join lateral (select id, settled_at, failed_at from "public".outbox_tasks where id = wanted.id offset 0) event
      where event.settled_at is null or event.failed_at is not null)
    from "public".outbox_sources where name = p_name and token = p_token);
end $$;


--
-- Name: outbox_spend_tokens_v1(text, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_spend_tokens_v1(p_queue text, p_rows integer) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  perform "public".outbox_require_privilege('UPDATE');
  update "public".outbox_limits
  set bucket_full_at = greatest(bucket_full_at, clock_timestamp()) + p_rows::float8 * rate_seconds / rate_count * interval '1 s'
  where queue = p_queue and rate_count is not null and rate_seconds is not null;
end $$;


--
-- Name: outbox_start_jobs_v1(text, bigint, text, tid[], text[], bigint[], boolean, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_start_jobs_v1(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean) RETURNS TABLE(event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamp with time zone)
    LANGUAGE plpgsql
    AS $$
declare
  v_now timestamptz := clock_timestamp();
  v_leased_count int;
begin
  return query
    with job as materialized (
      select row_location, p_token + job_number as token, p_workers[job_number] as worker, p_leases_ms[job_number] as lease_ms,
        v_now + p_leases_ms[job_number] * interval '1 ms' as lease_until, t.*
      from unnest(p_rows) with ordinality selected(row_location, job_number), lateral (
        select id, seq, aggregate_type as key_type, aggregate_id as key_id,
          case when isfinite(available_at) then available_at else created_at end as became_due_at,
          -- A job without a key blocks nothing. After a retry or a manual change it has a block, which its ack must remove.
          p_ordered and (aggregate_type <> 'outbox-job' or available_at is not null) as blocks_key,
          not p_ordered and aggregate_type <> 'outbox-job' as takes_slot
        from "public".outbox_tasks where ctid = row_location offset 0) t),
    claims as (
      insert into "public".outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to,
        job_id, worker, lease_ms, keep, key_type, key_id, slot_key_type, slot_key_id)
      select token, p_queue, p_relay, v_now, lease_until, 1, seq, seq,
        id, worker, lease_ms, p_keep, case when blocks_key then key_type end, case when blocks_key then key_id end,
        case when takes_slot then key_type end, case when takes_slot then key_id end
      from job)
    -- last_error marks the row as one that has had an attempt.
    update "public".outbox_tasks t set status = 'PROCESSING', claim_token = token, available_at = lease_until,
      last_error = coalesce(last_error, 'no answer yet'), held_since = null, updated_at = v_now
    from job where t.ctid = row_location and status = 'PENDING' and queue = p_queue
    returning t.seq, t.ctid, t.id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, blocks_key, token, became_due_at;
  get diagnostics v_leased_count = row_count;
  if v_leased_count <> cardinality(p_rows) then
    raise exception 'rows changed during the claim: could lease only % of % jobs', v_leased_count, cardinality(p_rows)
      using errcode = '40001';
  end if;
end $$;


--
-- Name: outbox_store_age(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_store_age() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_kind text;
begin
  if tg_table_schema <> 'public' or tg_table_name <> 'outbox_tasks' then
    perform "public".outbox_require_own_table(tg_relid);
  end if;
  if tg_op = 'TRUNCATE' then
    delete from "public".outbox_ages where true; -- The extension safeupdate requires a condition.
    return null;
  elsif tg_op = 'DELETE' or new.status in ('PUBLISHED', 'FAILED') or new.queue <> old.queue
      -- A PENDING row with a settled_at is being rescheduled.
      or coalesce(old.settled_at, new.settled_at) is not null then
    delete from "public".outbox_ages where seq = old.seq;
    return null;
  end if;

  if new.retry_count > old.retry_count or new.lost_count > old.lost_count then
    v_kind := 'failed';
  elsif new.last_error = 'snoozed by the worker' and old.held_since is null and new.held_since is not null then
    v_kind := 'snoozed';
  elsif new.retry_count = 0 and new.lost_count = 0 and (old.lost_count > 0 or new.last_error is null) then
    -- A job that snoozes itself resets its lost leases, and plain SQL can reset everything.
    delete from "public".outbox_ages where seq = new.seq and kind = 'failed';
  end if;
  if v_kind is not null then
    insert into "public".outbox_ages (seq, id, kind, queue) values (new.seq, new.id, v_kind, new.queue)
    on conflict (seq, id, kind) do update set last_at = now();
  end if;
  update "public".outbox_ages set is_current = not is_current
  where seq = new.seq and is_current <> "public".outbox_is_current_age_v1(kind, new.last_error, new.held_since, new.lost_count);
  return null;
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
declare v_after_queue text; v_before_queue text; v_found_queue text;
begin
  for v_after_queue, v_before_queue in
    select null, min(queue) from "public".outbox_queues
    union all
    select after_queue, before_queue
    from (select queue, lead(queue) over (order by queue) from "public".outbox_queues) gap (after_queue, before_queue)
    -- Leave out the empty gaps here, because the search below is planned again for each gap.
    where before_queue is null or coalesce(
      (select queue from "public".outbox_tasks
        where settled_at is null and available_at is null and queue > after_queue and queue < before_queue
        order by queue limit 1),
      (select queue from "public".outbox_tasks
        where settled_at is null and available_at is not null and queue > after_queue and queue < before_queue
        order by queue limit 1),
      (select queue from "public".outbox_tasks
        where failed_at is not null and queue > after_queue and queue < before_queue
        order by queue limit 1)) is not null
  loop
    loop
      select min(queue) into v_found_queue from (
        (select queue from "public".outbox_tasks
          where settled_at is null and available_at is null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)
        union all
        (select queue from "public".outbox_tasks
          where settled_at is null and available_at is not null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)
        union all
        (select queue from "public".outbox_tasks
          where failed_at is not null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)) first_in_gap;
      exit when v_found_queue is null;
      return next v_found_queue;
      v_after_queue := v_found_queue;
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
declare
  v_claim "public".outbox_claims; v_rows tid[]; v_locked_count int; v_skipped_claims int := 0;
  v_poison record; v_error text;
begin
  -- A lease that ends more than its length from now comes from a clock that was ahead. Restart it, because it would keep a
  -- crashed process's rows until the clock has caught up. A job keeps its claimed_at, which must not precede the `since` of its
  -- key's row in outbox_blocked_keys.
  update "public".outbox_claims
  set lease_until = clock_timestamp() + coalesce(lease_ms * interval '1 ms', lease_until - claimed_at),
    claimed_at = case when job_id is null then clock_timestamp() else claimed_at end
  where token = any(array(
    select token from "public".outbox_claims
    where queue = p_queue and isfinite(lease_until) and isfinite(claimed_at)
      and coalesce(lease_until - lease_ms * interval '1 ms', claimed_at) > clock_timestamp()
    for update skip locked));
  for v_claim in
    select * from "public".outbox_claims where queue = p_queue and lease_until < clock_timestamp() for update skip locked
  loop
    -- An event that was alone in its claim may have caused the crash, and may become a dead letter below. That blocks or unblocks
    -- its key, which requires the queue lock.
    if v_claim.task_count = 1 then perform from "public".outbox_queues where queue = p_queue for update; end if;
    v_rows := "public".outbox_claimed_rows_v1(v_claim);
    -- Skip the claim if another transaction has locked one of its rows. Waiting would hold up the queue and the other claims.
    perform from "public".outbox_tasks where ctid = any(v_rows) and claim_token = v_claim.token for update skip locked;
    get diagnostics v_locked_count = row_count;
    if v_locked_count <> cardinality(v_rows) then v_skipped_claims := v_skipped_claims + 1; continue; end if;
    begin
      -- Deleting the claim is the fencing check: only one settle or sweep can delete it. This also gives this transaction its id
      -- before any available_at is set from the clock, which lets the relays' scan cursors track the transaction.
      delete from "public".outbox_claims where token = v_claim.token;

      swept_token := v_claim.token; swept_relay := v_claim.relay; recovered := 0; event_types := '{}'; most_lost := 0;
      if v_claim.task_count = 1 then
        update "public".outbox_tasks set status = 'FAILED', last_error = p_last_error, settled_at = now(), failed_at = now(),
          updated_at = now(), available_at = null, claim_token = null, lost_count = lost_count + (lost_count < 2147483647)::int
        where ctid = any(v_rows) and claim_token = v_claim.token and lost_count >= coalesce(max_retries, p_max_retries)
        returning aggregate_type as key_type, aggregate_id as key_id, seq, id, event_type, lost_count into v_poison;
        if found then
          if "public".outbox_failed_blocks_v1(p_failed_blocks, v_poison.key_type) then
            perform "public".outbox_hold_key_v1(p_queue, 0, v_poison.key_type, v_poison.key_id, v_poison.seq, p_last_error);
          else
            update "public".outbox_blocked_keys set released = true
            where queue = p_queue and aggregate_type = v_poison.key_type and aggregate_id = v_poison.key_id
              and hold_after = v_poison.seq;
          end if;
          failed_id := v_poison.id; failed_event_type := v_poison.event_type; failed_lost_count := v_poison.lost_count;
          return next; return;
        end if;
      end if;

      with requeued as (
        update "public".outbox_tasks set status = 'PENDING', claim_token = null,
          lost_count = lost_count + (lost_count < 2147483647)::int, updated_at = now(),
          available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
        where ctid = any(v_rows) and claim_token = v_claim.token
        returning event_type, lost_count)
      select count(*), coalesce(array_agg(distinct event_type) filter (where event_type is not null), '{}'),
        coalesce(max(lost_count), 0)
      into recovered, event_types, most_lost from requeued;
      return next;
      return;
    exception
      when lock_not_available or deadlock_detected or serialization_failure then raise;
      when others then v_error := format('%s (%s rows of relay %s, claim %s)',
        sqlerrm, v_claim.task_count, v_claim.relay, v_claim.token);
    end;
  end loop;
  if v_skipped_claims > 0 then
    raise exception 'rows of % expired claims are locked by another transaction', v_skipped_claims using errcode = '55P03';
  end if;
  if v_error is not null then
    raise exception 'cannot recover the events of an expired claim: %', v_error;
  end if;
end $$;


--
-- Name: outbox_acked; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_acked (
    queue text NOT NULL,
    job_type text,
    retry_count integer NOT NULL,
    seconds double precision NOT NULL
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');

ALTER TABLE ONLY public.outbox_acked REPLICA IDENTITY FULL;


--
-- Name: TABLE outbox_acked; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_acked IS 'Internal. Jobs acked with outbox_ack that no process has counted in its statistics yet.';


--
-- Name: outbox_take_acked_v1(text, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_acked_v1(p_queue text, p_limit integer) RETURNS SETOF public.outbox_acked
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  delete from "public".outbox_acked where ctid = any(array(
    select ctid from "public".outbox_acked where queue = p_queue limit p_limit for update skip locked))
  returning *;
$$;


--
-- Name: outbox_take_action_events_v1(bigint, bigint, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_action_events_v1(p_action bigint, p_runner bigint, p_limit integer, OUT what text, OUT ids uuid[], OUT target text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_first_ordinal bigint; v_end_ordinal bigint;
begin
  perform "public".outbox_require_privilege('UPDATE');
  select processed into v_first_ordinal from "public".outbox_actions a
  where no = p_action and runner = p_runner and command is not null and selected = total
    and (a.what <> 'move' or held_queues is null or events > 0 or lease_until > clock_timestamp()) for update;
  if not found then return; end if;
  select change, s.target into what, target from "public".outbox_action_selection s
  where action = p_action and ordinal = v_first_ordinal;
  select coalesce(min(ordinal), v_first_ordinal + p_limit) into v_end_ordinal from "public".outbox_action_selection s
  where action = p_action and ordinal >= v_first_ordinal and ordinal < v_first_ordinal + p_limit
    and (change, s.target) is distinct from (what, outbox_take_action_events_v1.target);
  with taken as (
    delete from "public".outbox_action_selection s
    where action = p_action and ordinal >= v_first_ordinal and ordinal < v_end_ordinal
    returning "public".outbox_recorded_id_v1(s.id, s.action, s.max_seq, s.max_created_at) as id)
  select coalesce(array_agg(id), '{}') into ids from taken;
  update "public".outbox_actions set processed = processed + cardinality(ids) where no = p_action;
end $$;


--
-- Name: outbox_take_changed_keys_v1(text, timestamp with time zone, integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_changed_keys_v1(p_queue text, p_since timestamp with time zone, p_limit integer) RETURNS public.outbox_changed_keys[]
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  with taken as (
    delete from "public".outbox_changed_keys changed_key where ctid = any(array(
      select ctid from "public".outbox_changed_keys
      where queue = p_queue and changed_at >= p_since order by changed_at limit p_limit))
    returning changed_key)
  select array(select changed_key from taken);
$$;


--
-- Name: outbox_take_jobs_inspect_v1(text, text, boolean, integer, text, bigint, timestamp with time zone, bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_inspect_v1(p_queue text, p_policy text, p_ordered boolean, p_max_jobs integer, p_turn text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_state record;
begin
  -- EXISTS would drop the ORDER BY of the subqueries, which could then use other indexes.
  select first_seq, ready_count, limited as is_limited, has_urgent_jobs,
    (select available_at from "public".outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= p_due_from and available_at <= "public".outbox_job_horizon_v1(ready_count > p_max_jobs)
      order by available_at, seq limit 1) as first_due_at,
    (select no from "public".outbox_blocked_keys
      where queue = p_queue and no >= p_block_from and released order by no limit 1) is not null as has_other_jobs,
    p_ordered and (ready_count > 0 and (has_keys and not has_urgent_jobs or limited)
      or "public".outbox_has_changed_keys_v1(p_queue, p_due_from)) as needs_queue_lock
  into v_state
  from "public".outbox_queues, (
    select min(seq) as first_seq, count(*) as ready_count, bool_or(aggregate_type <> 'outbox-job') as has_keys,
      p_ordered and count(*) > 0 and (
        select seq from "public".outbox_tasks
        where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
          and priority > 0 and aggregate_type = 'outbox-job' and "public".outbox_has_urgent_jobs_index_v1()
        order by -priority, seq limit 1) is not null as has_urgent_jobs
    from (
      select seq, aggregate_type from "public".outbox_tasks
      where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
      order by seq limit p_max_jobs + 1) first_ready) ready
  where queue = p_queue and job_policy = p_policy and not paused and (held_until > now()) is not true
    and case when p_ordered then ordered and block_after_seq is null
      else not ordered and unblock_after_no is null and not limited and (
        select seq from "public".outbox_tasks
        where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and priority > 0
        order by priority desc, seq limit 1) is null end;
  if not found or v_state.has_urgent_jobs and v_state.needs_queue_lock then return null; end if;

  -- Followers and due jobs get their turns from the general claim, and every turn if no job is ready. A due job also goes
  -- before the later jobs of its key, and the followers of an unordered queue share the turns of due jobs.
  if v_state.has_other_jobs and (p_turn = 'follower' or v_state.ready_count = 0 or not p_ordered) then return null; end if;
  if v_state.first_due_at <= now() then
    if p_turn <> 'ready' or v_state.ready_count = 0 or v_state.needs_queue_lock then return null; end if;
    v_state.has_other_jobs := true;
  end if;
  return v_state;
end $$;


--
-- Name: outbox_take_jobs_keyed_v1(text, integer, bigint, bigint, timestamp with time zone, xid8[], bigint[], timestamp with time zone[], bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_keyed_v1(p_queue text, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, OUT batch tid[], OUT next_block_from bigint, OUT keys_changed boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  c_min_window_rows constant int := 16;
  v_long_ago timestamptz := now() - interval '1 s';
  v_changed_since timestamptz;
begin
  -- This must remain one statement, for the reason that outbox_claim_scan_v1 gives. It works out its own start, because a watched
  -- transaction may have ended since the caller's snapshot.
  with scan_start as materialized (
    select * from "public".outbox_scan_start_v1(p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from)),
  ready as materialized (
    select ctid as row_location, seq, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      status = 'PENDING' and lost_count <= 0 and aggregate_type <> 'outbox-unique' as is_plain,
      xmax <> 0 or aggregate_type = 'outbox-job' as may_be_locked,
      (select since from "public".outbox_blocked_keys block
        where block.queue = p_queue and block.aggregate_type = t.aggregate_type and block.aggregate_id = t.aggregate_id
          and no >= p_block_from order by no desc limit 1) as blocked_since,
      aggregate_type as key_type, aggregate_id as key_id
    from "public".outbox_tasks t
    where queue = p_queue and seq >= (select scan_from from scan_start) and settled_at is null and available_at is null
    order by seq limit greatest(p_max_jobs, c_min_window_rows)),
  claimable as materialized (
    select row_location, payload_size, may_be_locked from ready
    -- IS TRUE makes this a hash lookup instead of a join.
    where blocked_since is null and (seq in (select min(seq) from ready group by key_type, key_id)) is true),
  selected as (
    select row_location, payload_size, sum(payload_size) over (rows unbounded preceding) as bytes_so_far from (
      select * from claimable
      where (select bool_and(is_plain and coalesce(blocked_since between v_long_ago and clock_timestamp(), true))
          and count(*) <= 2 * (select count(*) from claimable) from ready)
        -- A row that was updated since the scan has another ctid.
        and (not may_be_locked or row_location = (
          select ctid from "public".outbox_tasks where ctid = row_location for no key update skip locked))
      limit p_max_jobs) first_claimable)
  select array(select row_location from selected where bytes_so_far = payload_size or bytes_so_far <= p_max_bytes),
    -- Only the holder of the queue lock creates a block, so only that claim can advance the cursor for blocks.
    least((select no from "public".outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_block_from order by no limit 1),
      case when is_called then last_value + 1 else 1 end),
    case when "public".outbox_has_changed_keys_v1(p_queue, scan_due_from) then scan_due_from end
  into batch, next_block_from, v_changed_since
  from scan_start, "public".outbox_blocked_keys_no_seq;
  keys_changed := v_changed_since is not null;
  if keys_changed then batch := "public".outbox_claim_apply_changes_v1(p_queue, v_changed_since, batch); end if;
  batch := nullif(batch, '{}');
end $$;


--
-- Name: outbox_take_jobs_lock_queue_v1(text, text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_lock_queue_v1(p_queue text, p_policy text, p_is_limited boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  v_queue "public".outbox_queues;
begin
  select * into v_queue from "public".outbox_queues where queue = p_queue for update skip locked;
  if not found then
    -- A timeout must neither undo the acks nor fill the server's log. The handler costs a subtransaction, so only a wait has it.
    begin
      select * into v_queue from "public".outbox_queues where queue = p_queue for update;
    exception when lock_not_available then return false;
    end;
  end if;
  return (v_queue.job_policy = p_policy and v_queue.limited = p_is_limited and not v_queue.paused
    and (v_queue.held_until > now()) is not true) is true;
end $$;


--
-- Name: outbox_take_jobs_skip_locked_v1(text, boolean, integer, bigint, bigint, xid8[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_job record;
  v_payload_bytes bigint := 0;
begin
  bytes := 0;
  for v_job in
    select ctid, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as metadata_size,
      lost_count <= 0 and (aggregate_type = 'outbox-job' or not p_ordered and aggregate_type <> 'outbox-unique') as is_plain
    from "public".outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and status = 'PENDING'
      -- Pass over rows that a concurrent transaction has touched. If that was a claim which has just committed, SKIP LOCKED
      -- would lock the running job until this commit, and its ack would get `busy`. The age matches this transaction and the
      -- 10,000 after it.
      and xmax <> all(p_open_ids::xid[]) and age(xmax) not between -10000 and 0
    order by seq limit p_max_jobs for no key update skip locked
  loop
    -- The batch ends before the first job that needs the general claim, so that such jobs do not starve. The first job
    -- always fits, whatever its size.
    v_payload_bytes := v_payload_bytes + v_job.payload_size;
    exit when not v_job.is_plain or batch is not null and v_payload_bytes > p_max_bytes;
    batch := array_append(batch, v_job.ctid); bytes := bytes + v_job.payload_size + v_job.metadata_size;
  end loop;
end $$;


--
-- Name: outbox_take_jobs_skip_locked_v1(text, boolean, boolean, integer, bigint, bigint, xid8[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_takes_urgent boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_jobs refcursor;
  v_job record;
  v_payload_bytes bigint := 0;
begin
  bytes := 0;
  if p_takes_urgent then
    open v_jobs no scroll for
    select ctid, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as metadata_size,
      lost_count <= 0 as is_plain
    from "public".outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and status = 'PENDING'
      and priority > 0 and aggregate_type = 'outbox-job' and "public".outbox_has_urgent_jobs_index_v1()
      and xmax <> all(p_open_ids::xid[]) and age(xmax) not between -10000 and 0
    order by -priority, seq limit p_max_jobs for no key update skip locked;
  else
    open v_jobs no scroll for
    select ctid, "public".outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as metadata_size,
      lost_count <= 0 and (aggregate_type = 'outbox-job' or not p_ordered and aggregate_type <> 'outbox-unique') as is_plain
    from "public".outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and status = 'PENDING'
      -- Pass over rows that a concurrent transaction has touched. If that was a claim which has just committed, SKIP LOCKED
      -- would lock the running job until this commit, and its ack would get `busy`. The age matches this transaction and the
      -- 10,000 after it.
      and xmax <> all(p_open_ids::xid[]) and age(xmax) not between -10000 and 0
    order by seq limit p_max_jobs for no key update skip locked;
  end if;
  loop
    fetch v_jobs into v_job;
    exit when not found;
    -- The batch ends before the first job that needs the general claim, so that such jobs do not starve. The first job
    -- always fits, whatever its size.
    v_payload_bytes := v_payload_bytes + v_job.payload_size;
    exit when not v_job.is_plain or batch is not null and v_payload_bytes > p_max_bytes;
    batch := array_append(batch, v_job.ctid); bytes := bytes + v_job.payload_size + v_job.metadata_size;
  end loop;
  close v_jobs;
end $$;


--
-- Name: outbox_take_jobs_v1(text, bigint, text, text, boolean, boolean, text[], bigint[], bigint, text, text, bigint, timestamp with time zone, bigint, xid8[], bigint[], timestamp with time zone[], uuid[], bigint[], text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_jobs_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_ordered boolean, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_bytes bigint, p_turn text, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_ids uuid[], p_ack_tokens bigint[], p_results text[]) RETURNS TABLE(outcome text, next_from bigint, next_due_from timestamp with time zone, next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamp with time zone[], next_block_from bigint, next_due_us bigint, limit_wait_us bigint, made_at timestamp with time zone, more boolean, job_count integer, acked_numbers bigint[], acked_queues text[], acked_types text[], acked_retry_counts integer[], acked_seconds double precision[], event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text, event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json, event_destination text, event_created_at timestamp with time zone, event_retry_count integer, event_max_retries integer, event_lost_count integer, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamp with time zone)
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
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_returned_jobs constant int := 16;
  c_max_returned_bytes constant int := 8192;
  -- The sequence must be read before this transaction has an id, and so before the acks.
  v_last_seq bigint := "public".outbox_last_seq_v1();
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_max_jobs int := cardinality(p_workers);
  v_locks_queue boolean := false;
  v_acked record;
  v_watch record;
  v_state record;
  v_from bigint;
  v_selection record;
  v_batch tid[];
  v_bytes bigint;
  v_wait_us bigint;
begin
  v_ignored := pg_current_xact_id();

  -- Stage 1: ack the finished jobs.
  if p_ack_ids <> '{}' then
    v_acked := "public".outbox_complete_jobs_v2(p_ack_ids, p_ack_tokens, p_results);
    acked_numbers := v_acked.job_numbers; acked_queues := v_acked.queues; acked_types := v_acked.job_types;
    acked_retry_counts := v_acked.retry_counts; acked_seconds := v_acked.seconds;
    if v_acked.freed_keys is not null then
      perform "public".outbox_free_keys_v1(v_acked.freed_keys);
      v_locks_queue := true;
    end if;
  end if;
  outcome := 'Declined';
  if coalesce(cardinality(acked_numbers), 0) < cardinality(p_ack_ids)
      or not "public".outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq)
      -- outbox_lease_jobs_v3 explains this lock.
      or not pg_try_advisory_xact_lock_shared(hashtext('public'), hashtext(p_queue)) then
    return next; return;
  end if;

  -- Stage 2: inspect the queue. The snapshot is older than the scans, which can only keep a transaction listed for one more claim.
  v_watch := "public".outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
  v_state := "public".outbox_take_jobs_inspect_v1(
    p_queue, p_policy, p_ordered, v_max_jobs, p_turn, v_watch.scan_from, v_watch.scan_due_from, p_block_from);
  if v_state is null then return next; return; end if;
  -- The cursor stays at the first ready job even if another claim has locked it, because that claim may roll back.
  v_from := least(v_state.first_seq, v_last_seq + 1);

  -- Stage 3: select and lock the jobs. A wait must be short, because it delays the acks.
  v_ignored := set_config('lock_timeout', '200ms', true);
  next_block_from := p_block_from;
  if v_state.needs_queue_lock then
    if not (v_locks_queue and p_queue = all(acked_queues)) then
      v_locks_queue := "public".outbox_take_jobs_lock_queue_v1(p_queue, p_policy, v_state.is_limited);
      if not v_locks_queue then return next; return; end if;
    end if;
    if v_state.is_limited then
      select * into v_max_jobs, v_wait_us from "public".outbox_admit_v1(p_queue, v_max_jobs);
    end if;
    -- Select a job even if none is admitted, so that only a claimable job counts as limited.
    v_selection := "public".outbox_take_jobs_keyed_v1(p_queue, greatest(v_max_jobs, 1), p_bytes, v_from, v_watch.scan_due_from,
      v_watch.watch, v_watch.watch_from, v_watch.watch_due_from, p_block_from);
    v_batch := v_selection.batch; next_block_from := v_selection.next_block_from;
    v_state.has_other_jobs := v_state.has_other_jobs or v_selection.keys_changed;
    if v_batch is null then return next; return; end if;
  elsif v_state.ready_count > 0 then
    v_selection := "public".outbox_take_jobs_skip_locked_v1(
      p_queue, p_ordered, v_state.has_urgent_jobs, v_max_jobs, p_bytes, v_from, v_watch.watch);
    v_batch := v_selection.batch; v_bytes := v_selection.bytes;
    if v_batch is null then return next; return; end if;
  end if;

  -- Stage 4: advance the cursor, and stop if there is nothing to lease.
  next_from := v_from; next_due_from := least(v_state.first_due_at, now());
  next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
  next_due_us := "public".outbox_us_until_v1(v_state.first_due_at);
  if v_batch is null then outcome := 'Empty'; return next; return; end if;
  if v_max_jobs = 0 then outcome := 'Limited'; limit_wait_us := v_wait_us; return next; return; end if;

  -- Stage 5: lease the jobs. The queue lock must not be held during a flush.
  outcome := 'Rows'; job_count := cardinality(v_batch); made_at := clock_timestamp();
  more := v_state.ready_count > job_count or v_state.has_other_jobs;
  return next;
  if v_state.is_limited then perform "public".outbox_spend_tokens_v1(p_queue, job_count); end if;
  if v_locks_queue or job_count > c_max_returned_jobs or v_bytes > c_max_returned_bytes then
    perform from "public".outbox_start_jobs_v1(p_queue, p_token, p_relay, v_batch, p_workers, p_leases_ms, p_ordered, p_keep);
    -- These keys had no blocks, so this is simpler than the same step in outbox_lease_jobs_v3.
    if v_state.needs_queue_lock then
      insert into "public".outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
      select queue, key_type, key_id, seq_from, seq_from, 'no answer yet', claimed_at
      from (select * from "public".outbox_claims where token > p_token and token <= p_token + job_count offset 0) new_claims
      where key_id is not null;
    end if;
    return;
  end if;
  v_ignored := "public".outbox_require_flush_v1();
  return query
    select null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[], null::bigint,
      null::bigint, null::bigint, null::timestamptz, null::boolean, null::int,
      null::bigint[], null::text[], null::text[], null::int[], null::float8[], job.*
    from "public".outbox_start_jobs_v1(p_queue, p_token, p_relay, v_batch, p_workers, p_leases_ms, p_ordered, p_keep) job;
end $$;


--
-- Name: outbox_take_one_job_v1(text, bigint, text, text, boolean, text[], bigint[], text, bigint, timestamp with time zone, bigint, xid8[], bigint[], timestamp with time zone[], uuid, bigint, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_take_one_job_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_id uuid, p_ack_token bigint, p_result text, OUT outcome text, OUT next_from bigint, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_due_us bigint, OUT more boolean, OUT acked_queue text, OUT acked_type text, OUT acked_retry_count integer, OUT acked_seconds double precision, OUT event_seq bigint, OUT event_ctid tid, OUT event_id uuid, OUT event_aggregate_type text, OUT event_aggregate_id text, OUT event_event_type text, OUT event_payload json, OUT event_payload_bytes bytea, OUT event_content_type text, OUT event_headers json, OUT event_destination text, OUT event_created_at timestamp with time zone, OUT event_retry_count integer, OUT event_max_retries integer, OUT event_lost_count integer, OUT event_priority smallint, OUT event_is_hold boolean) RETURNS record
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_result_bytes constant int := 8192;
  -- The sequence must be read before this transaction has an id.
  v_last_seq bigint := "public".outbox_last_seq_v1();
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_now timestamptz := clock_timestamp();
  v_claim record;
  v_watch record;
  v_ready_seqs bigint[];
  v_first_due_at timestamptz;
begin
  outcome := 'Declined';
  v_ignored := pg_current_xact_id();

  -- 1. Ack the finished job, as outbox_complete_jobs_v2 would.
  if p_ack_id is not null then
    select ctid, claimed_at into v_claim from "public".outbox_claims
    where token = p_ack_token and job_id = p_ack_id and keep and key_id is null for update skip locked;
    if not found then return; end if;
    update "public".outbox_tasks set status = 'PUBLISHED', settled_at = v_now, updated_at = v_now, available_at = null,
      receipt = p_result, last_error = nullif(last_error, 'no answer yet')
    where ctid = (
      select ctid from "public".outbox_tasks
      where id = p_ack_id and claim_token = p_ack_token and status = 'PROCESSING' for no key update skip locked)
    returning queue, left(event_type, 255), retry_count, date_part('epoch', v_now - v_claim.claimed_at)
    into acked_queue, acked_type, acked_retry_count, acked_seconds;
    if not found then return; end if;
    delete from "public".outbox_claims where ctid = v_claim.ctid;
  end if;

  -- 2. Inspect the queue, as outbox_take_jobs_inspect_v1 would. outbox_lease_jobs_v3 explains the advisory lock.
  if not "public".outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq)
      or not pg_try_advisory_xact_lock_shared(hashtext('public'), hashtext(p_queue)) then
    return;
  end if;
  v_watch := "public".outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
  select ready_seqs, (
    select available_at from "public".outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at >= v_watch.scan_due_from
      and available_at <= "public".outbox_job_horizon_v1(cardinality(ready_seqs) > 1)
    order by available_at, seq limit 1)
  into v_ready_seqs, v_first_due_at
  from "public".outbox_queues, (select array(
    select seq from "public".outbox_tasks
    where queue = p_queue and seq >= v_watch.scan_from and settled_at is null and available_at is null
    order by seq limit 2) as ready_seqs offset 0) ready
  where queue = p_queue and job_policy = p_policy and ordered and block_after_seq is null and not paused and not limited
    and (held_until > now()) is not true
    and (select no from "public".outbox_blocked_keys where queue = p_queue and no >= p_block_from and released order by no limit 1) is null;
  if not found or v_first_due_at <= now() or least(cardinality(v_ready_seqs), cardinality(p_workers)) > 1
      or "public".outbox_has_changed_keys_v1(p_queue, v_watch.scan_due_from) then
    return;
  end if;

  -- 3. Lease the most urgent or else the first ready job that is not locked, as outbox_start_jobs_v1 would.
  -- outbox_take_jobs_skip_locked_v1 explains the conditions on xmax.
  if v_ready_seqs = '{}' then
    outcome := 'Empty';
  else
    v_ignored := set_config('lock_timeout', '200ms', true);
    update "public".outbox_tasks set status = 'PROCESSING', claim_token = p_token + 1, updated_at = v_now,
      available_at = v_now + p_leases_ms[1] * interval '1 ms', last_error = coalesce(last_error, 'no answer yet'), held_since = null
    where ctid = coalesce((
        select ctid from "public".outbox_tasks
        where queue = p_queue and seq >= v_ready_seqs[1] and settled_at is null and available_at is null and status = 'PENDING'
          and priority > 0 and aggregate_type = 'outbox-job' and "public".outbox_has_urgent_jobs_index_v1()
          and xmax <> all(v_watch.watch::xid[]) and age(xmax) not between -10000 and 0
        order by -priority, seq limit 1 for no key update skip locked), (
        select ctid from "public".outbox_tasks
        where queue = p_queue and seq >= v_ready_seqs[1] and settled_at is null and available_at is null and status = 'PENDING'
          and xmax <> all(v_watch.watch::xid[]) and age(xmax) not between -10000 and 0
        order by seq limit 1 for no key update skip locked))
      and aggregate_type = 'outbox-job' and lost_count <= 0
      and "public".outbox_payload_size_v1(payload, payload_bytes)
        + octet_length(concat(aggregate_id, event_type, content_type, headers, destination)) <= c_max_result_bytes
    returning seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, false
    into event_seq, event_ctid, event_id, event_aggregate_type, event_aggregate_id, event_event_type, event_payload,
      event_payload_bytes, event_content_type, event_headers, event_destination, event_created_at, event_retry_count,
      event_max_retries, event_lost_count, event_priority, event_is_hold;
    if not found then return; end if;
    insert into "public".outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to,
      job_id, worker, lease_ms, keep)
    values (p_token + 1, p_queue, p_relay, v_now, v_now + p_leases_ms[1] * interval '1 ms', 1, event_seq, event_seq,
      event_id, p_workers[1], p_leases_ms[1], p_keep);
    v_ignored := "public".outbox_require_flush_v1();
    outcome := 'Rows';
  end if;

  -- 4. Advance the cursor. It stays at the first ready job even if another claim has locked it, because that claim may roll back.
  next_from := least(v_ready_seqs[1], v_last_seq + 1);
  next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
  more := cardinality(v_ready_seqs) > 1;
  next_due_us := "public".outbox_us_until_v1(v_first_due_at);
end $$;


--
-- Name: outbox_tell_v1(text, text, text, timestamp with time zone, boolean, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_tell_v1(p_relay text, p_version text, p_host text, p_started timestamp with time zone, p_stops boolean, p_report text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  insert into "public".outbox_relays as r (relay, version, host, started_at, stopped_at, report)
  values (p_relay, p_version, p_host, p_started, case when p_stops then clock_timestamp() end, p_report)
  on conflict (relay) do update set version = excluded.version, host = excluded.host, started_at = excluded.started_at,
    seen_at = clock_timestamp(), stopped_at = excluded.stopped_at, report = excluded.report;
$$;


--
-- Name: outbox_tenants_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_tenants_v1() RETURNS SETOF text
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select name from "public".outbox_sources where name <> '' order by name collate "C";
$$;


--
-- Name: outbox_tidy_v1(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_tidy_v1() RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_deleted_tries int; v_deleted_events int; v_deleted_selections int; v_deleted_ages int; v_queue text;
begin
  perform "public".outbox_require_privilege('UPDATE');

  -- Delete old heartbeats, attempts and snoozes.
  delete from "public".outbox_relays where seen_at < now() - interval '1 day';
  delete from "public".outbox_tries where ctid = any(array(
    select ctid from "public".outbox_tries where at < now() - interval '30 days' order by at limit 10000));
  get diagnostics v_deleted_tries = row_count;
  delete from "public".outbox_snoozes where ctid = any(array(
    select ctid from "public".outbox_snoozes where first_at < now() - interval '30 days' order by first_at limit 10000));

  -- Delete the entries of outbox_ages whose event is gone. A trigger usually does that, but none fires if a partition is dropped, for
  -- example. Checking the lowest seq values is enough, because the entries before a leftover one are eventually deleted.
  -- Skip this step under forced row-level security, which may hide existing events from the owner.
  delete from "public".outbox_ages where ctid = any(array(
    select row_location from (select ctid as row_location, * from "public".outbox_ages order by seq limit 10000) age
    where not row_security_active(quote_ident('public') || '.outbox_tasks')
      and (select seq = age.seq and queue = age.queue and settled_at is null from "public".outbox_tasks where id = age.id) is not true));
  get diagnostics v_deleted_ages = row_count;

  -- Delete the lists of the events that old actions have changed.
  delete from "public".outbox_action_events where ctid = any(array(
    select e.row_location from "public".outbox_actions a, lateral (
      select ctid as row_location from "public".outbox_action_events where action = a.no order by id limit 10000) e
    where a.at < now() - interval '90 days' limit 10000));
  get diagnostics v_deleted_events = row_count;

  -- End the abandoned actions, and delete their selections. An action is abandoned if it has not run for 7 days, or if its process
  -- died while it was storing the selection. A move that still holds its queues stays until an operator ends it.
  update "public".outbox_actions set command = null, runner = null
  where command is not null
    and lease_until < now() - case when selected = total then interval '7 days' else interval '10 minutes' end
    and (held_queues is null or "public".outbox_hold_end_v1(what, state, events, total - processed, lease_until) is distinct from 'infinity');
  delete from "public".outbox_action_selection where ctid = any(array(
    select s.row_location from "public".outbox_actions a, lateral (
      select ctid as row_location from "public".outbox_action_selection where action = a.no order by ordinal limit 10000) s
    where a.command is null and a.processed < a.selected limit 10000));
  get diagnostics v_deleted_selections = row_count;

  -- Rebuild the blocks of the keys that plain SQL has changed. Claims usually do that, but a queue may be paused or have no relay.
  for v_queue in
    select queue from "public".outbox_queues
    where queue in (select queue from "public".outbox_changed_keys where changed_at < now() - interval '1 minute')
    for update skip locked
  loop
    perform "public".outbox_rebuild_blocks_v1("public".outbox_take_changed_keys_v1(v_queue, '-infinity', 10000));
  end loop;
  return greatest(v_deleted_tries, v_deleted_events, v_deleted_selections, v_deleted_ages) = 10000;
end $$;


--
-- Name: outbox_transition_v1(tid[], public.outbox_status, text, text, boolean, timestamp with time zone, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_transition_v1(p_rows tid[], p_status public.outbox_status, p_queue text, p_receipt text, p_reset_counts boolean, p_settled_at timestamp with time zone, p_keep_backoff boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  -- Use the clock instead of now(), which is the start of the transaction. A relay's scan cursor tracks a transaction only from
  -- when it has an id, and may have moved past the start time by then.
  v_now timestamptz := clock_timestamp();
  v_is_cancelled_or_discarded boolean := coalesce(p_receipt in ('cancelled', 'discarded'), false);
  -- The triggers for manual changes do not fire while this setting is on.
  v_triggers_off text := set_config('outbox.in_transition', 'on', true);
begin
  if p_status in ('PENDING', 'PROCESSING') then
    -- A row in flight is taken out of its claim. A delayed row keeps its time. In an ordered queue, other rows are parked
    -- (available_at is infinity), so that they cannot overtake earlier events with the same key.
    update "public".outbox_tasks t set status = 'PENDING', queue = coalesce(p_queue, queue),
      available_at = case
        when (last_error is null or p_keep_backoff) and isfinite(available_at) and available_at > v_now then available_at
        when (select not ordered from "public".outbox_queues q where q.queue = coalesce(p_queue, t.queue)) then v_now
        -- An urgent job without a key has no order to keep, and a parked row has no priority.
        when aggregate_type = 'outbox-job' and priority > 0 then v_now
        -- A dead letter that blocks its key is retried alone, like any other blocking event.
        when last_error is not null and (select hold_after = t.seq and not released from "public".outbox_blocked_keys b
          where b.queue = coalesce(p_queue, t.queue) and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          limit 1) then v_now
        else 'infinity' end,
      retry_count = case when p_reset_counts then 0 else retry_count end,
      lost_count = case when p_reset_counts then 0 else lost_count end,
      settled_at = null, failed_at = null, receipt = null, claim_token = null, held_since = null, updated_at = now()
    where ctid = any(p_rows);
  else
    update "public".outbox_tasks set status = p_status, queue = coalesce(p_queue, queue),
      -- A delayed row keeps its time, because it may be restored.
      available_at = case when last_error is null and isfinite(available_at) and available_at > v_now then available_at end,
      settled_at = coalesce(p_settled_at, settled_at, now()),
      failed_at = case when p_status = 'FAILED' and not v_is_cancelled_or_discarded then coalesce(failed_at, now()) end,
      receipt = case when p_status = 'FAILED' or not v_is_cancelled_or_discarded then p_receipt end,
      claim_token = null, held_since = null, updated_at = now()
    where ctid = any(p_rows);
  end if;
  v_triggers_off := set_config('outbox.in_transition', '', true);
end $$;


--
-- Name: outbox_tries_v1(bigint, timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_tries_v1(p_seq bigint, p_since timestamp with time zone) RETURNS TABLE(at timestamp with time zone, error text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('SELECT');
  select t.at, coalesce(t.error, '') from "public".outbox_tries t where t.seq = p_seq and t.at >= p_since order by t.at;
$$;


--
-- Name: outbox_try_lock_rows_v1(tid[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_try_lock_rows_v1(p_rows tid[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  if p_rows is null then return true; end if;
  return cardinality(p_rows) = cardinality(array(
    select ctid from "public".outbox_tasks where ctid = any(p_rows) and status = 'PENDING' for update skip locked));
end $$;


--
-- Name: outbox_try_lock_slot_v1(text, text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_try_lock_slot_v1(p_queue text, p_type text, p_id text) RETURNS boolean
    LANGUAGE sql
    AS $$
  select pg_try_advisory_xact_lock(hashtext('public' || ' key slot'),
    (hashtextextended(p_id, hashtextextended(p_type, hashtextextended(p_queue, 0))) & 255)::int);
$$;


--
-- Name: outbox_undo_action_v1(bigint); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_undo_action_v1(p_action bigint) RETURNS bigint
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
  select "public".outbox_require_privilege('UPDATE');
  update "public".outbox_actions set undone_at = now() where no = p_action and undone_at is null returning no;
$$;


--
-- Name: outbox_unescape_text_v1(text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_unescape_text_v1(p_text text) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare v_prefix constant text := '[unconvertible bytes] ';
begin
  if not starts_with(p_text, v_prefix) then return p_text; end if;
  return convert_from(decode(substr(p_text, length(v_prefix) + 1), 'escape'), getdatabaseencoding());
end $$;


--
-- Name: outbox_unescape_texts_v1(text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_unescape_texts_v1(p_texts text[]) RETURNS text[]
    LANGUAGE plpgsql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  return array(
    select "public".outbox_unescape_text_v1(escaped_text)
    from unnest(p_texts) with ordinality elements(escaped_text, element_number) order by element_number);
end $$;


--
-- Name: outbox_update_holds_v1(text[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_update_holds_v1(p_queues text[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  if p_queues is null then return; end if;
  -- A queue that no relay has served yet may have no row.
  insert into "public".outbox_queues (queue) select * from unnest(p_queues) on conflict do nothing;
  perform from "public".outbox_queues where queue = any(p_queues) order by queue for update;
  update "public".outbox_queues q set held_until = (
    select max("public".outbox_hold_end_v1(what, state, events, total - processed, lease_until)) from "public".outbox_actions
    where command is not null and q.queue = any(held_queues))
  where queue = any(p_queues);
end $$;


--
-- Name: outbox_us_until_v1(timestamp with time zone); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_us_until_v1(p_time timestamp with time zone) RETURNS bigint
    LANGUAGE sql
    AS $$
  select case
    when p_time <= now() then 0 -- Subtracting from -infinity fails before PostgreSQL 17.
    when p_time > now() then greatest(ceil(date_part('epoch', p_time - clock_timestamp()) * 1000000), 0)::bigint end;
$$;


--
-- Name: outbox_wake_lines_v1(text, timestamp with time zone[], bigint[], integer[], boolean[], integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_wake_lines_v1(p_queue text, p_lines timestamp with time zone[], p_from_seqs bigint[], p_limits integer[], p_are_probes boolean[], p_probe_candidates integer) RETURNS TABLE(woken_count integer, last_seq bigint)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare v_rows tid[];
begin
  -- A wake that a crash undoes is repeated.
  perform set_config('synchronous_commit', 'off', true);
  -- Get a transaction id before setting any available_at from the clock, so that the relays' scan cursors track the transaction.
  perform pg_current_xact_id();
  for v_index in 1..cardinality(p_lines) loop
    if p_are_probes[v_index] then
      v_rows := array(
        select ctid from "public".outbox_tasks
        where available_at = p_lines[v_index] and status = 'PENDING' and ctid = any(array(
          select ctid from "public".outbox_tasks
          where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_lines[v_index]
            and last_error is not null
          order by seq desc limit p_probe_candidates))
        order by retry_count, seq desc limit 1 for no key update skip locked);
    else
      v_rows := array(
        select ctid from "public".outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_lines[v_index]
          and seq >= p_from_seqs[v_index] and status = 'PENDING' and last_error is not null
        order by seq limit p_limits[v_index] for no key update skip locked);
    end if;
    return query
    with woken as (
      update "public".outbox_tasks set available_at = (select clock_timestamp()) where ctid = any(v_rows) returning seq)
    select count(*)::int, coalesce(max(seq), 0) from woken;
  end loop;
end $$;


--
-- Name: outbox_watch_list_v1(pg_snapshot, bigint, timestamp with time zone, xid8[], bigint[], timestamp with time zone[]); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_watch_list_v1(p_snapshot pg_snapshot, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], OUT watch xid8[], OUT watch_from bigint[], OUT watch_due_from timestamp with time zone[], OUT scan_from bigint, OUT scan_due_from timestamp with time zone) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  v_id xid8 := pg_snapshot_xmax(p_snapshot);
  v_last_old_id xid8;
  v_old_index int;
begin
  scan_from := p_from; scan_due_from := p_due_from;
  for v_index in 1 .. cardinality(p_watch) loop
    v_last_old_id := greatest(v_last_old_id, p_watch[v_index]);
    continue when not pg_visible_in_snapshot(p_watch[v_index], p_snapshot);
    scan_from := least(scan_from, p_watch_from[v_index]); scan_due_from := least(scan_due_from, p_watch_due_from[v_index]);
  end loop;

  -- The snapshot's own list stops at its xmax, which follows the newest transaction that has ended. The transactions from there up
  -- to this one are open too.
  watch := string_to_array(split_part(p_snapshot::text, ':', 3), ',');
  while v_id < pg_current_xact_id() loop
    watch := watch || v_id; v_id := (v_id::text::bigint + 1)::text;
  end loop;
  watch_from := '{}'; watch_due_from := '{}';
  foreach v_id in array watch loop
    -- Subtransactions can add thousands of new ids. Only a few ids, of top-level transactions, stay listed and need a search.
    v_old_index := case when v_id <= v_last_old_id then array_position(p_watch, v_id) end;
    watch_from := watch_from || coalesce(p_watch_from[v_old_index], p_from);
    watch_due_from := watch_due_from || coalesce(p_watch_due_from[v_old_index], p_due_from);
  end loop;
end $$;


--
-- Name: outbox_with_header_v1(json, text, text, boolean); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_with_header_v1(p_headers json, p_name text, p_value text, p_replace boolean) RETURNS json
    LANGUAGE sql IMMUTABLE
    AS $_$
  select (case
    when headers_text ~ header_pattern
      then case when p_replace then regexp_replace(headers_text, header_pattern, new_header) else headers_text end
    when headers_text ~ '^[[:space:]]*[{][[:space:]]*[}]' then '{' || new_header || '}'
    when headers_text ~ '^[[:space:]]*[{]' then regexp_replace(headers_text, '[}][[:space:]]*$', ',' || new_header || '}')
    else headers_text end)::json
  from (select coalesce(p_headers::text, '{}') as headers_text, format('"%s": *"[[:alnum:]-]*"', p_name) as header_pattern,
    format('"%s":"%s"', p_name, p_value) as new_header) parts;
$_$;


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
-- Name: app_outbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.app_outbox (
    n bigint NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    event_type text,
    payload text NOT NULL,
    status text DEFAULT 'PENDING'::text NOT NULL
);


--
-- Name: app_outbox_n_seq; Type: SEQUENCE; Schema: public; Owner: -
--

CREATE SEQUENCE public.app_outbox_n_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


--
-- Name: app_outbox_n_seq; Type: SEQUENCE OWNED BY; Schema: public; Owner: -
--

ALTER SEQUENCE public.app_outbox_n_seq OWNED BY public.app_outbox.n;


--
-- Name: outbox_action_events; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_action_events (
    action bigint NOT NULL,
    id uuid NOT NULL,
    queue text NOT NULL,
    delivered_at timestamp with time zone,
    receipt text,
    max_seq bigint,
    max_created_at timestamp with time zone
);


--
-- Name: outbox_action_selection; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_action_selection (
    action bigint NOT NULL,
    ordinal bigint NOT NULL,
    id uuid NOT NULL,
    change text NOT NULL,
    target text,
    max_seq bigint,
    max_created_at timestamp with time zone
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: TABLE outbox_action_selection; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_action_selection IS 'Internal. The events that unfinished actions have yet to change.';


--
-- Name: outbox_actions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_actions (
    no bigint NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    who text NOT NULL,
    what text NOT NULL,
    filter text NOT NULL,
    events bigint DEFAULT 0 NOT NULL,
    undone_at timestamp with time zone,
    session_role text DEFAULT SESSION_USER,
    state text,
    error text,
    total bigint,
    selected bigint,
    processed bigint,
    command text,
    interval_us bigint,
    runner bigint,
    lease_until timestamp with time zone,
    held_queues text[]
);


--
-- Name: outbox_actions_no_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.outbox_actions ALTER COLUMN no ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_actions_no_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: outbox_adoptions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_adoptions (
    source text NOT NULL,
    function text NOT NULL,
    options text NOT NULL,
    pending text,
    expressions text NOT NULL,
    adopted_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: outbox_ages; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_ages (
    seq bigint NOT NULL,
    id uuid NOT NULL,
    kind text NOT NULL,
    queue text NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    is_current boolean DEFAULT true NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_cost_delay='0');


--
-- Name: TABLE outbox_ages; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_ages IS 'Internal. The first and the latest failure and snooze of unsettled rows.';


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
    id uuid DEFAULT (((lpad(to_hex(((date_part('epoch'::text, clock_timestamp()) * '1000'::double precision))::bigint), 12, '0'::text) || '7'::text) || substr((gen_random_uuid())::text, 16)))::uuid NOT NULL,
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
-- Name: outbox_deliveries; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.outbox_deliveries AS
 SELECT outbox_tasks.id,
    outbox_tasks.seq,
    outbox_tasks.queue,
    outbox_tasks.destination AS endpoint_id,
    (outbox_tasks.headers ->> 'x-outbox-tenant'::text) AS tenant,
    (outbox_tasks.headers ->> 'x-outbox-origin'::text) AS event_id,
    outbox_tasks.event_type,
        CASE
            WHEN (outbox_tasks.status = 'PUBLISHED'::public.outbox_status) THEN 'delivered'::text
            WHEN (outbox_tasks.status = 'PROCESSING'::public.outbox_status) THEN 'sending'::text
            WHEN (outbox_tasks.failed_at IS NOT NULL) THEN 'failed'::text
            WHEN (outbox_tasks.status = 'FAILED'::public.outbox_status) THEN 'cancelled'::text
            WHEN (outbox_tasks.last_error <> 'waiting for its endpoint'::text) THEN 'retrying'::text
            ELSE 'waiting'::text
        END AS status,
    (outbox_tasks.retry_count + ((outbox_tasks.status = 'PUBLISHED'::public.outbox_status))::integer) AS attempts,
        CASE
            WHEN ((outbox_tasks.status <> 'PUBLISHED'::public.outbox_status) AND (outbox_tasks.last_error <> 'waiting for its endpoint'::text) AND (outbox_tasks.last_error !~~ 'the sink is down%'::text) AND (outbox_tasks.last_error !~~ 'invalid configuration: %'::text)) THEN split_part(outbox_tasks.last_error, '; the event cannot be marked FAILED'::text, 1)
            ELSE NULL::text
        END AS error,
    outbox_tasks.receipt,
    outbox_tasks.created_at,
        CASE
            WHEN ((outbox_tasks.status = 'PENDING'::public.outbox_status) AND (outbox_tasks.available_at < '9000-01-01 00:00:00+00'::timestamp with time zone)) THEN outbox_tasks.available_at
            ELSE NULL::timestamp with time zone
        END AS next_attempt_at,
    outbox_tasks.settled_at AS finished_at
   FROM public.outbox_tasks
  WHERE (outbox_tasks.aggregate_type ~~ 'endpoint:%'::text);


--
-- Name: outbox_endpoints; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_endpoints (
    id text NOT NULL,
    queue text NOT NULL,
    tenant text NOT NULL,
    url text NOT NULL,
    secret text NOT NULL,
    event_types jsonb,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    disabled_at timestamp with time zone,
    failing_since timestamp with time zone,
    last_error text,
    paused_until timestamp with time zone
);


--
-- Name: outbox_forms; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_forms (
    id uuid NOT NULL,
    result text
);


--
-- Name: TABLE outbox_forms; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_forms IS 'Internal. The forms of the web console that have been sent.';


--
-- Name: outbox_identity; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_identity (
    id_offset bigint NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    CONSTRAINT outbox_identity_id_offset_check CHECK (((id_offset >= 0) AND (id_offset <= '281474976710655'::bigint)))
);


--
-- Name: TABLE outbox_identity; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_identity IS 'Internal. What this database adds to the id of an idempotency key. Back it up together with outbox_tasks.';


--
-- Name: outbox_in_flight; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.outbox_in_flight WITH (security_barrier='true') AS
 SELECT
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'id'::text, 'SELECT'::text) THEN outbox_tasks.id
            ELSE NULL::uuid
        END AS id,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'queue'::text, 'SELECT'::text) THEN outbox_tasks.queue
            ELSE NULL::text
        END AS queue,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'aggregate_type'::text, 'SELECT'::text) THEN outbox_tasks.aggregate_type
            ELSE NULL::text
        END AS aggregate_type,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'aggregate_id'::text, 'SELECT'::text) THEN outbox_tasks.aggregate_id
            ELSE NULL::text
        END AS aggregate_id,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'event_type'::text, 'SELECT'::text) THEN outbox_tasks.event_type
            ELSE NULL::text
        END AS event_type,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'payload'::text, 'SELECT'::text) THEN outbox_tasks.payload
            ELSE NULL::json
        END AS payload,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'payload_bytes'::text, 'SELECT'::text) THEN outbox_tasks.payload_bytes
            ELSE NULL::bytea
        END AS payload_bytes,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'content_type'::text, 'SELECT'::text) THEN outbox_tasks.content_type
            ELSE NULL::text
        END AS content_type,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'headers'::text, 'SELECT'::text) THEN outbox_tasks.headers
            ELSE NULL::json
        END AS headers,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'destination'::text, 'SELECT'::text) THEN outbox_tasks.destination
            ELSE NULL::text
        END AS destination,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'status'::text, 'SELECT'::text) THEN outbox_tasks.status
            ELSE NULL::public.outbox_status
        END AS status,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'retry_count'::text, 'SELECT'::text) THEN outbox_tasks.retry_count
            ELSE NULL::integer
        END AS retry_count,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'max_retries'::text, 'SELECT'::text) THEN outbox_tasks.max_retries
            ELSE NULL::integer
        END AS max_retries,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'lost_count'::text, 'SELECT'::text) THEN outbox_tasks.lost_count
            ELSE NULL::integer
        END AS lost_count,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'priority'::text, 'SELECT'::text) THEN outbox_tasks.priority
            ELSE NULL::smallint
        END AS priority,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'last_error'::text, 'SELECT'::text) THEN outbox_tasks.last_error
            ELSE NULL::text
        END AS last_error,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'held_since'::text, 'SELECT'::text) THEN outbox_tasks.held_since
            ELSE NULL::timestamp with time zone
        END AS held_since,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'receipt'::text, 'SELECT'::text) THEN outbox_tasks.receipt
            ELSE NULL::text
        END AS receipt,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'available_at'::text, 'SELECT'::text) THEN outbox_tasks.available_at
            ELSE NULL::timestamp with time zone
        END AS available_at,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'claim_token'::text, 'SELECT'::text) THEN outbox_tasks.claim_token
            ELSE NULL::bigint
        END AS claim_token,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'created_at'::text, 'SELECT'::text) THEN outbox_tasks.created_at
            ELSE NULL::timestamp with time zone
        END AS created_at,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'updated_at'::text, 'SELECT'::text) THEN outbox_tasks.updated_at
            ELSE NULL::timestamp with time zone
        END AS updated_at,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'settled_at'::text, 'SELECT'::text) THEN outbox_tasks.settled_at
            ELSE NULL::timestamp with time zone
        END AS settled_at,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'failed_at'::text, 'SELECT'::text) THEN outbox_tasks.failed_at
            ELSE NULL::timestamp with time zone
        END AS failed_at,
        CASE
            WHEN has_column_privilege(('public.outbox_tasks'::regclass)::oid, 'seq'::text, 'SELECT'::text) THEN outbox_tasks.seq
            ELSE NULL::bigint
        END AS seq,
        CASE
            WHEN has_column_privilege(('public.outbox_claims'::regclass)::oid, 'relay'::text, 'SELECT'::text) THEN outbox_claims.relay
            ELSE NULL::text
        END AS relay,
        CASE
            WHEN has_column_privilege(('public.outbox_claims'::regclass)::oid, 'claimed_at'::text, 'SELECT'::text) THEN outbox_claims.claimed_at
            ELSE NULL::timestamp with time zone
        END AS claimed_at,
        CASE
            WHEN has_column_privilege(('public.outbox_claims'::regclass)::oid, 'lease_until'::text, 'SELECT'::text) THEN outbox_claims.lease_until
            ELSE NULL::timestamp with time zone
        END AS lease_until
   FROM (public.outbox_tasks
     JOIN public.outbox_claims ON ((outbox_claims.token = outbox_tasks.claim_token)))
  WHERE ((outbox_tasks.settled_at IS NULL) AND (NOT public.outbox_is_visible(NULL::uuid, NULL::bigint)) AND public.outbox_is_visible(outbox_tasks.id, outbox_claims.token));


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
-- Name: outbox_overtakes; Type: SEQUENCE; Schema: public; Owner: -
--

CREATE SEQUENCE public.outbox_overtakes
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


--
-- Name: outbox_overtakes; Type: SEQUENCE OWNED BY; Schema: public; Owner: -
--

ALTER SEQUENCE public.outbox_overtakes OWNED BY public.outbox_tasks.claim_token;


--
-- Name: SEQUENCE outbox_overtakes; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON SEQUENCE public.outbox_overtakes IS 'Internal. Counts the times that an event got a new seq while another transaction was writing a similar key.';


--
-- Name: outbox_queues; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_queues (
    queue text NOT NULL,
    paused boolean DEFAULT false NOT NULL,
    ordered boolean,
    job_policy text,
    held_until timestamp with time zone,
    limited boolean DEFAULT false NOT NULL,
    deferred_blocks int8range[],
    unblock_after_no bigint,
    block_after_due_at timestamp with time zone,
    block_after_seq bigint,
    override_max_in_flight bigint,
    override_rate_count bigint,
    override_rate_seconds integer,
    override_by text,
    override_at timestamp with time zone,
    configured_max_in_flight bigint,
    configured_rate_count bigint,
    configured_rate_seconds integer,
    configured_rate_burst bigint
);


--
-- Name: COLUMN outbox_queues.ordered; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.ordered IS 'Internal. Whether the queue was last claimed with ordering = "key". NULL: not claimed yet, which is treated as ordered.';


--
-- Name: COLUMN outbox_queues.job_policy; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.job_policy IS 'The settings of a job queue, as JSON. NULL for other queues.';


--
-- Name: COLUMN outbox_queues.held_until; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.held_until IS 'Until this time, a running cancel stops claims from the queue.';


--
-- Name: COLUMN outbox_queues.limited; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.limited IS 'Whether claims must obey the queue''s row in outbox_limits.';


--
-- Name: COLUMN outbox_queues.deferred_blocks; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.deferred_blocks IS 'Internal. No longer used.';


--
-- Name: COLUMN outbox_queues.unblock_after_no; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.unblock_after_no IS 'Internal. While ordering is being turned off: the last row of outbox_blocked_keys that has been unblocked.';


--
-- Name: COLUMN outbox_queues.block_after_due_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.block_after_due_at IS 'Internal. While ordering is being turned on: the available_at of the last row that has been checked for a retry.';


--
-- Name: COLUMN outbox_queues.block_after_seq; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.block_after_seq IS 'Internal. The seq of the row in block_after_due_at.';


--
-- Name: COLUMN outbox_queues.override_at; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON COLUMN public.outbox_queues.override_at IS 'Internal, like the other override_ and configured_ columns. When outbox limit last changed the override of the queue''s limits.';


--
-- Name: outbox_relays; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_relays (
    relay text NOT NULL,
    version text NOT NULL,
    host text NOT NULL,
    started_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    stopped_at timestamp with time zone,
    report text DEFAULT '{}'::text NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: outbox_schedule_definitions; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_schedule_definitions (
    name text NOT NULL,
    definition text NOT NULL
);


--
-- Name: TABLE outbox_schedule_definitions; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_schedule_definitions IS 'Internal. The settings of each schedule that are in force, as JSON.';


--
-- Name: outbox_schedule_runs; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_schedule_runs (
    name text NOT NULL,
    scheduled_at timestamp with time zone NOT NULL,
    id uuid NOT NULL,
    is_manual boolean NOT NULL,
    enqueued_at timestamp with time zone DEFAULT now() NOT NULL,
    status text DEFAULT 'PENDING'::text NOT NULL,
    settled_at timestamp with time zone,
    failed_at timestamp with time zone,
    retry_count integer DEFAULT 0 NOT NULL
);


--
-- Name: TABLE outbox_schedule_runs; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_schedule_runs IS 'Internal. The recent runs of each schedule.';


--
-- Name: outbox_schedules; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_schedules (
    name text NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    last_tick timestamp with time zone DEFAULT now() NOT NULL,
    last_id uuid,
    revision bigint DEFAULT 0 NOT NULL,
    checked_until timestamp with time zone,
    paused_at timestamp with time zone,
    state text DEFAULT '{}'::text NOT NULL
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: TABLE outbox_schedules; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_schedules IS 'The progress of each cron schedule.';


--
-- Name: outbox_snoozes; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_snoozes (
    seq bigint NOT NULL,
    count bigint DEFAULT 1 NOT NULL,
    first_at timestamp with time zone DEFAULT now() NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    reason text
)
WITH (fillfactor='50');


--
-- Name: TABLE outbox_snoozes; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_snoozes IS 'Internal. The consecutive snoozes of each job.';


--
-- Name: outbox_source_fan_out; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_source_fan_out (
    one boolean DEFAULT true NOT NULL,
    after_seq bigint NOT NULL,
    awaits_endpoints boolean NOT NULL,
    CONSTRAINT outbox_source_fan_out_one_check CHECK (one)
);


--
-- Name: TABLE outbox_source_fan_out; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_source_fan_out IS 'Internal. What fan-out must know about the sources. It has at most one row.';


--
-- Name: outbox_source_rows; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_source_rows (
    source text NOT NULL COLLATE pg_catalog."C",
    seq bigint NOT NULL,
    inserted_us bigint NOT NULL,
    event_id uuid NOT NULL,
    is_delivery boolean DEFAULT false NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


--
-- Name: TABLE outbox_source_rows; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_source_rows IS 'Internal. The events that each row of a source waits for. Back it up together with outbox_tasks.';


--
-- Name: outbox_sources; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_sources (
    name text NOT NULL,
    token bigint NOT NULL,
    seen bigint NOT NULL,
    batch text NOT NULL
);
ALTER TABLE ONLY public.outbox_sources ALTER COLUMN batch SET STORAGE EXTERNAL;


--
-- Name: TABLE outbox_sources; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.outbox_sources IS 'Internal. The latest batch from each source. Back it up together with outbox_tasks.';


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
-- Name: outbox_tries; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_tries (
    seq bigint NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    error text,
    worker text
);

ALTER TABLE ONLY public.outbox_tries REPLICA IDENTITY FULL;


--
-- Name: app_outbox n; Type: DEFAULT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.app_outbox ALTER COLUMN n SET DEFAULT nextval('public.app_outbox_n_seq'::regclass);


--
-- Data for Name: app_outbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.app_outbox (n, aggregate_type, aggregate_id, event_type, payload, status) FROM stdin;
1	Invoice	1	adopted-done-before	{"name":  "adopted-done-before", "n": 1.10}	PUBLISHED
3	Invoice	dead	adopted-dead	{"name":  "adopted-dead", "n": 1.10}	FAILED
2	Invoice	1	adopted-backlog	{"name":  "adopted-backlog", "n": 1.10}	PUBLISHED
4	Invoice	1	adopted-forwarded	{"name":  "adopted-forwarded", "n": 1.10}	PUBLISHED
\.


--
-- Data for Name: outbox_acked; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_acked (queue, job_type, retry_count, seconds) FROM stdin;
mail	job-acked-in-sql	0	50.861491
\.


--
-- Data for Name: outbox_action_events; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_action_events (action, id, queue, delivered_at, receipt, max_seq, max_created_at) FROM stdin;
25	01a2d875-d1ff-74fe-b8bb-9fc4f32373ab	rounds	\N	\N	4088	2027-01-10 11:33:41.855095+00
28	01a2d875-a927-7bd4-bcbc-380932767e6a	hooks	\N	\N	4025	2027-01-10 11:33:31.398699+00
29	01a2d875-c27c-7085-9ac4-69edea66d008	mail	\N	\N	4062	2027-01-10 11:33:37.883729+00
30	01a2d875-c28f-7ce7-a3ee-cee678ad98bb	mail	\N	\N	4063	2027-01-10 11:33:37.902929+00
32	01a2d875-790c-7ab5-a426-034d9b3a4d9c	replays	2027-01-10 11:33:19.097086+00	events@263	4017	2027-01-10 11:33:19.084237+00
32	01a2d875-792e-713f-876b-6b8f96007d93	replays	2027-01-10 11:33:19.122269+00	events@529	4018	2027-01-10 11:33:19.118153+00
49	01a2ff61-08b9-76aa-b052-8c3fc9ca21eb	postgres-events	\N	\N	4152	2027-01-10 11:34:39.03319+00
53	01a2ff61-1c87-7cc0-bb8e-4a7a166f0f06	mysql-events	\N	\N	4163	2027-01-10 11:34:44.103253+00
57	01a2ff61-313b-856f-9fa3-2ab11b166c3b	sqlite-events	\N	\N	4174	2027-01-10 11:34:49.403+00
\.


--
-- Data for Name: outbox_action_selection; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_action_selection (action, ordinal, id, change, target, max_seq, max_created_at) FROM stdin;
32	2	01a2d875-795c-7226-9e8b-1e4e2fd0fccf	replay	\N	4019	2027-01-10 11:33:19.16392+00
32	3	01a2d875-798a-71d6-9b80-c0f5a1e42640	replay	\N	4020	2027-01-10 11:33:19.209734+00
32	4	01a2d875-79ac-71f5-9cf5-1fd999ea143c	replay	\N	4021	2027-01-10 11:33:19.244126+00
32	5	01a2d875-79d2-7306-a4d5-d161fba9fe2b	replay	\N	4022	2027-01-10 11:33:19.281749+00
\.


--
-- Data for Name: outbox_actions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_actions (no, at, who, what, filter, events, undone_at, session_role, state, error, total, selected, processed, command, interval_us, runner, lease_until, held_queues) FROM stdin;
21	2027-01-10 11:33:31.850294+00	uid 0@example	pause	archive	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
1	2027-01-10 11:32:42.593017+00	example-17964	policy	scripts: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
2	2027-01-10 11:32:43.282846+00	example-17979	policy	lost: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
3	2027-01-10 11:32:49.920359+00	relay	policy	ordering-off: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
4	2027-01-10 11:32:49.931273+00	relay	policy	ordering-on: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
5	2027-01-10 11:32:49.939108+00	relay	policy	ranked: {"ordering":"none","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
6	2027-01-10 11:32:49.946135+00	relay	policy	unlimited: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight_per_key":1}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
7	2027-01-10 11:33:13.06142+00	relay	policy	ordering-off: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
8	2027-01-10 11:33:13.076101+00	relay	policy	ordering-on: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
9	2027-01-10 11:33:13.107088+00	relay	policy	unlimited: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
10	2027-01-10 11:33:17.21633+00	relay	policy	throttled: max_in_flight = 5 and rate_limit = "100/s" with rate_burst = 10	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
11	2027-01-10 11:33:17.259694+00	relay	policy	ages: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
12	2027-01-10 11:33:17.268544+00	relay	policy	bulk: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"delete","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
13	2027-01-10 11:33:17.276584+00	relay	policy	cron: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
14	2027-01-10 11:33:17.287444+00	relay	policy	exports: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight_per_key":1}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
15	2027-01-10 11:33:17.299041+00	relay	policy	limited: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight":1,"rate_limit":"600/m","rate_burst":5}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
16	2027-01-10 11:33:17.308723+00	relay	policy	mail: {"ordering":"key","lease":"1h","max_retries":7,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"alert_after_waiting":"3h","alert_after_running":"4h"}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
17	2027-01-10 11:33:17.318662+00	relay	policy	receipts: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
18	2027-01-10 11:33:17.333283+00	relay	policy	reports: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
19	2027-01-10 11:33:17.345171+00	relay	policy	rounds: {"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight_per_key":1}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
20	2027-01-10 11:33:17.356594+00	relay	policy	search: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
23	2027-01-10 11:33:36.353214+00	uid 0@example	run-schedule	paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
24	2027-01-10 11:33:36.623662+00	uid 0@example	pause-schedule	paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
26	2027-01-10 11:33:52.881217+00	example-19109	policy	interrupted: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
31	2027-01-10 11:34:31.314005+00	uid 0@example	pause	throttled	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
33	2027-01-10 11:34:32.722037+00	limits	policy	capped: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight":3}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
34	2027-01-10 11:34:32.725427+00	limits	policy	slowed: {"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
35	2027-01-10 11:34:33.410107+00	uid 0@example	limit	capped: max_in_flight 1 (was 3)	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
36	2027-01-10 11:34:33.473637+00	uid 0@example	limit	slowed: rate_limit 1/h (was off)	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
37	2027-01-10 11:34:33.838152+00	uid 0@example	pause	mysql-paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
38	2027-01-10 11:34:33.887246+00	uid 0@example	pause	mysql-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
40	2027-01-10 11:34:36.294456+00	uid 0@example	resume	mysql-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
41	2027-01-10 11:34:36.861545+00	uid 0@example	pause	sqlite-paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
42	2027-01-10 11:34:36.916403+00	uid 0@example	pause	sqlite-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
44	2027-01-10 11:34:39.11681+00	uid 0@example	resume	sqlite-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
22	2027-01-10 11:33:35.721644+00	uid 0@example	retry-now	--endpoint disabled	0	\N	postgres	done	\N	0	0	0	\N	\N	\N	2027-01-10 11:33:35.730999+00	\N
25	2027-01-10 11:33:48.056145+00	uid 0@example	cancel	--running --id 01a2d875-d1ff-74fe-b8bb-9fc4f32373ab	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:33:48.103665+00	{rounds}
27	2027-01-10 11:34:29.040986+00	uid 0@example	replay	--queue invoices --endpoint late	2	\N	postgres	running	\N	4	0	2	backfill --queue invoices --endpoint late	1000000	8532514739734894423	2027-01-10 11:34:35.045659+00	\N
28	2027-01-10 11:34:30.881268+00	uid 0@example	discard	--id 01a2d875-a927-7bd4-bcbc-380932767e6a	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:30.917599+00	\N
29	2027-01-10 11:34:31.017583+00	uid 0@example	cancel	--running --id 01a2d875-c27c-7085-9ac4-69edea66d008	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:31.057966+00	{mail}
30	2027-01-10 11:34:31.151332+00	uid 0@example	cancel	--running --id 01a2d875-c28f-7ce7-a3ee-cee678ad98bb	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:31.189556+00	{mail}
32	2027-01-10 11:34:31.433376+00	uid 0@example	replay	--queue replays	2	\N	postgres	running	\N	6	6	2	replay --queue replays	1000000	5413059176111725170	2027-01-10 11:34:37.447646+00	\N
39	2027-01-10 11:34:36.215548+00	uid 0@example	retry-now	--queue mysql-events --type source-delivered	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:36.227158+00	\N
43	2027-01-10 11:34:39.074314+00	uid 0@example	retry-now	--queue sqlite-events --type source-delivered	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:39.079731+00	\N
45	2027-01-10 11:34:35.263182+00	blocked-worker-example-11892	policy	blocked: {"ordering":"key","lease":"1h","max_retries":0,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"block","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"version":2}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
46	2027-01-10 11:34:36.153758+00	rescheduled-worker-example-11920	policy	rescheduled: {"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"1day","factor":6.0,"max":"1day","jitter":0.2},"on_failed":"block","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"version":2}	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
47	2027-01-10 11:34:38.832955+00	uid 0@example	pause	postgres-paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
48	2027-01-10 11:34:38.95293+00	uid 0@example	pause	postgres-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
50	2027-01-10 11:34:42.539688+00	uid 0@example	resume	postgres-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
51	2027-01-10 11:34:43.943146+00	uid 0@example	pause	mysql-paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
52	2027-01-10 11:34:44.056409+00	uid 0@example	pause	mysql-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
49	2027-01-10 11:34:42.297649+00	uid 0@example	retry-now	--queue postgres-events --type source-delivered	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:42.309746+00	\N
54	2027-01-10 11:34:47.585328+00	uid 0@example	resume	mysql-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
55	2027-01-10 11:34:49.220526+00	uid 0@example	pause	sqlite-paused	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
56	2027-01-10 11:34:49.385484+00	uid 0@example	pause	sqlite-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
53	2027-01-10 11:34:47.375263+00	uid 0@example	retry-now	--queue mysql-events --type source-delivered	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:47.42029+00	\N
57	2027-01-10 11:34:52.648025+00	uid 0@example	retry-now	--queue sqlite-events --type source-delivered	1	\N	postgres	done	\N	1	1	1	\N	\N	\N	2027-01-10 11:34:52.736024+00	\N
58	2027-01-10 11:34:53.07529+00	uid 0@example	resume	sqlite-fan-out	0	\N	postgres	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: outbox_adoptions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_adoptions (source, function, options, pending, expressions, adopted_at) FROM stdin;
public.app_outbox	"public".outbox_adopt_9a2e18dba05aa293	--preset textbook	status in ('PENDING', 'PROCESSING')	(aggregate_id), (aggregate_type), (event_type), (payload), (status in ('PENDING', 'PROCESSING'))	2027-01-10 11:34:30.726023+00
\.


--
-- Data for Name: outbox_ages; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_ages (seq, id, kind, queue, first_at, last_at, is_current) FROM stdin;
2	01a2d874-eb5c-7cf8-8c82-fef798f19921	failed	lost	2027-01-10 11:32:49.645007+00	2027-01-10 11:32:49.645007+00	t
3	01a2d875-0eb9-73c2-a96a-8131e408217d	failed	ordering-on	2027-01-10 11:32:52.049799+00	2027-01-10 11:32:52.049799+00	t
4090	01a2d875-ea78-75a9-af85-4adca50cd8ee	failed	ages	2027-01-10 11:33:48.17085+00	2027-01-10 11:33:49.309044+00	t
4091	01a2d875-ef4c-727f-b11d-df37ee360d56	snoozed	ages	2027-01-10 11:33:50.392985+00	2027-01-10 11:33:50.392985+00	t
4091	01a2d875-ef4c-727f-b11d-df37ee360d56	failed	ages	2027-01-10 11:33:49.369261+00	2027-01-10 11:33:49.369261+00	f
4092	01a2d875-f35c-7902-b6c1-43d11e12b387	failed	ages	2027-01-10 11:33:51.424059+00	2027-01-10 11:33:51.424059+00	t
4092	01a2d875-f35c-7902-b6c1-43d11e12b387	snoozed	ages	2027-01-10 11:33:50.408887+00	2027-01-10 11:33:50.408887+00	f
4093	01a2d875-f76c-78f3-8715-dad9eb36fb16	failed	ages	2027-01-10 11:33:51.448253+00	2027-01-10 11:33:51.448253+00	t
4095	01a2d875-fbc6-7cbb-9328-ad3ee109e621	snoozed	interrupted	2027-01-10 11:34:04.049851+00	2027-01-10 11:34:04.049851+00	t
2004	01a2d875-311b-7856-bbdf-f3db84e113e7	failed	ordering-on	2027-01-10 11:33:00.675611+00	2027-01-10 11:33:00.675611+00	t
2007	01a2d875-312d-7493-81bc-00cbae00f61a	failed	ordering-off	2027-01-10 11:33:00.764645+00	2027-01-10 11:33:00.764645+00	t
4008	01a2d875-54da-7c95-9917-4a365c75803b	failed	ordering-off	2027-01-10 11:33:09.831788+00	2027-01-10 11:33:09.831788+00	t
4033	57536c8e-6323-89fd-bdb3-bada7c3a7051	failed	customers	2027-01-10 11:33:31.885855+00	2027-01-10 11:33:31.885855+00	t
4043	b9a173c5-cc09-8881-9aed-ff032b58f7e7	failed	partners	2027-01-10 11:33:35.833942+00	2027-01-10 11:33:35.833942+00	t
4058	01a2d875-bdfa-7e81-8c64-f06b15e0a460	failed	mail	2027-01-10 11:33:36.743538+00	2027-01-10 11:33:36.743538+00	t
4059	01a2d875-be0f-76a1-a537-6bf261ab3cc3	snoozed	mail	2027-01-10 11:33:36.758693+00	2027-01-10 11:33:37.833804+00	t
4060	01a2d875-c252-7210-a190-c12f5e9f5714	failed	mail	2027-01-10 11:33:37.865429+00	2027-01-10 11:33:37.865429+00	t
4087	01a2d875-d1ff-783b-9dc6-085b32f7b305	failed	rounds	2027-01-10 11:33:42.88477+00	2027-01-10 11:33:42.88477+00	t
4155	01a2ff61-09b4-788f-b811-d671c8bd10fb	failed	postgres-events	2027-01-10 11:34:40.071135+00	2027-01-10 11:34:40.071135+00	t
4166	01a2ff61-1ce2-70e1-83e3-353aab4bd7e8	failed	mysql-events	2027-01-10 11:34:44.883174+00	2027-01-10 11:34:44.883174+00	t
4177	01a2ff61-31a4-8677-8cd8-d2be8727fd39	failed	sqlite-events	2027-01-10 11:34:50.198861+00	2027-01-10 11:34:50.198861+00	t
\.


--
-- Data for Name: outbox_blocked_keys; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, reason, since, no, round_from, round_to) FROM stdin;
ages	outbox-job	87fe06d8-b7d5-425b-a705-eddeb4fd9749	4090	f	4090	printer is offline	2027-01-10 11:33:48.17085+00	4024	\N	\N
hooks	Order	8	4097	f	4097	HTTP 429 Too Many Requests	2027-01-10 11:34:04.725663+00	4032	\N	\N
ordering-off	Account	visited	2006	t	2007	ledger is locked	2027-01-10 11:33:00.752025+00	1	\N	\N
ages	outbox-job	31ae919a-8057-4522-98db-f6cec66ae8c6	4091	f	4091	snoozed by the worker	2027-01-10 11:33:49.369261+00	4026	\N	\N
ages	outbox-job	edc20b95-8878-414f-95c4-c8e6ff99834a	4092	f	4092	printer is offline	2027-01-10 11:33:50.408887+00	4028	\N	\N
ages	outbox-job	0835c4ce-e7b1-4977-8c2a-1f8600d44b20	4093	f	4093	printer is offline	2027-01-10 11:33:51.448253+00	4030	\N	\N
interrupted	outbox-job	9db7d2e0-575a-41e6-a092-7b929815e2a3	4095	f	4095	snoozed by the worker	2027-01-10 11:34:04.049851+00	4031	\N	\N
replays	Order	replay	4016	t	4017	\N	2027-01-10 11:34:31.446588+00	4033	\N	\N
ordering-off	Account	unvisited	4008	f	4008	ledger is locked	2027-01-10 11:33:09.826027+00	2002	\N	\N
unlimited	Tenant	acme	4012	t	4013	\N	2027-01-10 11:33:11.878665+00	2003	\N	\N
ordering-on	Account	visited	2	t	3	\N	2027-01-10 11:33:15.05225+00	2004	\N	\N
rounds	Tenant	acme	4086	t	4087	\N	2027-01-10 11:33:42.894148+00	4022	4089	4089
mail	Account	cancel	4068	t	4069	no answer yet	2027-01-10 11:33:37.890501+00	4015	\N	\N
customers	endpoint:failing	Order/11	4033	f	4033	HTTP 500 Internal Server Error	2027-01-10 11:33:31.866014+00	4004	\N	\N
partners	endpoint:paused	Invoice/2	4043	f	4043	HTTP 429 Too Many Requests	2027-01-10 11:33:35.816879+00	4006	\N	\N
partners	endpoint:paused	Invoice/3	4045	f	4045	waiting for its endpoint	2027-01-10 11:33:35.865634+00	4007	\N	\N
partners	endpoint:paused	Invoice/4	4047	f	4047	waiting for its endpoint	2027-01-10 11:33:35.908125+00	4008	\N	\N
mail	outbox-job	5a69c5d2-7c03-47a3-be98-6c8737d30ead	4058	f	4058	mail server timed out	2027-01-10 11:33:36.743538+00	4010	\N	\N
mail	outbox-job	abd1f00e-1177-4d15-9e82-6bbf33013ec5	4059	f	4059	snoozed by the worker	2027-01-10 11:33:36.758693+00	4012	\N	\N
mail	Account	retry	4060	f	4060	ledger is locked	2027-01-10 11:33:37.847631+00	4013	\N	\N
mail	Account	running	4061	f	4061	no answer yet	2027-01-10 11:33:37.875045+00	4014	\N	\N
search	outbox-unique	reindex/doc:1	4072	f	4072	no answer yet	2027-01-10 11:33:39.21215+00	4016	\N	\N
exports	Tenant	acme	4078	t	4079	\N	2027-01-10 11:33:40.749775+00	4017	\N	\N
bulk	Batch	1	4082	f	4082	no answer yet	2027-01-10 11:33:41.792376+00	4018	\N	\N
bulk	Batch	2	4083	f	4083	no answer yet	2027-01-10 11:33:41.814571+00	4019	\N	\N
blocked	Account	1	4143	f	4143	exit status 1: printer is offline	2027-01-10 11:34:35.435994+00	4042	\N	\N
rescheduled	Account	1	4147	f	4147	exit status 1: printer is offline	2027-01-10 11:34:36.223574+00	4043	\N	\N
postgres-events	Order	tenant_globex/invalid	4157	f	4157	source row 6 of tenant_globex: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	2027-01-10 11:34:39.438648+00	4044	\N	\N
postgres-events	Order	tenant_globex/dead	4153	f	4153	HTTP 413 Payload Too Large	2027-01-10 11:34:39.105949+00	4045	\N	\N
postgres-events	Order	tenant_globex/retrying	4155	f	4155	HTTP 409 Conflict	2027-01-10 11:34:39.284719+00	4047	\N	\N
mysql-events	Order	invalid	4168	f	4168	source row 6: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	2027-01-10 11:34:44.263176+00	4048	\N	\N
mysql-events	Order	dead	4164	f	4164	HTTP 413 Payload Too Large	2027-01-10 11:34:44.134303+00	4049	\N	\N
mysql-events	Order	retrying	4166	f	4166	HTTP 409 Conflict	2027-01-10 11:34:44.194052+00	4051	\N	\N
sqlite-events	Order	acme/invalid	4179	f	4179	source row 6 of acme: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	2027-01-10 11:34:49.567+00	4052	\N	\N
sqlite-events	Order	acme/dead	4175	f	4175	HTTP 413 Payload Too Large	2027-01-10 11:34:49.448+00	4053	\N	\N
sqlite-events	Order	acme/retrying	4177	f	4177	HTTP 409 Conflict	2027-01-10 11:34:49.508+00	4055	\N	\N
\.


--
-- Data for Name: outbox_changed_keys; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_changed_keys (queue, aggregate_type, aggregate_id, seq, changed_at) FROM stdin;
partners	endpoint:paused	Invoice/1	4041	2027-01-10 11:34:28.830567+00
rescheduled	Account	1	4147	2027-01-10 11:34:36.827558+00
rescheduled	Account	2	4149	2027-01-10 11:34:36.968144+00
\.


--
-- Data for Name: outbox_claims; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to, job_id, worker, lease_ms, keep, key_type, key_id, slot_key_type, slot_key_id) FROM stdin;
3807086098154866679	ages	relay	2027-01-10 11:33:52.505907+00	2027-01-10 12:33:52.505907+00	1	4093	4093	01a2d875-f76c-78f3-8715-dad9eb36fb16	worker	3600000	t	outbox-job	0835c4ce-e7b1-4977-8c2a-1f8600d44b20	\N	\N
134854299297884615	flight	relay	2027-01-10 11:33:52.516073+00	2027-01-10 12:33:52.516073+00	1	4094	4094	\N	\N	\N	\N	\N	\N	\N	\N
1604979072964756649	scripts	example-19830	2027-01-10 11:34:04.678921+00	2027-01-10 12:34:04.678921+00	1	4096	4096	01a2d876-2912-7afe-a6ac-a905601274aa	example-19830	3600000	t	\N	\N	\N	\N
2197188693672996799	mail	relay	2027-01-10 11:33:37.875045+00	2027-01-10 12:33:37.875045+00	1	4061	4061	01a2d875-c26e-7bcc-b4f0-afe8662fb954	worker	3600000	t	Account	running	\N	\N
3964920057505537735	mail	relay	2027-01-10 11:33:37.890501+00	2027-01-10 12:33:37.890501+00	1	4062	4062	01a2d875-c27c-7085-9ac4-69edea66d008	worker	3600000	t	Account	cancel	\N	\N
449724461157623093	mail	relay	2027-01-10 11:33:37.905765+00	2027-01-10 12:33:37.905765+00	1	4063	4063	01a2d875-c28f-7ce7-a3ee-cee678ad98bb	worker	3600000	t	\N	\N	\N	\N
3868433139942210474	mail	relay	2027-01-10 11:33:37.915521+00	2027-01-10 12:33:37.915521+00	1	4064	4064	01a2d875-c295-7575-bace-e1f5d747428c	worker	3600000	t	\N	\N	\N	\N
4196527325798654237	limited	relay	2027-01-10 11:33:38.982568+00	2027-01-10 12:33:38.982568+00	1	4070	4070	01a2d875-c6a4-77f5-aecd-80346cc00c85	worker	3600000	t	\N	\N	\N	\N
3278254550221659895	search	relay	2027-01-10 11:33:39.21215+00	2027-01-10 12:33:39.21215+00	1	4072	4072	01a2d875-c6f6-7338-bb80-b0dea4925a7a	worker	3600000	t	outbox-unique	reindex/doc:1	\N	\N
1467299768227177752	exports	relay	2027-01-10 11:33:40.743691+00	2027-01-10 12:33:40.743691+00	1	4078	4078	01a2d875-cd3d-7da2-8693-3b1cea0b767a	worker	3600000	t	\N	\N	Tenant	acme
2078512942900687270	bulk	relay	2027-01-10 11:33:41.792376+00	2027-01-10 12:33:41.792376+00	1	4082	4082	01a2d875-d1b4-741e-b16b-0762e55c252a	worker	3600000	f	Batch	1	\N	\N
4534171193761457031	bulk	relay	2027-01-10 11:33:41.814571+00	2027-01-10 12:33:41.814571+00	1	4083	4083	01a2d875-d1cd-7568-add8-af15d637dba5	worker	3600000	f	Batch	2	\N	\N
983145359427612691	rounds	relay	2027-01-10 11:33:42.896376+00	2027-01-10 12:33:42.896376+00	1	4088	4088	01a2d875-d1ff-74fe-b8bb-9fc4f32373ab	worker	3600000	t	\N	\N	Tenant	acme
\.


--
-- Data for Name: outbox_endpoints; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_endpoints (id, queue, tenant, url, secret, event_types, created_at, disabled_at, failing_since, last_error, paused_until) FROM stdin;
healthy	customers	acme	https://customer.example/hook	whsec_YSBwdWJsaWMgc2VjcmV0IGZvciB0ZXN0cyBvbmx5Li4=	\N	2027-01-10 11:33:16.905853+00	\N	\N	\N	\N
late	partners	globex	https://customer.example/hook	whsec_YSBwdWJsaWMgc2VjcmV0IGZvciB0ZXN0cyBvbmx5Li4=	\N	2027-01-10 11:34:28.83699+00	\N	\N	\N	\N
disabled	customers	initech	https://customer.example/hook	whsec_YSBwdWJsaWMgc2VjcmV0IGZvciB0ZXN0cyBvbmx5Li4=	\N	2027-01-10 11:33:16.919092+00	2027-01-10 11:33:33.089376+00	\N	HTTP 500 Internal Server Error	\N
failing	customers	globex	https://customer.example/hook	whsec_YSBwdWJsaWMgc2VjcmV0IGZvciB0ZXN0cyBvbmx5Li4=	\N	2027-01-10 11:33:16.918356+00	\N	\N	HTTP 500 Internal Server Error	2027-01-10 11:33:31.891231+00
paused	partners	acme	https://customer.example/hook	whsec_YSBwdWJsaWMgc2VjcmV0IGZvciB0ZXN0cyBvbmx5Li4=	\N	2027-01-10 11:33:16.919667+00	\N	\N	HTTP 429 Too Many Requests	2027-01-10 12:33:35.832742+00
\.


--
-- Data for Name: outbox_forms; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_forms (id, result) FROM stdin;
\.


--
-- Data for Name: outbox_identity; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_identity (id_offset, created_at) FROM stdin;
280223976814164	2027-01-10 11:34:34.512385+00
\.


--
-- Data for Name: outbox_limits; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_limits (queue, max_in_flight, rate_count, rate_seconds, bucket_full_at, rate_burst) FROM stdin;
throttled	5	100	1	2027-01-10 11:33:31.457562+00	10
limited	1	600	60	2027-01-10 11:33:39.081886+00	5
capped	1	\N	\N	2027-01-10 11:34:32.720401+00	\N
slowed	\N	1	3600	2027-01-10 11:34:33.476366+00	\N
\.


--
-- Data for Name: outbox_migrations; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_migrations (version, name, breaking, applied_at) FROM stdin;
1	0001_outbox	t	2027-01-10 11:32:41.633+00
2	0002_claim	f	2027-01-10 11:32:41.633+00
3	0003_claim_unordered	f	2027-01-10 11:32:41.633+00
4	0004_settle	f	2027-01-10 11:32:41.633+00
5	0005_sweep	f	2027-01-10 11:32:41.633+00
6	0006_operate	f	2027-01-10 11:32:41.633+00
7	0007_enqueue	f	2027-01-10 11:32:41.633+00
8	0008_wake_up	f	2027-01-10 11:32:41.633+00
9	0009_guard	f	2027-01-10 11:32:41.633+00
10	0010_functions	f	2027-01-10 11:32:41.633+00
11	0011_functions	f	2027-01-10 11:32:41.633+00
12	0012_functions	f	2027-01-10 11:32:41.633+00
13	0013_operate	f	2027-01-10 11:32:41.633+00
14	0014_functions	f	2027-01-10 11:32:41.633+00
15	0015_triggers	f	2027-01-10 11:32:41.633+00
16	0016_functions	f	2027-01-10 11:32:41.633+00
17	0017_bookkeeping	f	2027-01-10 11:32:41.633+00
18	0018_manual_changes	f	2027-01-10 11:32:41.633+00
19	0019_functions	f	2027-01-10 11:32:41.633+00
20	0020_functions	f	2027-01-10 11:32:41.633+00
21	0021_jobs	f	2027-01-10 11:32:41.633+00
22	0022_functions	f	2027-01-10 11:32:41.633+00
23	0023_functions	f	2027-01-10 11:32:41.633+00
24	0024_durable_actions	f	2027-01-10 11:32:41.633+00
25	0025_functions	f	2027-01-10 11:32:41.633+00
26	0026_functions	f	2027-01-10 11:32:41.633+00
27	0027_limits_and_schedules	f	2027-01-10 11:32:41.633+00
28	0028_functions	f	2027-01-10 11:32:41.633+00
29	0029_running_keys	f	2027-01-10 11:32:41.633+00
30	0030_reused_ids	f	2027-01-10 11:32:41.633+00
31	0031_functions	f	2027-01-10 11:32:41.633+00
32	0032_functions	f	2027-01-10 11:32:41.633+00
33	0033_rate_burst	f	2027-01-10 11:32:41.633+00
34	0034_schedule_state	f	2027-01-10 11:32:41.633+00
35	0035_functions	f	2027-01-10 11:32:41.633+00
36	0036_snoozes	f	2027-01-10 11:32:41.633+00
37	0037_functions	f	2027-01-10 11:32:41.633+00
38	0038_routing	f	2027-01-10 11:32:41.633+00
39	0039_deferred_blocks	f	2027-01-10 11:32:41.633+00
40	0040_functions	f	2027-01-10 11:32:41.633+00
41	0041_bounded_claims	f	2027-01-10 11:32:41.633+00
42	0042_functions	f	2027-01-10 11:32:41.633+00
43	0043_no_deferred_blocks	f	2027-01-10 11:32:41.633+00
44	0044_functions	f	2027-01-10 11:32:41.633+00
45	0045_functions	f	2027-01-10 11:32:41.633+00
46	0046_functions	f	2027-01-10 11:32:41.633+00
47	0047_endpoint_lines	f	2027-01-10 11:32:41.633+00
48	0048_functions	f	2027-01-10 11:32:41.633+00
49	0049_attempt_workers	f	2027-01-10 11:32:41.633+00
50	0050_functions	f	2027-01-10 11:32:41.633+00
51	0051_time_ordered_ids	f	2027-01-10 11:32:41.633+00
52	0052_functions	f	2027-01-10 11:32:41.633+00
53	0053_restricted_view	f	2027-01-10 11:32:41.633+00
54	0054_functions	f	2027-01-10 11:32:41.633+00
55	0055_functions	f	2027-01-10 11:32:41.633+00
56	0056_ages	f	2027-01-10 11:32:41.633+00
57	0057_functions	f	2027-01-10 11:32:41.633+00
58	0058_functions	f	2027-01-10 11:34:32.51103+00
59	0059_sources	f	2027-01-10 11:34:32.51103+00
60	0060_functions	f	2027-01-10 11:34:32.51103+00
61	0061_limit_overrides	f	2027-01-10 11:34:32.51103+00
62	0062_functions	f	2027-01-10 11:34:32.51103+00
63	0063_functions	f	2027-01-10 11:34:32.51103+00
64	0064_source_rows	f	2027-01-10 11:34:34.147186+00
65	0065_functions	f	2027-01-10 11:34:34.147186+00
66	0066_functions	f	2027-01-10 11:34:34.147186+00
67	0067_functions	f	2027-01-10 11:34:34.147186+00
68	0068_identity	f	2027-01-10 11:34:34.147186+00
69	0069_commit_order	f	2027-01-10 11:34:34.147186+00
71	0071_functions	f	2027-01-10 11:34:34.147186+00
72	0072_forms	f	2027-01-10 11:34:34.147186+00
74	0074_functions	f	2027-01-10 11:34:34.147186+00
75	0075_unused_functions	f	2027-01-10 11:34:34.147186+00
76	0076_functions	f	2027-01-10 11:34:34.147186+00
77	0077_functions	f	2027-01-10 11:34:34.147186+00
78	0078_functions	f	2027-01-10 11:34:34.147186+00
70	0070_urgent_jobs	f	2027-01-10 11:34:34.340563+00
73	0073_failed_at	f	2027-01-10 11:34:34.365669+00
\.


--
-- Data for Name: outbox_queues; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_queues (queue, paused, ordered, job_policy, held_until, limited, deferred_blocks, unblock_after_no, block_after_due_at, block_after_seq, override_max_in_flight, override_rate_count, override_rate_seconds, override_by, override_at, configured_max_in_flight, configured_rate_count, configured_rate_seconds, configured_rate_burst) FROM stdin;
scripts	f	t	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
lost	f	t	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
receipts	f	\N	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
mail	f	t	{"ordering":"key","lease":"1h","max_retries":7,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"alert_after_waiting":"3h","alert_after_running":"4h"}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
ranked	f	f	{"ordering":"none","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
rounds	f	f	{"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight_per_key":1}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
ages	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
unlimited	f	f	{"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
ordering-off	f	f	{"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	2000	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
throttled	t	t	\N	\N	t	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
cron	f	\N	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
default	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
interrupted	f	t	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
flight	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
hooks	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
invoices	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
orders	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
replays	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
customers	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
partners	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
archive	t	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
reports	f	t	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
limited	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight":1,"rate_limit":"600/m","rate_burst":5}	\N	t	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
search	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
exports	f	f	{"ordering":"none","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight_per_key":1}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
bulk	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"delete","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
ordering-on	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	f	\N	\N	2027-01-10 12:28:00.644264+00	2002	\N	\N	\N	\N	\N	\N	\N	\N	\N
capped	f	\N	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"max_in_flight":3}	\N	t	\N	\N	\N	\N	1	\N	\N	uid 0@example	2027-01-10 11:34:33.410107+00	3	\N	\N	\N
slowed	f	\N	{"ordering":"key","lease":"1m","max_retries":5,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"skip","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216}	\N	t	\N	\N	\N	\N	\N	1	3600	uid 0@example	2027-01-10 11:34:33.473637+00	\N	\N	\N	\N
blocked	f	t	{"ordering":"key","lease":"1h","max_retries":0,"retry":{"initial":"10s","factor":6.0,"max":"4h","jitter":0.2},"on_failed":"block","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"version":2}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
postgres-paused	t	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
rescheduled	f	t	{"ordering":"key","lease":"1h","max_retries":5,"retry":{"initial":"1day","factor":6.0,"max":"1day","jitter":0.2},"on_failed":"block","published":"keep","keep_for":"1day","failed_keep_for":null,"batch_bytes":16777216,"version":2}	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
mysql-fan-out	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
postgres-events	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
postgres-fan-out	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
sqlite-paused	t	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
mysql-events	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
mysql-paused	t	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
sqlite-fan-out	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
sqlite-events	f	t	\N	\N	f	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: outbox_relays; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_relays (relay, version, host, started_at, seen_at, stopped_at, report) FROM stdin;
example-17964	0.1.3	example	2027-01-10 11:32:42.653871+00	2027-01-10 11:32:42.802255+00	2027-01-10 11:32:42.80221+00	{"queues":{"scripts":{"sink":"workers","delivered":1,"minutes":[[1,0,0,0]],"until":29982131,"jobs":{"workers":{"example-17964":1798927870},"types":{"job-done-command":{"acks":1,"nacks":0,"failed":0,"snoozes":0,"interruptions":0,"durations":{"30":1},"last_error":null}},"waits":{"47":1},"recent_runs":{"example-17964":{"started":1,"failed":0}},"ack_ages":{"job-done-command":[1]}},"idle_seconds":0}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{},"tables":{}}}
example-19109	0.1.3	example	2027-01-10 11:33:52.885888+00	2027-01-10 11:34:04.125949+00	2027-01-10 11:34:04.125895+00	{"queues":{"interrupted":{"sink":"workers","delivered":0,"minutes":[[0,0,1,0]],"until":29982132,"jobs":{"workers":{"example-19109":1798927952},"types":{"job-interrupted":{"acks":0,"nacks":0,"failed":0,"snoozes":1,"interruptions":1,"durations":{},"last_error":null}},"waits":{"47":1},"recent_runs":{"example-19109":{"started":1,"failed":0}}}}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927921},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927946},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961},"ordering-on":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927921},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927946},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961}},"tables":{},"endpoints":{"customers":{"healthy":1,"failing":1,"disabled":1,"outage_seconds":null},"partners":{"healthy":0,"failing":1,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":null}}}
rescheduled-worker-example-11920	0.2.0	example	2027-01-10 11:34:36.182119+00	2027-01-10 11:34:36.399766+00	2027-01-10 11:34:36.399691+00	{"queues":{"rescheduled":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0]],"until":29993014,"failed_attempts":{"29993014":1},"jobs":{"workers":{"rescheduled-worker-example-11920":1799580876},"types":{"postponed-retry":{"acks":0,"nacks":1,"failed":0,"snoozes":0,"interruptions":0,"durations":{"33":1},"last_error":[1799580876,"exit status 1: printer is offline"]}},"waits":{"47":1},"recent_runs":{"rescheduled-worker-example-11920":{"started":1,"failed":1}}}}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{},"history":{"minutes":[],"sizes":{}},"tables":{}}}
example-17979	0.1.3	example	2027-01-10 11:32:43.284416+00	2027-01-10 11:32:43.301137+00	\N	{"queues":{"lost":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0]],"until":29982131,"jobs":{"workers":{"example-17979":1798927871},"types":{},"waits":{}}}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{},"tables":{}}}
relay	0.1.3	example	2027-01-10 11:33:17.367434+00	2027-01-10 11:34:19.149526+00	\N	{"queues":{"ages":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,4,15]],"until":29982132,"failed_attempts":{"29982132":5},"jobs":{"workers":{"worker":1798927939},"types":{"failed-then-running":{"acks":0,"nacks":1,"failed":0,"snoozes":0,"interruptions":0,"durations":{"23":1},"last_error":[1798927939,"printer is offline"]},"failed-then-snoozed":{"acks":0,"nacks":1,"failed":0,"snoozes":1,"interruptions":0,"durations":{"21":1},"last_error":[1798927937,"printer is offline"]},"failed-twice":{"acks":0,"nacks":2,"failed":0,"snoozes":0,"interruptions":0,"durations":{"27":1,"33":1},"last_error":[1798927937,"printer is offline"]},"snoozed-then-failed":{"acks":0,"nacks":1,"failed":0,"snoozes":1,"interruptions":0,"durations":{"25":1},"last_error":[1798927939,"printer is offline"]}},"waits":{"22":2,"25":2,"26":1,"33":1,"35":1,"38":1},"recent_runs":{"worker":{"started":8,"failed":5}}}},"archive":{"sink":"s","delivered":1,"minutes":[[0,0,0,0],[1,0,3,32]],"until":29982132,"published":"keep","idle_seconds":42},"bulk":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,4,22]],"until":29982132,"jobs":{"workers":{"worker":1798927929},"types":{},"waits":{"26":1,"27":1},"recent_runs":{"worker":{"started":2,"failed":0}}}},"cron":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,1,45]],"until":29982132,"jobs":{"workers":{},"types":{},"waits":{}}},"customers":{"sink":"customers","delivered":1,"minutes":[[0,0,0,0],[1,1,2,0]],"until":29982132,"published":"keep","idle_seconds":42},"default":{"sink":"s","delivered":1,"minutes":[[1,0,0,0],[0,0,0,0]],"until":29982132,"published":"keep","idle_seconds":59},"exports":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,4,23]],"until":29982132,"jobs":{"workers":{"worker":1798927928},"types":{},"waits":{"39":1},"recent_runs":{"worker":{"started":1,"failed":0}}}},"flight":{"sink":"hang","delivered":0,"minutes":[[0,0,0,0],[0,0,1,0]],"until":29982132,"published":"keep"},"hooks":{"sink":"hooks","delivered":1,"minutes":[[1,0,0,0],[0,2,0,0]],"until":29982132,"published":"keep","idle_seconds":49,"dead_letter_seconds":[42,42],"dead_letter_series":[42,42]},"invoices":{"sink":"invoices.fan_out","delivered":10,"minutes":[[0,0,0,0],[10,0,0,0]],"until":29982132,"published":"keep","idle_seconds":42},"limited":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,2,24]],"until":29982132,"jobs":{"workers":{"worker":1798927926},"types":{},"waits":{"32":1},"recent_runs":{"worker":{"started":1,"failed":0}}}},"mail":{"sink":"workers","delivered":1,"minutes":[[0,0,0,0],[1,1,12,27]],"until":29982132,"failed_attempts":{"29982132":3},"jobs":{"workers":{"worker":1798927925},"types":{"job-dead":{"acks":0,"nacks":1,"failed":1,"snoozes":0,"interruptions":0,"durations":{"27":1},"last_error":[1798927924,"no such mailbox"]},"job-done-result":{"acks":1,"nacks":0,"failed":0,"snoozes":0,"interruptions":0,"durations":{"22":1},"last_error":null},"job-retrying":{"acks":0,"nacks":1,"failed":0,"snoozes":0,"interruptions":0,"durations":{"22":1},"last_error":[1798927924,"mail server timed out"]},"job-snoozed":{"acks":0,"nacks":0,"failed":0,"snoozes":2,"interruptions":0,"durations":{},"last_error":null},"keyed-retrying":{"acks":0,"nacks":1,"failed":0,"snoozes":0,"interruptions":0,"durations":{"29":1},"last_error":[1798927925,"ledger is locked"]}},"waits":{"19":2,"22":2,"23":2,"24":1,"25":1,"28":1,"30":1,"35":1},"recent_runs":{"worker":{"started":11,"failed":3}},"ack_ages":{"job-done-result":[43]}},"idle_seconds":42},"orders":{"sink":"orders.fan_out","delivered":4,"minutes":[[0,0,0,0],[4,0,0,0]],"until":29982132,"published":"keep","idle_seconds":42},"partners":{"sink":"customers","delivered":1,"minutes":[[0,0,0,0],[1,0,4,0]],"until":29982132,"published":"keep","idle_seconds":42},"ranked":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,0,0]],"until":29982132,"jobs":{"workers":{},"types":{},"waits":{}}},"receipts":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,1,32]],"until":29982132,"jobs":{"workers":{},"types":{},"waits":{}}},"replays":{"sink":"s","delivered":6,"minutes":[[6,0,0,0],[0,0,0,0]],"until":29982132,"published":"keep","idle_seconds":49},"reports":{"sink":"workers","delivered":1,"minutes":[[0,0,0,0],[1,0,0,0]],"until":29982132,"jobs":{"workers":{"worker":1798927924},"types":{"manual-run":{"acks":1,"nacks":0,"failed":0,"snoozes":0,"interruptions":0,"durations":{"31":1},"last_error":null}},"waits":{"37":1},"recent_runs":{"worker":{"started":1,"failed":0}},"ack_ages":{"manual-run":[43]}},"idle_seconds":42},"rounds":{"sink":"workers","delivered":1,"minutes":[[0,0,0,0],[1,0,3,21]],"until":29982132,"failed_attempts":{"29982132":1},"jobs":{"workers":{"worker":1798927934},"types":{"round-done":{"acks":1,"nacks":0,"failed":0,"snoozes":0,"interruptions":0,"durations":{"51":1},"last_error":null},"round-retrying":{"acks":0,"nacks":1,"failed":0,"snoozes":0,"interruptions":0,"durations":{"26":1},"last_error":[1798927930,"export failed"]}},"waits":{"25":1,"51":2},"recent_runs":{"worker":{"started":3,"failed":1}},"ack_ages":{"round-done":[37]}},"idle_seconds":35},"search":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0],[0,0,5,24]],"until":29982132,"jobs":{"workers":{"worker":1798927927},"types":{},"waits":{"39":1},"recent_runs":{"worker":{"started":1,"failed":0}}}},"throttled":{"sink":"s","delivered":1,"minutes":[[0,0,0,0],[1,0,0,0]],"until":29982132,"published":"keep","idle_seconds":42}},"sinks":{"customers":{"kind":"endpoints","error":null,"since":1798927906,"last_outage":null,"within":[0.0031948,0.009539622]},"hang":{"kind":"http","error":null,"since":1798927906,"last_outage":null,"within":null},"hooks":{"kind":"http","error":null,"since":1798927906,"last_outage":null,"within":[0.002218611,0.009539622]},"invoices.fan_out":{"kind":"fan_out","error":null,"since":1798927906,"last_outage":null,"within":[0.006624737,0.013737055],"missing_tenants":[{"target":"partners","header":"tenant","count":1,"last_id":"01a2d875-bb12-7033-ab8e-25b329461658","last_at":1798927923}]},"orders.fan_out":{"kind":"fan_out","error":null,"since":1798927906,"last_outage":null,"within":[0.019781359,0.019781359]},"s":{"kind":"file","error":null,"since":1798927906,"last_outage":null,"within":[0.004600512,0.005520614]}},"stalled":[],"is_worker":false,"schedules":{"active":{"cron":"0 * * * *","timezone":"UTC","queue":"reports","version":"842d856b-1841-80a0-84dc-8b6db74b7643"},"paused":{"cron":"0 * * * *","timezone":"UTC","queue":"reports","version":"9ee28714-5ed7-821d-bcdb-634d725decdc"},"ticker":{"cron":"* * * * * *","timezone":"UTC","queue":"cron","version":"a57dff06-7eae-86bf-a323-44d37ba5bae5"}},"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927952},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927977},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1798927952},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927977},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927952},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927977},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927936},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927961}},"tables":{},"endpoints":{"customers":{"healthy":1,"failing":1,"disabled":1,"outage_seconds":null},"partners":{"healthy":0,"failing":1,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":null}}}
example-19830	0.1.3	example	2027-01-10 11:34:04.514107+00	2027-01-10 11:34:25.733661+00	\N	{"queues":{"scripts":{"sink":"workers","delivered":0,"minutes":[[0,0,1,0]],"until":29982132,"jobs":{"workers":{"example-19830":1798927973},"types":{},"waits":{"47":1},"recent_runs":{"example-19830":{"started":1,"failed":0}}}}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993}},"tables":{},"endpoints":{"customers":{"healthy":1,"failing":1,"disabled":1,"outage_seconds":null},"partners":{"healthy":0,"failing":1,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":null}}}
mailer-example-17878	0.1.3	example	2027-01-10 11:34:04.917644+00	2027-01-10 11:34:24.979453+00	\N	{"queues":{"lost":{"sink":"workers","delivered":0,"minutes":[[0,0,1,90]],"until":29982132,"jobs":{"workers":{},"types":{},"waits":{}}}},"sinks":{},"stalled":[],"is_worker":true,"client_worker":{"language":"Python","pid":17878},"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1798927953},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927978},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1798927968},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1798927993}},"tables":{},"endpoints":{"customers":{"healthy":1,"failing":1,"disabled":1,"outage_seconds":null},"partners":{"healthy":0,"failing":1,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":null}}}
limits	0.1.4	example	2027-01-10 11:34:32.726618+00	2027-01-10 11:34:33.601572+00	2027-01-10 11:34:33.601543+00	{"queues":{"capped":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0]],"until":29985490,"jobs":{"workers":{},"types":{},"waits":{}}},"slowed":{"sink":"workers","delivered":0,"minutes":[[0,0,0,0]],"until":29985490,"jobs":{"workers":{},"types":{},"waits":{}}}},"sinks":{},"stalled":[],"is_worker":false,"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"default":{"seq":4101,"seen_at":1799129421},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"mail":{"seq":4105,"seen_at":1799129421},"orders":{"seq":4104,"seen_at":1799129421},"partners":{"seq":4098,"seen_at":1799129421},"ranked":{"seq":4108,"seen_at":1799129421},"receipts":{"seq":4030,"seen_at":1798927921}},"history":{"minutes":[29985490],"sizes":{"archive":{"29985490":null},"bulk":{"29985490":null},"cron":{"29985490":null},"exports":{"29985490":null},"flight":{"29985490":null},"limited":{"29985490":null},"lost":{"29985490":null},"mail":{"29985490":null},"ordering-off":{"29985490":null},"ordering-on":{"29985490":null},"receipts":{"29985490":null},"rounds":{"29985490":null},"search":{"29985490":null},"unlimited":{"29985490":null}}},"tables":{},"endpoints":{"customers":{"healthy":2,"failing":0,"disabled":1,"outage_seconds":null},"partners":{"healthy":2,"failing":0,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":{"seq":4045,"seen_at":1799129421}}}}
postgres-reader	0.2.0	example	2027-01-10 11:34:40.594606+00	2027-01-10 11:34:41.733268+00	\N	{"queues":{"postgres-events":{"sink":"s","delivered":0,"minutes":[[0,0,4,1]],"until":29993014,"published":"keep"},"postgres-fan-out":{"sink":"postgres-fan-out.fan_out","delivered":0,"minutes":[[0,0,1,1]],"until":29993014,"published":"keep"},"postgres-paused":{"sink":"s","delivered":0,"minutes":[[0,0,3,1]],"until":29993014,"published":"keep"}},"sinks":{"postgres-fan-out.fan_out":{"kind":"fan_out","error":null,"since":1799580881,"last_outage":null,"within":null},"s":{"kind":"http","error":null,"since":1799580881,"last_outage":null,"within":null}},"stalled":[],"is_worker":false,"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"default":{"seq":4101,"seen_at":1799129421},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"mail":{"seq":4105,"seen_at":1799129421},"orders":{"seq":4104,"seen_at":1799129421},"partners":{"seq":4098,"seen_at":1799129421},"ranked":{"seq":4108,"seen_at":1799129421},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"archive":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"flight":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"hooks":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"interrupted":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"mail":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905}},"history":{"minutes":[29993014],"sizes":{"archive":{"29993014":3},"bulk":{"29993014":2},"cron":{"29993014":1},"exports":{"29993014":3},"flight":{"29993014":1},"hooks":{"29993014":1},"interrupted":{"29993014":1},"limited":{"29993014":1},"lost":{"29993014":1},"mail":{"29993014":4},"ordering-off":{"29993014":2},"ordering-on":{"29993014":3},"receipts":{"29993014":1},"rounds":{"29993014":2},"search":{"29993014":4},"unlimited":{"29993014":2}}},"tables":{"public.app_outbox":{"count":0,"is_complete":true,"valid_until":1799580940}},"endpoints":{"customers":{"healthy":2,"failing":0,"disabled":1,"outage_seconds":null},"partners":{"healthy":2,"failing":0,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":{"seq":4045,"seen_at":1799580880}}},"source":{"url":"postgres://postgres@localhost/shop?host=/var/run/postgresql","running_seconds":1,"idle_seconds":1,"lag_seconds":0,"earlier_lag_seconds":null,"error":null,"lease_holder":null,"tenant_count":1}}
blocked-worker-example-11892	0.2.0	example	2027-01-10 11:34:35.384248+00	2027-01-10 11:34:35.564087+00	2027-01-10 11:34:35.564006+00	{"queues":{"blocked":{"sink":"workers","delivered":0,"minutes":[[0,1,0,0]],"until":29993014,"failed_attempts":{"29993014":1},"jobs":{"workers":{"blocked-worker-example-11892":1799580875},"types":{"blocking-dead":{"acks":0,"nacks":1,"failed":1,"snoozes":0,"interruptions":0,"durations":{"32":1},"last_error":[1799580875,"exit status 1: printer is offline"]}},"waits":{"50":1},"recent_runs":{"blocked-worker-example-11892":{"started":1,"failed":1}}},"dead_letter_seconds":[0,0],"dead_letter_series":[0]}},"sinks":{},"stalled":[],"is_worker":true,"observations":{"first_rows":{},"history":{"minutes":[],"sizes":{}},"tables":{}}}
mysql-reader	0.2.0	example	2027-01-10 11:34:45.76905+00	2027-01-10 11:34:46.897255+00	\N	{"queues":{"mysql-events":{"sink":"s","delivered":0,"minutes":[[0,0,4,1]],"until":29993014,"published":"keep"},"mysql-fan-out":{"sink":"mysql-fan-out.fan_out","delivered":0,"minutes":[[0,0,1,1]],"until":29993014,"published":"keep"},"mysql-paused":{"sink":"s","delivered":0,"minutes":[[0,0,3,1]],"until":29993014,"published":"keep"}},"sinks":{"mysql-fan-out.fan_out":{"kind":"fan_out","error":null,"since":1799580886,"last_outage":null,"within":null},"s":{"kind":"http","error":null,"since":1799580886,"last_outage":null,"within":null}},"stalled":[],"is_worker":false,"observations":{"first_rows":{"bulk":{"seq":4084,"seen_at":1798927936},"cron":{"seq":4015,"seen_at":1798927921},"default":{"seq":4101,"seen_at":1799129421},"exports":{"seq":4081,"seen_at":1798927936},"flight":{"seq":4094,"seen_at":1798927941},"limited":{"seq":4071,"seen_at":1798927936},"mail":{"seq":4105,"seen_at":1799129421},"orders":{"seq":4104,"seen_at":1799129421},"partners":{"seq":4098,"seen_at":1799129421},"ranked":{"seq":4108,"seen_at":1799129421},"receipts":{"seq":4030,"seen_at":1798927921}},"backlogs":{"archive":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"flight":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"hooks":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"interrupted":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"mail":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905}},"history":{"minutes":[29993014],"sizes":{"archive":{"29993014":3},"bulk":{"29993014":2},"cron":{"29993014":1},"exports":{"29993014":3},"flight":{"29993014":1},"hooks":{"29993014":1},"interrupted":{"29993014":1},"limited":{"29993014":1},"lost":{"29993014":1},"mail":{"29993014":4},"ordering-off":{"29993014":2},"ordering-on":{"29993014":3},"receipts":{"29993014":1},"rounds":{"29993014":2},"search":{"29993014":4},"unlimited":{"29993014":2}}},"tables":{"public.app_outbox":{"count":0,"is_complete":true,"valid_until":1799580940}},"endpoints":{"customers":{"healthy":2,"failing":0,"disabled":1,"outage_seconds":null},"partners":{"healthy":2,"failing":0,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":{"seq":4045,"seen_at":1799580886}}},"source":{"url":"mysql://root@localhost/shop?socket=/run/mysqld/mysqld.sock","running_seconds":1,"idle_seconds":1,"lag_seconds":0,"earlier_lag_seconds":null,"error":null,"lease_holder":null}}
without-source	0.2.0	example	2027-01-10 11:34:53.266911+00	2027-01-10 11:34:53.907718+00	2027-01-10 11:34:53.907631+00	{"queues":{"sqlite-events":{"sink":"s","delivered":1,"minutes":[[1,0,4,4]],"until":29993014,"published":"keep","idle_seconds":0},"sqlite-fan-out":{"sink":"sqlite-fan-out.fan_out","delivered":1,"minutes":[[1,0,0,0]],"until":29993014,"published":"keep","idle_seconds":0},"sqlite-paused":{"sink":"s","delivered":0,"minutes":[[0,0,4,3]],"until":29993014,"published":"keep"}},"sinks":{"s":{"kind":"http","error":null,"since":1799580893,"last_outage":null,"within":[0.005520614,0.005520614]},"sqlite-fan-out.fan_out":{"kind":"fan_out","error":null,"since":1799580893,"last_outage":null,"within":[0.028485158,0.028485158]}},"stalled":[],"is_worker":false,"observations":{"first_rows":{},"backlogs":{"archive":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"flight":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"hooks":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"interrupted":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"mail":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905}},"history":{"minutes":[29993014],"sizes":{"archive":{"29993014":3},"bulk":{"29993014":2},"cron":{"29993014":1},"exports":{"29993014":3},"flight":{"29993014":1},"hooks":{"29993014":1},"interrupted":{"29993014":1},"limited":{"29993014":1},"lost":{"29993014":1},"mail":{"29993014":4},"ordering-off":{"29993014":2},"ordering-on":{"29993014":3},"receipts":{"29993014":1},"rounds":{"29993014":2},"search":{"29993014":4},"unlimited":{"29993014":2}}},"tables":{"public.app_outbox":{"count":0,"is_complete":true,"valid_until":1799580940}},"endpoints":{"customers":{"healthy":2,"failing":0,"disabled":1,"outage_seconds":null},"partners":{"healthy":2,"failing":0,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":{"seq":4045,"seen_at":1799580893}}}}
sqlite-reader	0.2.0	example	2027-01-10 11:34:51.034663+00	2027-01-10 11:34:52.231381+00	\N	{"queues":{"sqlite-events":{"sink":"s","delivered":0,"minutes":[[0,0,4,1]],"until":29993014,"published":"keep"},"sqlite-fan-out":{"sink":"sqlite-fan-out.fan_out","delivered":0,"minutes":[[0,0,1,1]],"until":29993014,"published":"keep"},"sqlite-paused":{"sink":"s","delivered":0,"minutes":[[0,0,3,1]],"until":29993014,"published":"keep"}},"sinks":{"s":{"kind":"http","error":null,"since":1799580891,"last_outage":null,"within":null},"sqlite-fan-out.fan_out":{"kind":"fan_out","error":null,"since":1799580891,"last_outage":null,"within":null}},"stalled":[],"is_worker":false,"observations":{"first_rows":{},"backlogs":{"archive":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"bulk":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"cron":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"exports":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"flight":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"hooks":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"interrupted":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"limited":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"lost":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"mail":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-off":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"ordering-on":{"is_shrinking":null,"sizes":{"latest":3,"earlier":3,"peak":3,"checkpoint":3,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"receipts":{"is_shrinking":null,"sizes":{"latest":1,"earlier":1,"peak":1,"checkpoint":1,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"rounds":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"search":{"is_shrinking":null,"sizes":{"latest":4,"earlier":4,"peak":4,"checkpoint":4,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905},"unlimited":{"is_shrinking":null,"sizes":{"latest":2,"earlier":2,"peak":2,"checkpoint":2,"checkpoint_at":1799580880},"troughs":{"has_fallen":false,"latest":null,"are_rising":false},"has_timed_out":false,"growth":0,"drain_seconds":null,"valid_until":1799580905}},"history":{"minutes":[29993014],"sizes":{"archive":{"29993014":3},"bulk":{"29993014":2},"cron":{"29993014":1},"exports":{"29993014":3},"flight":{"29993014":1},"hooks":{"29993014":1},"interrupted":{"29993014":1},"limited":{"29993014":1},"lost":{"29993014":1},"mail":{"29993014":4},"ordering-off":{"29993014":2},"ordering-on":{"29993014":3},"receipts":{"29993014":1},"rounds":{"29993014":2},"search":{"29993014":4},"unlimited":{"29993014":2}}},"tables":{"public.app_outbox":{"count":0,"is_complete":true,"valid_until":1799580940}},"endpoints":{"customers":{"healthy":2,"failing":0,"disabled":1,"outage_seconds":null},"partners":{"healthy":2,"failing":0,"disabled":0,"outage_seconds":null}},"idle_lines":{"customers":null,"partners":{"seq":4045,"seen_at":1799580891}}},"source":{"url":"sqlite://tenants/*.db","running_seconds":1,"idle_seconds":1,"lag_seconds":0,"earlier_lag_seconds":null,"error":null,"lease_holder":null,"tenant_count":1}}
\.


--
-- Data for Name: outbox_schedule_definitions; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_schedule_definitions (name, definition) FROM stdin;
active	{"cron":"0 * * * *","queue":"reports","timezone":"UTC","type":"active-tick","payload":"{}","missed":"all","overlap":"allow"}
paused	{"cron":"0 * * * *","queue":"reports","timezone":"UTC","type":"manual-run","payload":"{}","missed":"all","overlap":"allow","max_retries":2}
ticker	{"cron":"* * * * * *","queue":"cron","timezone":"UTC","type":"tick","payload":"{}","missed":"latest","overlap":"skip"}
\.


--
-- Data for Name: outbox_schedule_runs; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_schedule_runs (name, scheduled_at, id, is_manual, enqueued_at, status, settled_at, failed_at, retry_count) FROM stdin;
ticker	2027-01-10 11:33:18+00	47b886d7-f8ec-819f-a6c1-51249329ff35	f	2027-01-10 11:33:18.024477+00	PENDING	\N	\N	0
paused	2027-01-10 11:33:36+00	01a2d875-bc5a-71e4-8587-d889f94d6f76	t	2027-01-10 11:33:36.317419+00	PUBLISHED	2027-01-10 11:33:36.41862+00	\N	0
\.


--
-- Data for Name: outbox_schedules; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_schedules (name, created_at, last_tick, last_id, revision, checked_until, paused_at, state) FROM stdin;
active	2027-01-10 11:33:17.402495+00	2027-01-10 11:33:17.402495+00	\N	10	2027-01-10 11:34:22.001631+00	\N	{"source": "560e9617-db49-8874-800c-0fa887d822d5", "backoff": null, "definition": {"cron": "0 * * * *", "queue": "reports", "version": "842d856b-1841-80a0-84dc-8b6db74b7643", "timezone": "UTC"}, "last_queue": null, "removed_at": null, "rewound_at": null, "source_base": null, "last_skipped": null, "rewound_from": [], "last_enqueued": null, "skipped_ticks": 0, "enqueued_early": [], "in_force_since": "2027-01-10T11:33:17.455308+00:00", "skipping_since": null, "previous_version": null, "is_source_ambiguous": false}
paused	2027-01-10 11:33:17.403271+00	2027-01-10 11:33:17.403271+00	01a2d875-bc5a-71e4-8587-d889f94d6f76	12	2027-01-10 11:34:22.001631+00	2027-01-10 11:33:36.568986+00	{"source": "560e9617-db49-8874-800c-0fa887d822d5", "backoff": null, "definition": {"cron": "0 * * * *", "queue": "reports", "version": "9ee28714-5ed7-821d-bcdb-634d725decdc", "timezone": "UTC"}, "last_queue": "reports", "removed_at": null, "rewound_at": null, "source_base": null, "last_skipped": null, "rewound_from": [], "last_enqueued": "2027-01-10T11:33:36+00:00", "skipped_ticks": 0, "enqueued_early": [], "in_force_since": "2027-01-10T11:33:17.455308+00:00", "skipping_since": null, "previous_version": null, "is_source_ambiguous": false}
ticker	2027-01-10 11:33:17.403724+00	2027-01-10 11:34:27+00	47b886d7-f8ec-819f-a6c1-51249329ff35	80	2027-01-10 11:34:27+00	\N	{"source": "560e9617-db49-8874-800c-0fa887d822d5", "backoff": null, "definition": {"cron": "* * * * * *", "queue": "cron", "version": "a57dff06-7eae-86bf-a323-44d37ba5bae5", "timezone": "UTC"}, "last_queue": "cron", "removed_at": null, "rewound_at": null, "source_base": null, "last_skipped": "2027-01-10T11:34:27+00:00", "rewound_from": [], "last_enqueued": "2027-01-10T11:33:18+00:00", "skipped_ticks": 69, "enqueued_early": [], "in_force_since": "2027-01-10T11:33:17.455308+00:00", "skipping_since": "2027-01-10T11:33:19+00:00", "previous_version": null, "is_source_ambiguous": false}
\.


--
-- Data for Name: outbox_snoozes; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_snoozes (seq, count, first_at, last_at, reason) FROM stdin;
4059	2	2027-01-10 11:33:36.758693+00	2027-01-10 11:33:37.833804+00	quota still used up
4091	1	2027-01-10 11:33:50.392985+00	2027-01-10 11:33:50.392985+00	printer is busy
4092	1	2027-01-10 11:33:50.408887+00	2027-01-10 11:33:50.408887+00	printer is busy
4095	1	2027-01-10 11:34:04.049851+00	2027-01-10 11:34:04.049851+00	the worker shut down before the job finished
\.


--
-- Data for Name: outbox_source_fan_out; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_source_fan_out (one, after_seq, awaits_endpoints) FROM stdin;
t	4151	f
\.


--
-- Data for Name: outbox_source_rows; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_source_rows (source, seq, inserted_us, event_id, is_delivery) FROM stdin;
tenant_globex	1	1799580879033190	01a2ff61-08b9-76aa-b052-8c3fc9ca21eb	f
tenant_globex	2	1799580879105949	01a2ff61-0901-7491-af67-1287781f4e16	f
tenant_globex	3	1799580879189108	01a2ff61-0955-71e2-bc90-9197a9beca36	f
tenant_globex	4	1799580879284719	01a2ff61-09b4-788f-b811-d671c8bd10fb	f
tenant_globex	5	1799580879359897	01a2ff61-09ff-7df0-b513-fc66f334d8b2	f
tenant_globex	6	1799580879438648	01a2ff61-0a4e-767b-9d3c-4cae6b0f347e	f
tenant_globex	7	1799580879524873	01a2ff61-0aa4-73e3-bf5c-542e7b49fc97	f
tenant_globex	8	1799580879590964	0194f3a0-5c00-8633-83aa-98b56697c211	f
tenant_globex	9	1799580879655690	e2eab395-6783-8898-9e23-2ee1ce52d38b	f
tenant_globex	10	1799580880430060	01a2ff61-0e2e-7e75-8465-a010b963f1a4	f
tenant_globex	7	1799580879524873	00000007-dad7-8733-9e84-916a5985495b	f
	1	1799580884103253	01a2ff61-1c87-7cc0-bb8e-4a7a166f0f06	f
	2	1799580884134303	01a2ff61-1ca6-7bb5-a9dd-f041443de764	f
	3	1799580884165992	01a2ff61-1cc5-7f94-b6b3-d66e78025000	f
	4	1799580884194052	01a2ff61-1ce2-70e1-83e3-353aab4bd7e8	f
	5	1799580884222842	01a2ff61-1cfe-7c3e-bc99-981b26669b39	f
	6	1799580884263176	01a2ff61-1d27-70d1-8a80-a951eb17931b	f
	7	1799580884297950	01a2ff61-1d49-7edc-a726-67934a305770	f
	8	1799580884335201	0194f3a0-5c00-7000-8000-000000000001	f
	9	1799580884370219	6c6b911b-c222-8f76-851f-d455b29f1590	f
	10	1799580885597996	01a2ff61-225d-7d8d-87d3-1888c5d9643f	f
	7	1799580884297950	00000007-41a8-85a7-829c-05bdf45b563e	f
acme	1	1799580889403000	01a2ff61-313b-856f-9fa3-2ab11b166c3b	f
acme	2	1799580889448000	01a2ff61-3168-85a6-b836-a5d72142756a	f
acme	3	1799580889469000	01a2ff61-317d-8fd1-9d67-21c4ebfa6d64	f
acme	4	1799580889508000	01a2ff61-31a4-8677-8cd8-d2be8727fd39	f
acme	5	1799580889536000	01a2ff61-31c0-8cf4-b1fb-cb55d2615a60	f
acme	6	1799580889567000	01a2ff61-31df-702d-bf1b-e505261a0ae0	f
acme	7	1799580889599000	01a2ff61-31ff-8610-bee4-f94af3b2340a	f
acme	8	1799580889661000	0194f3a0-5c00-8f74-a52c-a80d798b8b7a	f
acme	9	1799580889723000	01a2ff61-327b-81e3-a80e-7ef738678f44	f
acme	10	1799580890751000	01a2ff61-367f-8584-a571-497a07636eda	f
acme	7	1799580889599000	00000007-5885-8fc8-8fbc-975f85022920	f
\.


--
-- Data for Name: outbox_sources; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_sources (name, token, seen, batch) FROM stdin;
tenant_globex	8753469748101808345	2019966592238580375	[]
	7007145553848852252	6254970580862133148	[]
acme	6551057983733597985	1771494002404761792	[]
\.


--
-- Data for Name: outbox_tasks; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers, destination, status, retry_count, max_retries, lost_count, priority, last_error, held_since, receipt, available_at, claim_token, created_at, updated_at, settled_at, failed_at, seq) FROM stdin;
01a2d874-e915-7e0b-98b0-a8d89fd27949	scripts	outbox-job	e8229d68-8c1b-47e3-9eef-adf0df7f6157	job-done-command	{"name":  "job-done-command", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	sent 3 mails	\N	2548515861627341879	2027-01-10 11:32:42.221801+00	2027-01-10 11:32:42.761975+00	2027-01-10 11:32:42.761975+00	\N	1
01a2d875-5cca-7a51-a47e-6429a5a662c8	unlimited	Tenant	acme	unlimited-done	{"name":  "unlimited-done", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	\N	\N	650698323005591600	2027-01-10 11:33:11.849751+00	2027-01-10 11:33:12.889601+00	2027-01-10 11:33:12.889601+00	\N	4012
01a2d875-fba3-70ca-be43-d6183abdd61f	flight	Order	flight	in-flight	{"name":  "in-flight", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	\N	\N	\N	\N	134854299297884615	2027-01-10 11:33:52.514599+00	2027-01-10 11:33:52.516073+00	\N	\N	4094
01a2d876-8e6c-7c95-b7c9-ebb6570ca90f	flight	Order	flight	behind-flight	{"name":  "behind-flight", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.09167+00	2027-01-10 11:34:30.09167+00	\N	\N	4100
01a2d876-8e71-717b-9f32-a166783ebc5d	default	Order	6	waiting	{"name":  "waiting", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.097048+00	2027-01-10 11:34:30.097048+00	\N	\N	4101
01a2d876-8e79-7fd9-864c-7eec25fbe119	throttled	Order	5	throttled-waiting	{"name":  "throttled-waiting", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.105272+00	2027-01-10 11:34:30.105272+00	\N	\N	4103
01a2d876-8e7a-7063-a4c0-3d18cc2f8fb5	orders	Order	10	not-copied	{"name":  "not-copied", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.105773+00	2027-01-10 11:34:30.105773+00	\N	\N	4104
01a2d876-8e7a-7465-9c5c-bad7fc421ba6	mail	outbox-job	e48eb278-2634-4989-9f96-757b8183d553	job-waiting	{"name":  "job-waiting", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.10631+00	2027-01-10 11:34:30.10631+00	\N	\N	4105
4dcd7a95-cc21-80dc-a9c7-a9e3a728020a	partners	endpoint:late	Invoice/6	missed-1	{"name":  "missed-1", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-bb3e-7b36-9481-5f66f442d144","x-outbox-tenant":"globex"}	late	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:29.045044+00	2027-01-10 11:34:29.045044+00	\N	\N	4098
5a18dbd5-a834-8aaa-8bf6-1d3ece6694a1	partners	endpoint:late	Invoice/6	missed-2	{"name":  "missed-2", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-bb6b-7d84-bc31-a50145f34013","x-outbox-tenant":"globex"}	late	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.046009+00	2027-01-10 11:34:30.046009+00	\N	\N	4099
01a2d874-eb5c-7cf8-8c82-fef798f19921	lost	outbox-job	f498d32d-4a6d-41c7-b44b-24351ba36834	job-lost-once	{"name":  "job-lost-once", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	1	0	no answer yet	\N	\N	2027-01-10 11:32:49.662631+00	\N	2027-01-10 11:32:42.811938+00	2027-01-10 11:32:49.645007+00	\N	\N	2
01a2d875-ea78-75a9-af85-4adca50cd8ee	ages	outbox-job	87fe06d8-b7d5-425b-a705-eddeb4fd9749	failed-twice	{"name":  "failed-twice", "n": 1.10}	\N	\N	\N	\N	PENDING	2	\N	0	0	printer is offline	\N	\N	2027-01-10 12:33:49.327649+00	\N	2027-01-10 11:33:48.119308+00	2027-01-10 11:33:49.309044+00	\N	\N	4090
01a2d875-0eb9-73c2-a96a-8131e408217d	ordering-on	Account	visited	visited-retrying	{"name":  "visited-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	ledger is locked	\N	\N	2027-01-10 12:22:52.072785+00	\N	2027-01-10 11:32:51.864391+00	2027-01-10 11:32:52.049799+00	\N	\N	3
01a2d875-f35c-7902-b6c1-43d11e12b387	ages	outbox-job	edc20b95-8878-414f-95c4-c8e6ff99834a	snoozed-then-failed	{"name":  "snoozed-then-failed", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	printer is offline	\N	\N	2027-01-10 12:33:51.433524+00	\N	2027-01-10 11:33:50.396187+00	2027-01-10 11:33:51.424059+00	\N	\N	4092
01a2d875-f76c-78f3-8715-dad9eb36fb16	ages	outbox-job	0835c4ce-e7b1-4977-8c2a-1f8600d44b20	failed-then-running	{"name":  "failed-then-running", "n": 1.10}	\N	\N	\N	\N	PROCESSING	1	\N	0	0	printer is offline	\N	\N	2027-01-10 12:33:52.505907+00	3807086098154866679	2027-01-10 11:33:51.435802+00	2027-01-10 11:33:52.505907+00	\N	\N	4093
01a2d876-2912-7afe-a6ac-a905601274aa	scripts	outbox-job	76405168-de18-4820-a26c-749f493659ce	job-running-killed	{"name":  "job-running-killed", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:34:04.678921+00	1604979072964756649	2027-01-10 11:34:04.145436+00	2027-01-10 11:34:04.678921+00	\N	\N	4096
01a2d876-8e76-7a30-bfd9-f7acd2e481c8	default	Order	7	delayed-far	{"name":  "delayed-far", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2037-01-07 11:34:30.101409+00	\N	2027-01-10 11:34:30.102086+00	2027-01-10 11:34:30.102086+00	\N	\N	4102
01a2d875-ef4c-727f-b11d-df37ee360d56	ages	outbox-job	31ae919a-8057-4522-98db-f6cec66ae8c6	failed-then-snoozed	{"name":  "failed-then-snoozed", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	snoozed by the worker	2027-01-10 11:33:50.392985+00	\N	2027-01-10 12:33:50.393696+00	\N	2027-01-10 11:33:49.356138+00	2027-01-10 11:33:50.392985+00	\N	\N	4091
01a2d875-fbc6-7cbb-9328-ad3ee109e621	interrupted	outbox-job	9db7d2e0-575a-41e6-a092-7b929815e2a3	job-interrupted	{"name":  "job-interrupted", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	snoozed by the worker	2027-01-10 11:34:04.049851+00	\N	2027-01-10 11:34:04.095529+00	\N	2027-01-10 11:33:52.550168+00	2027-01-10 11:34:04.049851+00	\N	\N	4095
01a2d875-78e1-71d1-9c59-8f106e37aa2d	default	Order	1	delivered	{"name":  "delivered", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@0	\N	2673131472622008158	2027-01-10 11:33:19.040135+00	2027-01-10 11:33:19.068974+00	2027-01-10 11:33:19.068974+00	\N	4016
01a2d876-90f3-7755-be0d-6798c89df10a	default	Invoice	dead	adopted-dead	\N	\\x7b226e616d65223a20202261646f707465642d64656164222c20226e223a20312e31307d	\N	\N	\N	FAILED	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.726023+00	2027-01-10 11:34:30.726023+00	2027-01-10 11:34:30.726023+00	2027-01-10 11:34:30.726023+00	4113
01a2d876-8e81-7ea5-979b-9e68017a3283	ranked	outbox-job	5a2ac826-c9f0-441e-8548-e10e81114b5c	job-ordinary	{"name":  "job-ordinary", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.112988+00	2027-01-10 11:34:30.112988+00	\N	\N	4108
01a2d876-8e85-788a-b2f5-ae83f4f1d3b7	ranked	outbox-job	36030cca-af62-4fd1-b115-b6099538f470	job-urgent	{"name":  "job-urgent", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	5	\N	\N	\N	\N	\N	2027-01-10 11:34:30.117106+00	2027-01-10 11:34:30.117106+00	\N	\N	4109
01a2d876-8e86-7af0-b6e0-b187655dd34f	unstarted	outbox-job	cd66ffd6-03c3-4b89-a547-80031e73598e	job-without-policy	{"name":  "job-without-policy", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.118049+00	2027-01-10 11:34:30.118049+00	\N	\N	4110
01a2d876-9113-7e03-82ce-94ede233e89d	default	Invoice	1	adopted-forwarded	\N	\\x7b226e616d65223a20202261646f707465642d666f72776172646564222c20226e223a20312e31307d	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.77005+00	2027-01-10 11:34:30.77005+00	\N	\N	4115
01a2d876-90fa-7fb0-a318-6ddc22376398	default	Invoice	1	adopted-backlog	\N	\\x7b226e616d65223a20202261646f707465642d6261636b6c6f67222c20226e223a20312e31307d	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:30.726023+00	2027-01-10 11:34:30.726023+00	\N	\N	4114
01a2d875-312c-7234-b96e-f4d65792bff8	ordering-on	Account	visited	behind-visited	{"name":  "behind-visited", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:00.68359+00	2027-01-10 11:33:00.68359+00	\N	\N	2005
01a2d875-312c-79ef-8498-6c70b2a59de1	ordering-on	Account	unvisited	behind-unvisited	{"name":  "behind-unvisited", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:00.684352+00	2027-01-10 11:33:00.684352+00	\N	\N	2006
01a2d875-790c-7ab5-a426-034d9b3a4d9c	replays	Order	replay	replay-1	{"name":  "replay-1", "n": 1.10}	\N	\N	{"x-outbox-replay":"32"}	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:19.084237+00	2027-01-10 11:34:31.446588+00	\N	\N	4017
01a2d875-54ea-78d2-9620-b1d412071ae7	ordering-off	Account	visited	behind-visited	{"name":  "behind-visited", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:09.834176+00	2027-01-10 11:33:09.839371+00	\N	\N	4009
01a2d875-54eb-7ed2-b416-e7be72a5c151	ordering-off	Account	unvisited	behind-unvisited	{"name":  "behind-unvisited", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:09.835017+00	2027-01-10 11:33:09.839371+00	\N	\N	4010
01a2d875-58da-780a-9548-6ebc463d4eed	ordering-on	Account	other	other-key	{"name":  "other-key", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:10.842208+00	2027-01-10 11:33:10.842208+00	\N	\N	4011
01a2d875-5ce7-72ae-9f70-9d96c5414807	unlimited	Tenant	acme	unlimited-parked-1	{"name":  "unlimited-parked-1", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:11.878665+00	2027-01-10 11:33:11.880011+00	\N	\N	4013
01a2d875-5ce7-7e1f-9179-27dde7621eeb	unlimited	Tenant	acme	unlimited-parked-2	{"name":  "unlimited-parked-2", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:11.879194+00	2027-01-10 11:33:11.880011+00	\N	\N	4014
47b886d7-f8ec-819f-a6c1-51249329ff35	cron	outbox-schedule	ticker	tick	{}	\N	\N	{"scheduled-at":"2027-01-02T22:11:46Z"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:18.024477+00	2027-01-10 11:33:18.024477+00	\N	\N	4015
01a2d876-8e7b-757e-96dc-9dc37f601458	mail	outbox-job	b1d1b194-bc6f-4bb8-909f-11ae19129e56	job-delayed-due	{"name":  "job-delayed-due", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 12:34:30.106609+00	\N	2027-01-10 11:34:30.106892+00	2027-01-10 11:34:30.106892+00	\N	\N	4106
01a2d876-8e7c-7a08-a374-c011592d9c1e	mail	outbox-job	a79d3bc7-58f0-4aad-9455-9e4ca692cbf8	job-delayed-far	{"name":  "job-delayed-far", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2037-01-07 11:34:30.107436+00	\N	2027-01-10 11:34:30.107692+00	2027-01-10 11:34:30.107692+00	\N	\N	4107
01a2d875-311b-7856-bbdf-f3db84e113e7	ordering-on	Account	unvisited	unvisited-retrying	{"name":  "unvisited-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	ledger is locked	\N	\N	2027-01-10 12:33:00.676351+00	\N	2027-01-10 11:33:00.666574+00	2027-01-10 11:33:00.675611+00	\N	\N	2004
01a2d875-312d-7493-81bc-00cbae00f61a	ordering-off	Account	visited	visited-retrying	{"name":  "visited-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	ledger is locked	\N	\N	2027-01-10 12:23:00.767552+00	\N	2027-01-10 11:33:00.684855+00	2027-01-10 11:33:00.764645+00	\N	\N	2007
01a2d875-54da-7c95-9917-4a365c75803b	ordering-off	Account	unvisited	unvisited-retrying	{"name":  "unvisited-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	ledger is locked	\N	\N	2027-01-10 12:33:09.832431+00	\N	2027-01-10 11:33:09.818121+00	2027-01-10 11:33:09.831788+00	\N	\N	4008
01a2d875-a927-7bd4-bcbc-380932767e6a	hooks	Order	4	discarded	{"name":  "discarded", "n": 1.10}	\N	\N	\N	\N	FAILED	1	0	0	0	HTTP 422 Unprocessable Entity	\N	discarded	\N	\N	2027-01-10 11:33:31.398699+00	2027-01-10 11:34:30.885995+00	2027-01-10 11:34:30.885995+00	\N	4025
01a2d875-795c-7226-9e8b-1e4e2fd0fccf	replays	Order	replay	replay-3	{"name":  "replay-3", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@795	\N	3622119912917267682	2027-01-10 11:33:19.16392+00	2027-01-10 11:33:19.17915+00	2027-01-10 11:33:19.17915+00	\N	4019
01a2d875-a952-7200-8155-3c857e727352	throttled	Order	5	throttled-delivered	{"name":  "throttled-delivered", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@1858	\N	1287197696352407132	2027-01-10 11:33:31.441848+00	2027-01-10 11:33:31.457037+00	2027-01-10 11:33:31.457037+00	\N	4026
01a2d875-798a-71d6-9b80-c0f5a1e42640	replays	Order	replay	replay-4	{"name":  "replay-4", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@1060	\N	286668456314839841	2027-01-10 11:33:19.209734+00	2027-01-10 11:33:19.228988+00	2027-01-10 11:33:19.228988+00	\N	4020
01a2d875-79ac-71f5-9cf5-1fd999ea143c	replays	Order	replay	replay-5	{"name":  "replay-5", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@1326	\N	2123332079123934717	2027-01-10 11:33:19.244126+00	2027-01-10 11:33:19.253786+00	2027-01-10 11:33:19.253786+00	\N	4021
01a2d875-79d2-7306-a4d5-d161fba9fe2b	replays	Order	replay	replay-6	{"name":  "replay-6", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	events@1592	\N	929176295189962567	2027-01-10 11:33:19.281749+00	2027-01-10 11:33:19.295884+00	2027-01-10 11:33:19.295884+00	\N	4022
01a2d875-79f6-79fe-9ebf-5f2dec6f1d56	hooks	Order	2	hook-delivered	{"name":  "hook-delivered", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	200	\N	3263332747654130608	2027-01-10 11:33:19.318093+00	2027-01-10 11:33:19.324368+00	2027-01-10 11:33:19.324368+00	\N	4023
01a2d875-a97f-739d-b0b4-c8214f818a12	orders	Order	10	copied-delivered	{"name":  "copied-delivered", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	archive, customers, receipts	\N	2143386701073717133	2027-01-10 11:33:31.486567+00	2027-01-10 11:33:31.517002+00	2027-01-10 11:33:31.517002+00	\N	4027
00000fbb-f5d3-8342-be96-dcc20a4347e0	archive	Order	10	copied-delivered	{"name":  "copied-delivered", "n": 1.10}	\N	\N	{"tenant":"acme","x-outbox-origin":"01a2d875-a97f-739d-b0b4-c8214f818a12"}	\N	PUBLISHED	0	\N	0	0	\N	\N	events@2143	\N	1025084248319943913	2027-01-10 11:33:31.504995+00	2027-01-10 11:33:31.531364+00	2027-01-10 11:33:31.531364+00	\N	4028
2404a880-448c-86f0-a29a-c4f21b43a167	customers	endpoint:healthy	Order/10	copied-delivered	{"name":  "copied-delivered", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-a97f-739d-b0b4-c8214f818a12","x-outbox-tenant":"acme"}	healthy	PUBLISHED	0	\N	0	0	\N	\N	200	\N	3692978336826048021	2027-01-10 11:33:31.504995+00	2027-01-10 11:33:31.533216+00	2027-01-10 11:33:31.533216+00	\N	4029
01a2d875-aaee-7f70-897e-c78dc02fe83c	orders	Order	11	copied-retrying	{"name":  "copied-retrying", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	archive, customers	\N	886995564634055794	2027-01-10 11:33:31.853986+00	2027-01-10 11:33:31.88321+00	2027-01-10 11:33:31.88321+00	\N	4031
01a2d875-ab3e-7619-bf8a-70b34339b9eb	orders	Order	11	copied-parked	{"name":  "copied-parked", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	archive, customers	\N	3167624072945047710	2027-01-10 11:33:31.93368+00	2027-01-10 11:33:31.985027+00	2027-01-10 11:33:31.985027+00	\N	4034
01a2d875-a8ff-74b3-8727-3ea67d90fb3c	hooks	Order	3	dead-letter	{"name":  "dead-letter", "n": 1.10}	\N	\N	\N	\N	FAILED	1	0	0	0	HTTP 422 Unprocessable Entity	\N	\N	\N	\N	2027-01-10 11:33:31.358627+00	2027-01-10 11:33:31.372043+00	2027-01-10 11:33:31.372043+00	2027-01-10 11:33:31.372043+00	4024
01a2d875-792e-713f-876b-6b8f96007d93	replays	Order	replay	replay-2	{"name":  "replay-2", "n": 1.10}	\N	\N	{"x-outbox-replay":"32"}	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:19.118153+00	2027-01-10 11:34:32.447945+00	\N	\N	4018
00000fbb-5e07-80f4-8715-4ad764279562	receipts	Order	10	copied-delivered	{"name":  "copied-delivered", "n": 1.10}	\N	\N	{"tenant":"acme","x-outbox-origin":"01a2d875-a97f-739d-b0b4-c8214f818a12"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:31.504995+00	2027-01-10 11:33:31.504995+00	\N	\N	4030
00000fbf-0cec-8094-8703-1fdd734bc89c	archive	Order	11	copied-retrying	{"name":  "copied-retrying", "n": 1.10}	\N	\N	{"tenant":"globex","x-outbox-origin":"01a2d875-aaee-7f70-897e-c78dc02fe83c"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:31.866014+00	2027-01-10 11:33:31.866014+00	\N	\N	4032
00000fc2-112a-84e0-9459-d7063acfcec9	archive	Order	11	copied-parked	{"name":  "copied-parked", "n": 1.10}	\N	\N	{"tenant":"globex","x-outbox-origin":"01a2d875-ab3e-7619-bf8a-70b34339b9eb"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:31.94821+00	2027-01-10 11:33:31.94821+00	\N	\N	4035
57536c8e-6323-89fd-bdb3-bada7c3a7051	customers	endpoint:failing	Order/11	copied-retrying	{"name":  "copied-retrying", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-aaee-7f70-897e-c78dc02fe83c","x-outbox-tenant":"globex"}	failing	PENDING	1	\N	0	0	HTTP 500 Internal Server Error	\N	\N	2027-01-10 12:23:26.507498+00	\N	2027-01-10 11:33:31.866014+00	2027-01-10 11:33:31.885855+00	\N	\N	4033
01a2d875-abb2-7527-bf66-3aa24043baa8	orders	Order	12	copied-dead	{"name":  "copied-dead", "n": 1.10}	\N	\N	{"tenant":"initech"}	\N	PUBLISHED	0	\N	0	0	\N	\N	archive, customers	\N	3169068497373004699	2027-01-10 11:33:32.049276+00	2027-01-10 11:33:32.058782+00	2027-01-10 11:33:32.058782+00	\N	4037
01a2d875-baeb-7295-87e1-26f290a2908f	invoices	Invoice	3	behind-line	{"name":  "behind-line", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	partners	\N	4582212768903289800	2027-01-10 11:33:35.94646+00	2027-01-10 11:33:35.967069+00	2027-01-10 11:33:35.967069+00	\N	4048
01a2d875-ba26-74b0-888c-9ea761da9fb6	invoices	Invoice	1	resent	{"name":  "resent", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	partners	\N	2082465279462654662	2027-01-10 11:33:35.749074+00	2027-01-10 11:33:35.777149+00	2027-01-10 11:33:35.777149+00	\N	4040
01a2d875-ba5e-7119-920a-af5c024d00b6	invoices	Invoice	2	line-throttled	{"name":  "line-throttled", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	partners	\N	2992588491688617476	2027-01-10 11:33:35.805646+00	2027-01-10 11:33:35.822037+00	2027-01-10 11:33:35.822037+00	\N	4042
01a2d875-ba89-7134-8578-31cedfa92756	invoices	Invoice	3	line-1	{"name":  "line-1", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	partners	\N	1241695400035698251	2027-01-10 11:33:35.848998+00	2027-01-10 11:33:35.868535+00	2027-01-10 11:33:35.868535+00	\N	4044
01a2d875-bb12-7033-ab8e-25b329461658	invoices	Invoice	5	without-tenant	{"name":  "without-tenant", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	no copies	\N	1045219971264141271	2027-01-10 11:33:35.985363+00	2027-01-10 11:33:35.995445+00	2027-01-10 11:33:35.995445+00	\N	4050
01a2d875-bab9-72ae-af71-b32d1b703003	invoices	Invoice	4	line-2	{"name":  "line-2", "n": 1.10}	\N	\N	{"tenant":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	partners	\N	815022255970727050	2027-01-10 11:33:35.896984+00	2027-01-10 11:33:35.915357+00	2027-01-10 11:33:35.915357+00	\N	4046
01a2d875-bb3e-7b36-9481-5f66f442d144	invoices	Invoice	6	missed-1	{"name":  "missed-1", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	no copies	\N	1341525302885362634	2027-01-10 11:33:36.029907+00	2027-01-10 11:33:36.041868+00	2027-01-10 11:33:36.041868+00	\N	4051
01a2d875-bb6b-7d84-bc31-a50145f34013	invoices	Invoice	6	missed-2	{"name":  "missed-2", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	no copies	\N	1628814187657758840	2027-01-10 11:33:36.075086+00	2027-01-10 11:33:36.091317+00	2027-01-10 11:33:36.091317+00	\N	4052
01a2d875-c27c-7085-9ac4-69edea66d008	mail	Account	cancel	keyed-cancelled-running	{"name":  "keyed-cancelled-running", "n": 1.10}	\N	\N	\N	\N	FAILED	0	\N	0	0	no answer yet	\N	cancelled	\N	\N	2027-01-10 11:33:37.883729+00	2027-01-10 11:34:31.027881+00	2027-01-10 11:34:31.027881+00	\N	4062
01a2d875-c28f-7ce7-a3ee-cee678ad98bb	mail	outbox-job	a6f5eb80-406b-4d99-8fae-c2d9900342a4	job-cancelled-running	{"name":  "job-cancelled-running", "n": 1.10}	\N	\N	\N	\N	FAILED	0	\N	0	0	no answer yet	\N	cancelled	\N	\N	2027-01-10 11:33:37.902929+00	2027-01-10 11:34:31.162229+00	2027-01-10 11:34:31.162229+00	\N	4063
07e98a36-db79-8723-bc58-6e91edf8d88b	customers	endpoint:disabled	Order/12	copied-dead	{"name":  "copied-dead", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-abb2-7527-bf66-3aa24043baa8","x-outbox-tenant":"initech"}	disabled	FAILED	2	\N	0	0	the endpoint "disabled" is disabled	\N	\N	\N	\N	2027-01-10 11:33:32.055282+00	2027-01-10 11:33:33.46102+00	2027-01-10 11:33:33.46102+00	2027-01-10 11:33:33.46102+00	4039
5de00e7b-3660-84aa-a850-379e49ca21d2	customers	endpoint:failing	Order/11	copied-parked	{"name":  "copied-parked", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-ab3e-7619-bf8a-70b34339b9eb","x-outbox-tenant":"globex"}	failing	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:31.94821+00	2027-01-10 11:33:31.961247+00	\N	\N	4036
00000fc5-0348-8e7e-8018-f14c91364740	archive	Order	12	copied-dead	{"name":  "copied-dead", "n": 1.10}	\N	\N	{"tenant":"initech","x-outbox-origin":"01a2d875-abb2-7527-bf66-3aa24043baa8"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:32.055282+00	2027-01-10 11:33:32.055282+00	\N	\N	4038
606dd4ce-2637-8eaf-b8b4-8c02edd9b678	partners	endpoint:paused	Invoice/1	resent	{"name":  "resent", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-ba26-74b0-888c-9ea761da9fb6","x-outbox-tenant":"acme"}	paused	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:35.770463+00	2027-01-10 11:34:28.813001+00	\N	\N	4041
96e9f2ea-5232-8e58-b9fa-6c97cd0976d4	partners	endpoint:paused	Invoice/3	behind-line	{"name":  "behind-line", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-baeb-7295-87e1-26f290a2908f","x-outbox-tenant":"acme"}	paused	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:35.959043+00	2027-01-10 11:33:35.965015+00	\N	\N	4049
04470828-0bc2-85a8-8743-aee6874d86b3	partners	endpoint:paused	Invoice/3	line-1	{"name":  "line-1", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-ba89-7134-8578-31cedfa92756","x-outbox-tenant":"acme"}	paused	PENDING	0	\N	0	0	waiting for its endpoint	2027-01-10 11:33:35.873673+00	\N	9113-09-22 11:40:04.276+00	\N	2027-01-10 11:33:35.865634+00	2027-01-10 11:33:35.873673+00	\N	\N	4045
01a2d875-bb9b-7bce-8273-81b51b18d741	invoices	Invoice	6	missed-3	{"name":  "missed-3", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	no copies	\N	979204514964033612	2027-01-10 11:33:36.123081+00	2027-01-10 11:33:36.137765+00	2027-01-10 11:33:36.137765+00	\N	4053
01a2d875-bbcc-7d22-87b4-8fa07c2c8d42	invoices	Invoice	6	missed-4	{"name":  "missed-4", "n": 1.10}	\N	\N	{"tenant":"globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	no copies	\N	721666614406298439	2027-01-10 11:33:36.17233+00	2027-01-10 11:33:36.180354+00	2027-01-10 11:33:36.180354+00	\N	4054
01a2d875-bc5a-71e4-8587-d889f94d6f76	reports	outbox-schedule	paused	manual-run	{}	\N	\N	{"schedule-trigger":"manual","scheduled-at":"2027-01-02T22:12:04Z"}	\N	PUBLISHED	0	2	0	0	\N	\N	\N	\N	1641095547949280983	2027-01-10 11:33:36.317419+00	2027-01-10 11:33:36.41862+00	2027-01-10 11:33:36.41862+00	\N	4055
01a2d875-bda4-79f8-a75a-5132692872d2	mail	outbox-job	39d717bd-ce15-4109-9d01-5a73239aa75b	job-done-result	{"name":  "job-done-result", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	message 42 accepted	\N	360221235083249979	2027-01-10 11:33:36.643634+00	2027-01-10 11:33:36.664892+00	2027-01-10 11:33:36.664892+00	\N	4056
01a2d875-c2a2-7667-98bc-7df3522cc6f4	mail	outbox-job	ddeea764-830d-4892-8e6c-31bb4dfdade5	job-acked-in-sql	{"name":  "job-acked-in-sql", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	booked	\N	3724029570370531885	2027-01-10 11:33:37.921388+00	2027-01-10 11:34:28.787633+00	2027-01-10 11:34:28.787633+00	\N	4065
01a2d875-c769-77bc-b4c3-14071b35450a	search	outbox-unique	reindex/doc:1	reindex	{"name": "unique-merged"}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	merged into 01a2d875-c6f6-7338-bb80-b0dea4925a7a	\N	\N	2027-01-10 11:33:39.174605+00	2027-01-10 11:33:39.189023+00	2027-01-10 11:33:39.209353+00	\N	4073
01a2d875-d1e9-72f6-b9d1-83156802a1b0	rounds	Tenant	acme	round-done	{"name":  "round-done", "n": 1.10}	\N	\N	\N	\N	PUBLISHED	0	\N	0	0	\N	\N	\N	\N	1997443326325345975	2027-01-10 11:33:41.833044+00	2027-01-10 11:33:42.867438+00	2027-01-10 11:33:42.867438+00	\N	4086
01a2d875-bdc3-7d1a-b3b9-cbfaadb7db52	mail	outbox-job	751101b0-2bb6-4341-886c-1fb4d7d73f54	job-dead	{"name":  "job-dead", "n": 1.10}	\N	\N	\N	\N	FAILED	1	\N	0	0	no such mailbox	\N	\N	\N	\N	2027-01-10 11:33:36.674354+00	2027-01-10 11:33:36.717013+00	2027-01-10 11:33:36.717013+00	2027-01-10 11:33:36.717013+00	4057
01a2d875-c2aa-736c-a3c5-f74d53b20362	mail	Account	retry	parked-behind-retry	{"name":  "parked-behind-retry", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:37.929855+00	2027-01-10 11:33:37.945032+00	\N	\N	4066
01a2d875-c2ae-74ca-9338-910a072b1e5a	mail	Account	running	parked-1	{"name":  "parked-1", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:37.933395+00	2027-01-10 11:33:37.945032+00	\N	\N	4067
01a2d875-c2ae-7838-97f7-f955be4c6e25	mail	Account	running	parked-2	{"name":  "parked-2", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:37.934163+00	2027-01-10 11:33:37.945032+00	\N	\N	4068
01a2d875-c2af-730d-9715-b18bbca66681	mail	Account	cancel	parked-behind-cancel	{"name":  "parked-behind-cancel", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:37.935289+00	2027-01-10 11:33:37.945032+00	\N	\N	4069
01a2d875-c6d3-7876-8155-1b49edaf2c51	limited	outbox-job	3a18d4af-f96d-4057-a699-1b63146113c7	limited-waiting	{"name":  "limited-waiting", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:38.994813+00	2027-01-10 11:33:38.994813+00	\N	\N	4071
9f127156-d9e3-8569-a703-b3ed2dceb97f	partners	endpoint:paused	Invoice/4	line-2	{"name":  "line-2", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-bab9-72ae-af71-b32d1b703003","x-outbox-tenant":"acme"}	paused	PENDING	0	\N	0	0	waiting for its endpoint	2027-01-10 11:33:35.933002+00	\N	9113-09-22 11:40:04.276+00	\N	2027-01-10 11:33:35.908125+00	2027-01-10 11:33:35.933002+00	\N	\N	4047
01a2d875-bdfa-7e81-8c64-f06b15e0a460	mail	outbox-job	5a69c5d2-7c03-47a3-be98-6c8737d30ead	job-retrying	{"name":  "job-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	mail server timed out	\N	\N	2027-01-10 12:33:36.744333+00	\N	2027-01-10 11:33:36.730078+00	2027-01-10 11:33:36.743538+00	\N	\N	4058
01a2d875-c252-7210-a190-c12f5e9f5714	mail	Account	retry	keyed-retrying	{"name":  "keyed-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	ledger is locked	\N	\N	2027-01-10 12:33:37.866239+00	\N	2027-01-10 11:33:37.842088+00	2027-01-10 11:33:37.865429+00	\N	\N	4060
01a2d875-c26e-7bcc-b4f0-afe8662fb954	mail	Account	running	keyed-running	{"name":  "keyed-running", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:37.875045+00	2197188693672996799	2027-01-10 11:33:37.869396+00	2027-01-10 11:33:37.875045+00	\N	\N	4061
01a2d875-c295-7575-bace-e1f5d747428c	mail	outbox-job	8e33a202-ec63-4d8d-8eac-69813c25d5d0	job-running-http	{"name":  "job-running-http", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:37.915521+00	3868433139942210474	2027-01-10 11:33:37.909337+00	2027-01-10 11:33:37.915521+00	\N	\N	4064
01a2d875-be0f-76a1-a537-6bf261ab3cc3	mail	outbox-job	abd1f00e-1177-4d15-9e82-6bbf33013ec5	job-snoozed	{"name":  "job-snoozed", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	snoozed by the worker	2027-01-10 11:33:37.833804+00	\N	2027-01-10 12:33:37.834891+00	\N	2027-01-10 11:33:36.751251+00	2027-01-10 11:33:37.833804+00	\N	\N	4059
01a2d875-c7d3-764f-9f15-ae1cd218e330	search	outbox-unique	reindex/doc:1	reindex	{"name": "unique-parked-1"}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:39.289042+00	2027-01-10 11:33:39.441319+00	\N	\N	4074
01a2d875-c845-74c2-ae7b-45af9b7537eb	search	outbox-unique	reindex/doc:1	reindex	{"name": "unique-parked-2"}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:39.390139+00	2027-01-10 11:33:39.441319+00	\N	\N	4075
01a2d875-cdae-70c7-9cfb-1d17abf5e85a	exports	Tenant	acme	per-key-parked-1	{"name":  "per-key-parked-1", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:40.749775+00	2027-01-10 11:33:40.756105+00	\N	\N	4079
01a2d875-cdb2-7e86-bb99-c8438f40cecc	exports	Tenant	acme	per-key-parked-2	{"name":  "per-key-parked-2", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:40.753704+00	2027-01-10 11:33:40.756105+00	\N	\N	4080
01a2d875-d1b1-7891-b345-9c883d09f6e4	exports	Tenant	globex	per-key-waiting	{"name":  "per-key-waiting", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:41.777029+00	2027-01-10 11:33:41.777029+00	\N	\N	4081
01a2d875-d1ff-783b-9dc6-085b32f7b305	rounds	Tenant	acme	round-retrying	{"name":  "round-retrying", "n": 1.10}	\N	\N	\N	\N	PENDING	1	\N	0	0	export failed	\N	\N	infinity	\N	2027-01-10 11:33:41.854438+00	2027-01-10 11:33:46.90686+00	\N	\N	4087
01a2d875-d1db-7874-bc03-5fcd9824a898	bulk	Batch	1	behind-deferred-1	{"name":  "behind-deferred-1", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:41.818812+00	2027-01-10 11:33:41.818812+00	\N	\N	4084
01a2d875-d1dc-71b2-b9e5-4ed7cd965c18	bulk	Batch	2	behind-deferred-2	{"name":  "behind-deferred-2", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:33:41.81954+00	2027-01-10 11:33:41.81954+00	\N	\N	4085
01a2d875-d200-78e9-b0ef-ab15ec7ee321	rounds	Tenant	acme	round-next	{"name":  "round-next", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:33:41.855476+00	2027-01-10 11:33:41.856288+00	\N	\N	4089
01a2e478-5ab0-7456-b2fe-3503e4c2c0cd	capped	outbox-job	638fcc95-a353-442e-b4e4-3417230fdc38	capped-1	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:33.521684+00	2027-01-10 11:34:33.521684+00	\N	\N	4116
01a2e478-5ac9-768a-9d8d-b478c82d4f15	capped	outbox-job	8334e944-50e4-471a-a8ae-b9339bf09ff8	capped-2	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:33.543435+00	2027-01-10 11:34:33.543435+00	\N	\N	4117
01a2e478-5adf-73da-9eaa-b8d3f2bc7000	slowed	outbox-job	69528c6e-26b2-4912-b866-670e677737a5	slowed-1	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:33.56343+00	2027-01-10 11:34:33.56343+00	\N	\N	4118
01a2e478-5af1-717f-a888-cc77d31ba5ce	slowed	outbox-job	6be6c5fc-bc9c-4d42-b85d-34aab69cab32	slowed-2	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:33.58942+00	2027-01-10 11:34:33.58942+00	\N	\N	4119
01a2d875-c6a4-77f5-aecd-80346cc00c85	limited	outbox-job	b9dc2fc8-a2d7-46db-86f1-b311158e614d	limited-running	\N	\\x00ff01	application/octet-stream	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:38.982568+00	4196527325798654237	2027-01-10 11:33:38.94779+00	2027-01-10 11:33:38.982568+00	\N	\N	4070
01a2d875-c6f6-7338-bb80-b0dea4925a7a	search	outbox-unique	reindex/doc:1	reindex	{"name": "unique-running"}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:39.21215+00	3278254550221659895	2027-01-10 11:33:39.063999+00	2027-01-10 11:33:39.21215+00	\N	\N	4072
01a2d875-cc8c-70e6-a630-6ddafefffbd6	search	outbox-unique	reindex/doc:2	reindex	{"name": "unique-waiting-1"}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 11:33:40.51666+00	\N	2027-01-10 11:33:40.505088+00	2027-01-10 11:33:40.505088+00	\N	\N	4076
01a2d875-cd02-74eb-a0f1-25c20dd864e5	search	outbox-unique	reindex/doc:2	reindex	{"name": "unique-waiting-2"}	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 11:33:40.616769+00	\N	2027-01-10 11:33:40.605092+00	2027-01-10 11:33:40.605092+00	\N	\N	4077
01a2d875-cd3d-7da2-8693-3b1cea0b767a	exports	Tenant	acme	per-key-running	{"name":  "per-key-running", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:40.743691+00	1467299768227177752	2027-01-10 11:33:40.637171+00	2027-01-10 11:33:40.743691+00	\N	\N	4078
01a2d875-d1b4-741e-b16b-0762e55c252a	bulk	Batch	1	deferred-1	{"name":  "deferred-1", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:41.792376+00	2078512942900687270	2027-01-10 11:33:41.779801+00	2027-01-10 11:33:41.792376+00	\N	\N	4082
01a2d875-d1cd-7568-add8-af15d637dba5	bulk	Batch	2	deferred-2	{"name":  "deferred-2", "n": 1.10}	\N	\N	\N	\N	PROCESSING	0	\N	0	0	no answer yet	\N	\N	2027-01-10 12:33:41.814571+00	4534171193761457031	2027-01-10 11:33:41.804721+00	2027-01-10 11:33:41.814571+00	\N	\N	4083
b9a173c5-cc09-8881-9aed-ff032b58f7e7	partners	endpoint:paused	Invoice/2	line-throttled	{"name":  "line-throttled", "n": 1.10}	\N	\N	{"x-outbox-origin":"01a2d875-ba5e-7119-920a-af5c024d00b6","x-outbox-tenant":"acme"}	paused	PENDING	1	\N	0	0	HTTP 429 Too Many Requests	\N	\N	2027-01-10 12:33:35.835015+00	\N	2027-01-10 11:33:35.816879+00	2027-01-10 11:33:35.833942+00	\N	\N	4043
00000007-dad7-8733-9e84-916a5985495b	postgres-paused	Order	tenant_globex/fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7","x-outbox-source":"tenant_globex","x-outbox-origin":"01a2ff61-0aa4-73e3-bf5c-542e7b49fc97"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:42.796408+00	2027-01-10 11:34:42.796408+00	\N	\N	4162
01a2ff61-225d-7d8d-87d3-1888c5d9643f	mysql-paused	Order	paused	last-batch	{"state": "last-batch"}	\N	\N	{"x-outbox-original-seq":"10"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:45.597996+00	2027-01-10 11:34:45.81007+00	\N	\N	4172
01a2ff61-31c0-8cf4-b1fb-cb55d2615a60	sqlite-events	Order	acme/delayed	source-delayed	{"state": "source-delayed"}	\N	\N	{"x-outbox-original-seq":"5","x-outbox-source":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 12:34:49.007888+00	\N	2027-01-10 11:34:49.536+00	2027-01-10 11:34:50.129888+00	\N	\N	4178
0194f3a0-5c00-8f74-a52c-a80d798b8b7a	sqlite-paused	Order	acme/paused	paused-1	{"state": "paused-1"}	\N	\N	{"x-outbox-original-seq":"8","x-outbox-source":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:49.661+00	2027-01-10 11:34:50.129888+00	\N	\N	4181
01a2ff61-327b-81e3-a80e-7ef738678f44	sqlite-paused	Order	acme/paused	paused-2	{"state": "paused-2"}	\N	\N	{"x-outbox-original-seq":"9","x-outbox-source":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:49.723+00	2027-01-10 11:34:50.129888+00	\N	\N	4182
00000007-5885-8fc8-8fbc-975f85022920	sqlite-paused	Order	acme/fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7","x-outbox-source":"acme","x-outbox-origin":"01a2ff61-31ff-8610-bee4-f94af3b2340a"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:53.378131+00	2027-01-10 11:34:53.378131+00	\N	\N	4184
01a2ff61-31ff-8610-bee4-f94af3b2340a	sqlite-fan-out	Order	acme/fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7","x-outbox-source":"acme"}	\N	PUBLISHED	0	\N	0	0	\N	\N	sqlite-paused	\N	1749750627933445906	2027-01-10 11:34:49.599+00	2027-01-10 11:34:53.437767+00	2027-01-10 11:34:53.437767+00	\N	4180
01a2ff61-31df-702d-bf1b-e505261a0ae0	sqlite-events	Order	acme/invalid	\N	\N	\N	\N	"source row 6 of acme: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one"	\N	FAILED	1	\N	0	0	source row 6 of acme: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N	\N	\N	\N	2027-01-10 11:34:49.567+00	2027-01-10 11:34:50.171214+00	2027-01-10 11:34:50.171214+00	2027-01-10 11:34:50.171214+00	4179
01a2ff61-3168-85a6-b836-a5d72142756a	sqlite-events	Order	acme/dead	source-dead	{"state": "source-dead"}	\N	\N	{"x-outbox-original-seq":"2","x-outbox-source":"acme"}	\N	FAILED	1	\N	0	0	HTTP 413 Payload Too Large	\N	\N	\N	\N	2027-01-10 11:34:49.448+00	2027-01-10 11:34:50.198861+00	2027-01-10 11:34:50.198861+00	2027-01-10 11:34:50.198861+00	4175
01a2ff61-31a4-8677-8cd8-d2be8727fd39	sqlite-events	Order	acme/retrying	source-retrying	{"state": "source-retrying"}	\N	\N	{"x-outbox-original-seq":"4","x-outbox-source":"acme"}	\N	PENDING	1	\N	0	0	HTTP 409 Conflict	\N	\N	2027-01-10 12:38:15.486909+00	\N	2027-01-10 11:34:49.508+00	2027-01-10 11:34:50.198861+00	\N	\N	4177
01a2ff61-313b-856f-9fa3-2ab11b166c3b	sqlite-events	Order	acme/delivered	source-delivered	{"state": "source-delivered"}	\N	\N	{"x-outbox-original-seq":"1","x-outbox-source":"acme"}	\N	PUBLISHED	1	\N	0	0	HTTP 409 Conflict	\N	200	2027-01-10 11:34:52.72369+00	3842704649604282026	2027-01-10 11:34:49.403+00	2027-01-10 11:34:53.497251+00	2027-01-10 11:34:53.497251+00	\N	4174
01a2ff61-317d-8fd1-9d67-21c4ebfa6d64	sqlite-events	Order	acme/dead	behind-dead	{"state": "behind-dead"}	\N	\N	{"x-outbox-original-seq":"3","x-outbox-source":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:49.469+00	2027-01-10 11:34:50.215674+00	\N	\N	4176
01a2ff61-0aa4-73e3-bf5c-542e7b49fc97	postgres-fan-out	Order	tenant_globex/fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7","x-outbox-source":"tenant_globex"}	\N	PUBLISHED	0	\N	0	0	\N	\N	postgres-paused	\N	4059423317861086138	2027-01-10 11:34:39.524873+00	2027-01-10 11:34:42.831885+00	2027-01-10 11:34:42.831885+00	\N	4158
01a2ff61-08b9-76aa-b052-8c3fc9ca21eb	postgres-events	Order	tenant_globex/delivered	source-delivered	{"state": "source-delivered"}	\N	\N	{"x-outbox-original-seq":"1","x-outbox-source":"tenant_globex"}	\N	PUBLISHED	1	\N	0	0	HTTP 409 Conflict	\N	200	2027-01-10 11:34:42.308469+00	120929113338289527	2027-01-10 11:34:39.03319+00	2027-01-10 11:34:42.77989+00	2027-01-10 11:34:42.77989+00	\N	4152
01a2d876-2b56-79f0-a25e-4af508662184	hooks	Order	8	hook-throttled	{"name":  "hook-throttled", "n": 1.10}	\N	\N	\N	\N	PENDING	0	\N	0	0	HTTP 429 Too Many Requests	2027-01-10 11:34:04.757935+00	\N	2027-01-10 12:34:04.758788+00	\N	2027-01-10 11:34:04.725663+00	2027-01-10 11:34:04.757935+00	\N	\N	4097
8224e28d-5101-8ace-a4ee-f39602b2ce0e	offset	outbox-job	ff809f6a-b743-4846-814f-77008f892970	with-offset	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:34.579286+00	2027-01-10 11:34:34.579286+00	\N	\N	4142
01a2ff60-f77d-7134-a432-94ed06ff2eb4	blocked	Account	1	blocking-dead	\N	\N	\N	\N	\N	FAILED	1	\N	0	0	exit status 1: printer is offline	\N	\N	\N	\N	2027-01-10 11:34:34.659202+00	2027-01-10 11:34:35.465707+00	2027-01-10 11:34:35.465707+00	2027-01-10 11:34:35.465707+00	4143
01a2ff60-f7d1-7231-981d-22a83a08637d	blocked	Account	1	blocked-1	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:34.735504+00	2027-01-10 11:34:35.527209+00	\N	\N	4144
01a2ff60-fb4d-7416-b598-bb7b0b5eb0c6	blocked	Account	1	blocked-2	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:35.613627+00	2027-01-10 11:34:35.613627+00	\N	\N	4145
01a2ff60-fb81-7734-8b2f-b6e2e9b8ae6b	blocked	Account	2	other-key	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:35.661853+00	2027-01-10 11:34:35.661853+00	\N	\N	4146
01a2ff60-fc09-75de-a023-21a297aeba9e	rescheduled	Account	1	behind-postponed	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:35.811181+00	2027-01-10 11:34:36.327248+00	\N	\N	4148
01a2ff60-ff2f-73d9-8b49-35e659c8e468	rescheduled	Account	3	behind-cancelled	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:36.623327+00	2027-01-10 11:34:36.623327+00	\N	\N	4151
01a2ff60-fbbe-749d-99a9-cf4bfce16744	rescheduled	Account	1	postponed-retry	\N	\N	\N	\N	\N	PENDING	1	\N	0	0	\N	\N	\N	2027-01-10 12:34:36.818535+00	\N	2027-01-10 11:34:35.744176+00	2027-01-10 11:34:36.803306+00	\N	\N	4147
01a2ff60-fe9b-7388-b730-b78b4f3133f6	rescheduled	Account	2	brought-forward	\N	\N	\N	\N	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:36.462033+00	2027-01-10 11:34:36.956256+00	\N	\N	4149
01a2ff61-0a4e-767b-9d3c-4cae6b0f347e	postgres-events	Order	tenant_globex/invalid	\N	\N	\N	\N	"source row 6 of tenant_globex: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one"	\N	FAILED	1	\N	0	0	source row 6 of tenant_globex: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N	\N	\N	\N	2027-01-10 11:34:39.438648+00	2027-01-10 11:34:39.958036+00	2027-01-10 11:34:39.958036+00	2027-01-10 11:34:39.958036+00	4157
01a2ff60-fee2-7636-8fec-0c59a51a2668	rescheduled	Account	3	cancelled-in-sql	\N	\N	\N	\N	\N	FAILED	0	\N	0	0	\N	\N	cancelled	\N	\N	2027-01-10 11:34:36.543232+00	2027-01-10 11:34:37.108991+00	2027-01-10 11:34:37.108991+00	\N	4150
01a2ff61-09ff-7df0-b513-fc66f334d8b2	postgres-events	Order	tenant_globex/delayed	source-delayed	{"state": "source-delayed"}	\N	\N	{"x-outbox-original-seq":"5","x-outbox-source":"tenant_globex"}	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 12:34:39.369199+00	\N	2027-01-10 11:34:39.359897+00	2027-01-10 11:34:39.883199+00	\N	\N	4156
01a2ff61-0955-71e2-bc90-9197a9beca36	postgres-events	Order	tenant_globex/dead	behind-dead	{"state": "behind-dead"}	\N	\N	{"x-outbox-original-seq":"3","x-outbox-source":"tenant_globex"}	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:39.189108+00	2027-01-10 11:34:40.125351+00	\N	\N	4154
01a2ff61-0901-7491-af67-1287781f4e16	postgres-events	Order	tenant_globex/dead	source-dead	{"state": "source-dead"}	\N	\N	{"x-outbox-original-seq":"2","x-outbox-source":"tenant_globex"}	\N	FAILED	1	\N	0	0	HTTP 413 Payload Too Large	\N	\N	\N	\N	2027-01-10 11:34:39.105949+00	2027-01-10 11:34:40.071135+00	2027-01-10 11:34:40.071135+00	2027-01-10 11:34:40.071135+00	4153
01a2ff61-09b4-788f-b811-d671c8bd10fb	postgres-events	Order	tenant_globex/retrying	source-retrying	{"state": "source-retrying"}	\N	\N	{"x-outbox-original-seq":"4","x-outbox-source":"tenant_globex"}	\N	PENDING	1	\N	0	0	HTTP 409 Conflict	\N	\N	2027-01-10 12:25:25.755567+00	\N	2027-01-10 11:34:39.284719+00	2027-01-10 11:34:40.071135+00	\N	\N	4155
0194f3a0-5c00-8633-83aa-98b56697c211	postgres-paused	Order	tenant_globex/paused	paused-1	{"state": "paused-1"}	\N	\N	{"x-outbox-original-seq":"8","x-outbox-source":"tenant_globex"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:39.590964+00	2027-01-10 11:34:39.883199+00	\N	\N	4159
e2eab395-6783-8898-9e23-2ee1ce52d38b	postgres-paused	Order	tenant_globex/paused	paused-2	{"state": "paused-2"}	\N	\N	{"x-outbox-original-seq":"9","x-outbox-source":"tenant_globex"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:39.65569+00	2027-01-10 11:34:39.883199+00	\N	\N	4160
01a2ff61-0e2e-7e75-8465-a010b963f1a4	postgres-paused	Order	tenant_globex/paused	last-batch	{"state": "last-batch"}	\N	\N	{"x-outbox-original-seq":"10","x-outbox-source":"tenant_globex"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:40.43006+00	2027-01-10 11:34:40.63692+00	\N	\N	4161
01a2ff61-1cfe-7c3e-bc99-981b26669b39	mysql-events	Order	delayed	source-delayed	{"state": "source-delayed"}	\N	\N	{"x-outbox-original-seq":"5"}	\N	PENDING	0	\N	0	0	\N	\N	\N	2027-01-10 12:34:44.244853+00	\N	2027-01-10 11:34:44.222842+00	2027-01-10 11:34:44.747853+00	\N	\N	4167
0194f3a0-5c00-7000-8000-000000000001	mysql-paused	Order	paused	paused-1	{"state": "paused-1"}	\N	\N	{"x-outbox-original-seq":"8"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:44.335201+00	2027-01-10 11:34:44.747853+00	\N	\N	4170
6c6b911b-c222-8f76-851f-d455b29f1590	mysql-paused	Order	paused	paused-2	{"state": "paused-2"}	\N	\N	{"x-outbox-original-seq":"9"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:44.370219+00	2027-01-10 11:34:44.747853+00	\N	\N	4171
01a2ff61-1c87-7cc0-bb8e-4a7a166f0f06	mysql-events	Order	delivered	source-delivered	{"state": "source-delivered"}	\N	\N	{"x-outbox-original-seq":"1"}	\N	PUBLISHED	1	\N	0	0	HTTP 409 Conflict	\N	200	2027-01-10 11:34:47.41638+00	3330215215236952315	2027-01-10 11:34:44.103253+00	2027-01-10 11:34:48.020691+00	2027-01-10 11:34:48.020691+00	\N	4163
00000007-41a8-85a7-829c-05bdf45b563e	mysql-paused	Order	fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7","x-outbox-origin":"01a2ff61-1d49-7edc-a726-67934a305770"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:48.106263+00	2027-01-10 11:34:48.106263+00	\N	\N	4173
01a2ff61-1d49-7edc-a726-67934a305770	mysql-fan-out	Order	fanned-out	fanned-out	{"state": "fanned-out"}	\N	\N	{"x-outbox-original-seq":"7"}	\N	PUBLISHED	0	\N	0	0	\N	\N	mysql-paused	\N	2368249458031651373	2027-01-10 11:34:44.29795+00	2027-01-10 11:34:48.145364+00	2027-01-10 11:34:48.145364+00	\N	4169
01a2ff61-367f-8584-a571-497a07636eda	sqlite-paused	Order	acme/paused	last-batch	{"state": "last-batch"}	\N	\N	{"x-outbox-original-seq":"10","x-outbox-source":"acme"}	\N	PENDING	0	\N	0	0	\N	\N	\N	\N	\N	2027-01-10 11:34:50.751+00	2027-01-10 11:34:51.132194+00	\N	\N	4183
01a2ff61-1d27-70d1-8a80-a951eb17931b	mysql-events	Order	invalid	\N	\N	\N	\N	"source row 6: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one"	\N	FAILED	1	\N	0	0	source row 6: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N	\N	\N	\N	2027-01-10 11:34:44.263176+00	2027-01-10 11:34:44.795681+00	2027-01-10 11:34:44.795681+00	2027-01-10 11:34:44.795681+00	4168
01a2ff61-1ca6-7bb5-a9dd-f041443de764	mysql-events	Order	dead	source-dead	{"state": "source-dead"}	\N	\N	{"x-outbox-original-seq":"2"}	\N	FAILED	1	\N	0	0	HTTP 413 Payload Too Large	\N	\N	\N	\N	2027-01-10 11:34:44.134303+00	2027-01-10 11:34:44.883174+00	2027-01-10 11:34:44.883174+00	2027-01-10 11:34:44.883174+00	4164
01a2ff61-1ce2-70e1-83e3-353aab4bd7e8	mysql-events	Order	retrying	source-retrying	{"state": "source-retrying"}	\N	\N	{"x-outbox-original-seq":"4"}	\N	PENDING	1	\N	0	0	HTTP 409 Conflict	\N	\N	2027-01-10 12:46:20.783852+00	\N	2027-01-10 11:34:44.194052+00	2027-01-10 11:34:44.883174+00	\N	\N	4166
01a2ff61-1cc5-7f94-b6b3-d66e78025000	mysql-events	Order	dead	behind-dead	{"state": "behind-dead"}	\N	\N	{"x-outbox-original-seq":"3"}	\N	PENDING	0	\N	0	0	\N	\N	\N	infinity	\N	2027-01-10 11:34:44.165992+00	2027-01-10 11:34:44.95814+00	\N	\N	4165
\.


--
-- Data for Name: outbox_tries; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_tries (seq, at, error, worker) FROM stdin;
3	2027-01-10 11:32:52.049799+00	ledger is locked	worker
4090	2027-01-10 11:33:48.17085+00	printer is offline	worker
4090	2027-01-10 11:33:49.309044+00	printer is offline	worker
4091	2027-01-10 11:33:49.369261+00	printer is offline	worker
4092	2027-01-10 11:33:51.424059+00	printer is offline	worker
4093	2027-01-10 11:33:51.448253+00	printer is offline	worker
2004	2027-01-10 11:33:00.675611+00	ledger is locked	worker
2007	2027-01-10 11:33:00.764645+00	ledger is locked	worker
4008	2027-01-10 11:33:09.831788+00	ledger is locked	worker
4024	2027-01-10 11:33:31.372043+00	HTTP 422 Unprocessable Entity	\N
4025	2027-01-10 11:33:31.416995+00	HTTP 422 Unprocessable Entity	\N
4033	2027-01-10 11:33:31.885855+00	HTTP 500 Internal Server Error	\N
4039	2027-01-10 11:33:32.069002+00	HTTP 500 Internal Server Error	\N
4039	2027-01-10 11:33:33.46102+00	the endpoint "disabled" is disabled	\N
4043	2027-01-10 11:33:35.833942+00	HTTP 429 Too Many Requests	\N
4057	2027-01-10 11:33:36.717013+00	no such mailbox	worker
4058	2027-01-10 11:33:36.743538+00	mail server timed out	worker
4060	2027-01-10 11:33:37.865429+00	ledger is locked	worker
4087	2027-01-10 11:33:42.88477+00	export failed	worker
4143	2027-01-10 11:34:35.465707+00	exit status 1: printer is offline	blocked-worker-example-11892
4147	2027-01-10 11:34:36.275205+00	exit status 1: printer is offline	rescheduled-worker-example-11920
4157	2027-01-10 11:34:39.958036+00	source row 6 of tenant_globex: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N
4152	2027-01-10 11:34:40.071135+00	HTTP 409 Conflict	\N
4153	2027-01-10 11:34:40.071135+00	HTTP 413 Payload Too Large	\N
4155	2027-01-10 11:34:40.071135+00	HTTP 409 Conflict	\N
4168	2027-01-10 11:34:44.795681+00	source row 6: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N
4163	2027-01-10 11:34:44.883174+00	HTTP 409 Conflict	\N
4164	2027-01-10 11:34:44.883174+00	HTTP 413 Payload Too Large	\N
4166	2027-01-10 11:34:44.883174+00	HTTP 409 Conflict	\N
4179	2027-01-10 11:34:50.171214+00	source row 6 of acme: headers: must be a JSON object whose values are strings; insert a corrected row into the source, and discard this one	\N
4174	2027-01-10 11:34:50.198861+00	HTTP 409 Conflict	\N
4175	2027-01-10 11:34:50.198861+00	HTTP 413 Payload Too Large	\N
4177	2027-01-10 11:34:50.198861+00	HTTP 409 Conflict	\N
\.


--
-- Name: app_outbox_n_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.app_outbox_n_seq', 4, true);


--
-- Name: outbox_actions_no_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_actions_no_seq', 58, true);


--
-- Name: outbox_blocked_keys_no_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_blocked_keys_no_seq', 4055, true);


--
-- Name: outbox_overtakes; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_overtakes', 1, false);


--
-- Name: outbox_tasks_seq_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_tasks_seq_seq', 4184, true);


--
-- Name: app_outbox app_outbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.app_outbox
    ADD CONSTRAINT app_outbox_pkey PRIMARY KEY (n);


--
-- Name: outbox_action_events outbox_action_events_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_action_events
    ADD CONSTRAINT outbox_action_events_pkey PRIMARY KEY (action, id);


--
-- Name: outbox_action_selection outbox_action_selection_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_action_selection
    ADD CONSTRAINT outbox_action_selection_pkey PRIMARY KEY (action, ordinal);


--
-- Name: outbox_actions outbox_actions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_actions
    ADD CONSTRAINT outbox_actions_pkey PRIMARY KEY (no);


--
-- Name: outbox_adoptions outbox_adoptions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_adoptions
    ADD CONSTRAINT outbox_adoptions_pkey PRIMARY KEY (source);


--
-- Name: outbox_ages outbox_ages_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_ages
    ADD CONSTRAINT outbox_ages_pkey PRIMARY KEY (seq, id, kind);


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
-- Name: outbox_endpoints outbox_endpoints_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_endpoints
    ADD CONSTRAINT outbox_endpoints_pkey PRIMARY KEY (id);


--
-- Name: outbox_forms outbox_forms_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_forms
    ADD CONSTRAINT outbox_forms_pkey PRIMARY KEY (id);


--
-- Name: outbox_identity outbox_identity_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_identity
    ADD CONSTRAINT outbox_identity_pkey PRIMARY KEY (id_offset);


--
-- Name: outbox_limits outbox_limits_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_limits
    ADD CONSTRAINT outbox_limits_pkey PRIMARY KEY (queue);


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
-- Name: outbox_relays outbox_relays_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_relays
    ADD CONSTRAINT outbox_relays_pkey PRIMARY KEY (relay);


--
-- Name: outbox_schedule_definitions outbox_schedule_definitions_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_schedule_definitions
    ADD CONSTRAINT outbox_schedule_definitions_pkey PRIMARY KEY (name);


--
-- Name: outbox_schedule_runs outbox_schedule_runs_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_schedule_runs
    ADD CONSTRAINT outbox_schedule_runs_pkey PRIMARY KEY (name, scheduled_at, id);


--
-- Name: outbox_schedules outbox_schedules_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_schedules
    ADD CONSTRAINT outbox_schedules_pkey PRIMARY KEY (name);


--
-- Name: outbox_snoozes outbox_snoozes_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_snoozes
    ADD CONSTRAINT outbox_snoozes_pkey PRIMARY KEY (seq);


--
-- Name: outbox_source_fan_out outbox_source_fan_out_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_source_fan_out
    ADD CONSTRAINT outbox_source_fan_out_pkey PRIMARY KEY (one);


--
-- Name: outbox_source_rows outbox_source_rows_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_source_rows
    ADD CONSTRAINT outbox_source_rows_pkey PRIMARY KEY (source, seq, inserted_us, event_id);


--
-- Name: outbox_sources outbox_sources_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_sources
    ADD CONSTRAINT outbox_sources_pkey PRIMARY KEY (name);


--
-- Name: outbox_tasks outbox_tasks_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_tasks
    ADD CONSTRAINT outbox_tasks_pkey PRIMARY KEY (id);


--
-- Name: outbox_action_events_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_action_events_id ON public.outbox_action_events USING btree (id);


--
-- Name: outbox_action_selection_id; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_action_selection_id ON public.outbox_action_selection USING btree (id);


--
-- Name: outbox_ages_failed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_ages_failed ON public.outbox_ages USING btree (queue, first_at) WHERE ((kind = 'failed'::text) AND is_current);


--
-- Name: outbox_ages_snoozed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_ages_snoozed ON public.outbox_ages USING btree (queue, ((last_at - first_at))) WHERE ((kind = 'snoozed'::text) AND is_current);


--
-- Name: outbox_blocked; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_blocked ON public.outbox_blocked_keys USING btree (queue, no) WHERE (no > 0);


--
-- Name: outbox_changed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_changed ON public.outbox_changed_keys USING btree (queue, changed_at);


--
-- Name: outbox_claims_key; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_claims_key ON public.outbox_claims USING btree (queue, key_type, key_id, claimed_at) WHERE (key_id IS NOT NULL);


--
-- Name: outbox_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_due ON public.outbox_tasks USING btree (queue, available_at, seq) WHERE ((settled_at IS NULL) AND (available_at < 'infinity'::timestamp with time zone));


--
-- Name: outbox_endpoints_repaired; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_endpoints_repaired ON public.outbox_endpoints USING btree (id) WHERE ((failing_since IS NULL) AND (paused_until IS NOT NULL));


--
-- Name: outbox_endpoints_tenant; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_endpoints_tenant ON public.outbox_endpoints USING btree (queue, tenant);


--
-- Name: outbox_failed; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_failed ON public.outbox_tasks USING btree (queue, aggregate_type, aggregate_id, seq) WHERE (failed_at IS NOT NULL);


--
-- Name: outbox_failed_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_failed_at ON public.outbox_tasks USING btree (queue, failed_at, seq) WHERE (failed_at > '-infinity'::timestamp with time zone);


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
-- Name: outbox_snoozes_first_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_snoozes_first_at ON public.outbox_snoozes USING btree (first_at);


--
-- Name: outbox_source_rows_event; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_source_rows_event ON public.outbox_source_rows USING btree (event_id);


--
-- Name: outbox_tries_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_tries_at ON public.outbox_tries USING btree (at);


--
-- Name: outbox_tries_seq; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_tries_seq ON public.outbox_tries USING btree (seq);


--
-- Name: outbox_unfinished_actions; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_unfinished_actions ON public.outbox_actions USING btree (no) WHERE (command IS NOT NULL);


--
-- Name: outbox_unfinished_runs; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_unfinished_runs ON public.outbox_schedule_runs USING btree (name) WHERE (status <> 'PUBLISHED'::text);


--
-- Name: outbox_urgent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_urgent ON public.outbox_tasks USING btree (queue, priority DESC, seq) WHERE ((settled_at IS NULL) AND (available_at IS NULL) AND (priority > 0));


--
-- Name: outbox_urgent_jobs; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_urgent_jobs ON public.outbox_tasks USING btree (queue, ((- priority)), seq) WHERE ((settled_at IS NULL) AND (available_at IS NULL) AND (priority > 0) AND (aggregate_type = 'outbox-job'::text));


--
-- Name: app_outbox outbox_adopt; Type: TRIGGER; Schema: public; Owner: -
--

CREATE CONSTRAINT TRIGGER outbox_adopt AFTER INSERT ON public.app_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.outbox_adopt_9a2e18dba05aa293();


--
-- Name: outbox_tasks outbox_at_commit; Type: TRIGGER; Schema: public; Owner: -
--

CREATE CONSTRAINT TRIGGER outbox_at_commit AFTER INSERT ON public.outbox_tasks DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.aggregate_type <> 'outbox-job'::text)) EXECUTE FUNCTION public.outbox_at_commit();


--
-- Name: outbox_tasks outbox_clear_ages; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_clear_ages AFTER TRUNCATE ON public.outbox_tasks FOR EACH STATEMENT EXECUTE FUNCTION public.outbox_store_age();


--
-- Name: outbox_tasks outbox_delete_age; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_delete_age AFTER DELETE ON public.outbox_tasks FOR EACH ROW WHEN (((old.settled_at IS NULL) AND ((old.last_error <> 'no answer yet'::text) OR (GREATEST(old.retry_count, old.lost_count) > 0)))) EXECUTE FUNCTION public.outbox_store_age();


--
-- Name: outbox_tasks outbox_moved; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_moved AFTER UPDATE OF queue, aggregate_type, aggregate_id ON public.outbox_tasks FOR EACH ROW WHEN ((((new.queue <> old.queue) OR (new.aggregate_type <> old.aggregate_type) OR (new.aggregate_id <> old.aggregate_id)) AND (current_setting('outbox.in_transition'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION public.outbox_on_update();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_moved;


--
-- Name: outbox_tasks outbox_on_delete; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_on_delete AFTER DELETE ON public.outbox_tasks FOR EACH ROW WHEN (((old.last_error IS NOT NULL) OR (old.aggregate_type = 'outbox-schedule'::text))) EXECUTE FUNCTION public.outbox_on_delete();


--
-- Name: outbox_endpoints outbox_on_endpoint_change; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_on_endpoint_change BEFORE INSERT OR UPDATE ON public.outbox_endpoints FOR EACH ROW EXECUTE FUNCTION public.outbox_on_endpoint_change();


--
-- Name: outbox_tasks outbox_on_insert; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_on_insert BEFORE INSERT ON public.outbox_tasks FOR EACH ROW EXECUTE FUNCTION public.outbox_on_insert();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_on_insert;


--
-- Name: outbox_schedules outbox_on_last_tick; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_on_last_tick BEFORE UPDATE OF last_tick ON public.outbox_schedules FOR EACH ROW WHEN ((new.revision = old.revision)) EXECUTE FUNCTION public.outbox_on_last_tick();


--
-- Name: outbox_tasks outbox_put_back; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_put_back AFTER UPDATE OF status, failed_at ON public.outbox_tasks FOR EACH ROW WHEN (((((new.status = ANY (ARRAY['PENDING'::public.outbox_status, 'PROCESSING'::public.outbox_status])) <> (new.settled_at IS NULL)) OR
        CASE old.status
            WHEN 'PENDING'::public.outbox_status THEN (new.settled_at IS NOT NULL)
            WHEN 'PROCESSING'::public.outbox_status THEN
            CASE new.status
                WHEN 'PUBLISHED'::public.outbox_status THEN (new.updated_at = old.updated_at)
                WHEN 'PENDING'::public.outbox_status THEN (new.claim_token IS NOT NULL)
                WHEN 'FAILED'::public.outbox_status THEN ((new.claim_token IS NOT NULL) OR (new.failed_at IS NULL))
                ELSE NULL::boolean
            END
            ELSE ((new.status <> old.status) OR ((new.failed_at IS NULL) <> (old.failed_at IS NULL)))
        END) AND (current_setting('outbox.in_transition'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION public.outbox_on_update();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_put_back;


--
-- Name: outbox_identity outbox_replace_offset; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_replace_offset BEFORE INSERT ON public.outbox_identity FOR EACH ROW EXECUTE FUNCTION public.outbox_replace_offset();

ALTER TABLE public.outbox_identity ENABLE ALWAYS TRIGGER outbox_replace_offset;


--
-- Name: outbox_tasks outbox_store_age; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_store_age AFTER UPDATE OF queue, settled_at, retry_count, lost_count ON public.outbox_tasks FOR EACH ROW WHEN (((COALESCE(new.last_error, old.last_error) <> 'no answer yet'::text) OR (GREATEST(old.retry_count, new.retry_count, old.lost_count, new.lost_count) > 0))) EXECUTE FUNCTION public.outbox_store_age();


--
-- Name: outbox_tasks outbox_xid_first; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_xid_first BEFORE INSERT ON public.outbox_tasks FOR EACH STATEMENT WHEN ((pg_current_xact_id() IS NULL)) EXECUTE FUNCTION public.outbox_xid_first();

ALTER TABLE public.outbox_tasks ENABLE ALWAYS TRIGGER outbox_xid_first;


--
-- Name: FUNCTION outbox_ack(token text, result text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_ack(token text, result text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_ack_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_ack_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_action_events_v1(p_action bigint, p_id uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_action_events_v1(p_action bigint, p_id uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_actions_v2(p_newest bigint, p_command text, p_limit bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_actions_v2(p_newest bigint, p_command text, p_limit bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_add_action_events_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_ids uuid[], p_change text, p_target text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_add_action_events_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_ids uuid[], p_change text, p_target text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_add_id_offset_v1(p_hash uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_add_id_offset_v1(p_hash uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_admit_v1(p_queue text, p_wanted integer, OUT admitted integer, OUT wait_us bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_admit_v1(p_queue text, p_wanted integer, OUT admitted integer, OUT wait_us bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_adopt_9a2e18dba05aa293(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_adopt_9a2e18dba05aa293() FROM PUBLIC;


--
-- Name: FUNCTION outbox_advance_counters_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_advance_counters_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_affects_block_v1(failed_at timestamp with time zone, settled_at timestamp with time zone, available_at timestamp with time zone, last_error text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_affects_block_v1(failed_at timestamp with time zone, settled_at timestamp with time zone, available_at timestamp with time zone, last_error text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_ages_v1(p_queue text, p_kind text, p_limit bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_ages_v1(p_queue text, p_kind text, p_limit bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_apply_override_v1(p_queue text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_apply_override_v1(p_queue text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_at_commit(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_at_commit() FROM PUBLIC;


--
-- Name: FUNCTION outbox_attempts_v1(p_seq bigint, p_since timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_attempts_v1(p_seq bigint, p_since timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_backfill_ages_v1(p_ids uuid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_backfill_ages_v1(p_ids uuid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_begin_action_v1(p_who text, p_what text, p_filter text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_begin_action_v1(p_who text, p_what text, p_filter text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_begin_resend_v1(p_tenant text, p_endpoint_id text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_begin_resend_v1(p_tenant text, p_endpoint_id text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_change_events_v1(p_what text, p_ids uuid[], p_to text, p_action bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_change_events_v1(p_what text, p_ids uuid[], p_to text, p_action bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_change_ordering_v1(p_queue text, p_ordered boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_change_ordering_v1(p_queue text, p_ordered boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_apply_changes_v1(p_queue text, p_since timestamp with time zone, p_batch tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_apply_changes_v1(p_queue text, p_since timestamp with time zone, p_batch tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_candidates_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone, p_retries tid[], p_followers tid[], p_window_rows integer, p_max_rows integer, p_turn text, p_followers_go_last boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_candidates_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone, p_retries tid[], p_followers tid[], p_window_rows integer, p_max_rows integer, p_turn text, p_followers_go_last boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_check_cursor_v1(INOUT is_full_scan boolean, INOUT epoch text, INOUT seq_from bigint, INOUT due_from timestamp with time zone, INOUT block_from bigint, INOUT search_from jsonb, INOUT watch xid8[], INOUT watch_from bigint[], INOUT watch_due_from timestamp with time zone[], INOUT unclaimable_rows bigint, OUT last_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_check_cursor_v1(INOUT is_full_scan boolean, INOUT epoch text, INOUT seq_from bigint, INOUT due_from timestamp with time zone, INOUT block_from bigint, INOUT search_from jsonb, INOUT watch xid8[], INOUT watch_from bigint[], INOUT watch_due_from timestamp with time zone[], INOUT unclaimable_rows bigint, OUT last_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_check_queue_v1(p_queue text, p_is_jobs boolean, p_cursor record, OUT refusal text, OUT is_limited boolean, OUT max_per_key bigint, OUT has_blocks boolean, OUT next_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_check_queue_v1(p_queue text, p_is_jobs boolean, p_cursor record, OUT refusal text, OUT is_limited boolean, OUT max_per_key bigint, OUT has_blocks boolean, OUT next_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_fast_path_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_fast_path_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_few_events_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_few_events_v1(p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_find_block_v1(p_queue text, p_key_type text, p_key_id text, p_block_from bigint, p_is_jobs boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_find_block_v1(p_queue text, p_key_type text, p_key_id text, p_block_from bigint, p_is_jobs boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_find_hidden_key_v1(p_queue text, p_plan record, p_window_from bigint, p_window_rows integer, p_max_rows integer, p_blocks public.outbox_blocked_keys[], INOUT search_from jsonb, OUT is_found boolean, OUT is_unfinished boolean, OUT is_overdue boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_find_hidden_key_v1(p_queue text, p_plan record, p_window_from bigint, p_window_rows integer, p_max_rows integer, p_blocks public.outbox_blocked_keys[], INOUT search_from jsonb, OUT is_found boolean, OUT is_unfinished boolean, OUT is_overdue boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_form_v1(p_id uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_form_v1(p_id uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_general_path_v1(p_queue text, p_plan record, p_cursor record, p_retries tid[], p_has_blocks boolean, p_failed_blocks boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_general_path_v1(p_queue text, p_plan record, p_cursor record, p_retries tid[], p_has_blocks boolean, p_failed_blocks boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_list_blocks_v1(p_queue text, p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_list_blocks_v1(p_queue text, p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_lock_queue_v1(p_queue text, OUT refusal text, OUT is_limited boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_lock_queue_v1(p_queue text, OUT refusal text, OUT is_limited boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_park_busy_v1(p_queue text, p_rows tid[], p_max integer, p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_park_busy_v1(p_queue text, p_rows tid[], p_max integer, p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_park_jobs_v1(p_queue text, p_backlog tid[], p_batch tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_park_jobs_v1(p_queue text, p_backlog tid[], p_batch tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_park_v1(p_queue text, p_park tid[], p_early_rows tid[], p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_park_v1(p_queue text, p_park tid[], p_early_rows tid[], p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_per_key_plan_v1(p_queue text, p_scanned tid[], p_limit integer, p_bytes bigint, p_turn text, p_retries tid[], p_is_jobs boolean, p_max_per_key bigint, p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_per_key_plan_v1(p_queue text, p_scanned tid[], p_limit integer, p_bytes bigint, p_turn text, p_retries tid[], p_is_jobs boolean, p_max_per_key bigint, p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_per_key_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_retries tid[], p_max_per_key bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_per_key_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_retries tid[], p_max_per_key bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_plan_v1(INOUT is_jobs boolean, INOUT batch_size integer, INOUT max_rows integer, INOUT max_key_rows integer, INOUT max_bytes bigint, p_turn text, p_unclaimable_rows bigint, OUT spreads boolean, OUT turn text, OUT retries_go_first boolean, OUT window_rows integer, OUT max_window_rows integer, OUT min_claimable integer, OUT max_parked integer, OUT max_block_age integer, OUT total_followers integer, OUT key_followers integer, OUT max_key_followers integer, OUT may_defer_followers boolean, OUT fast_window_rows integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_plan_v1(INOUT is_jobs boolean, INOUT batch_size integer, INOUT max_rows integer, INOUT max_key_rows integer, INOUT max_bytes bigint, p_turn text, p_unclaimable_rows bigint, OUT spreads boolean, OUT turn text, OUT retries_go_first boolean, OUT window_rows integer, OUT max_window_rows integer, OUT min_claimable integer, OUT max_parked integer, OUT max_block_age integer, OUT total_followers integer, OUT key_followers integer, OUT max_key_followers integer, OUT may_defer_followers boolean, OUT fast_window_rows integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_renumber_blocks_v1(p_queue text, p_is_jobs boolean, p_first_no bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_renumber_blocks_v1(p_queue text, p_is_jobs boolean, p_first_no bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_scan_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_walk record, p_retries tid[], p_followers_go_last boolean, p_tries_locks boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_scan_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_walk record, p_retries tid[], p_followers_go_last boolean, p_tries_locks boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_select_ordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_batch_size integer, p_max_key_rows integer, p_failed_blocks boolean, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_select_ordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_batch_size integer, p_max_key_rows integer, p_failed_blocks boolean, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_select_unordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_state record, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_select_unordered_v1(p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows integer, p_max_bytes bigint, p_is_admitted boolean, p_state record, OUT outcome text, OUT batch tid[], OUT first_ready_seq bigint, OUT last_ready_seq bigint, OUT blocks_keys boolean, OUT more boolean, OUT missed bigint, OUT has_new_cursor boolean, OUT scan_snapshot pg_snapshot, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT unclaimable_rows bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_unordered_scan_v1(p_queue text, p_cursor record, p_turn text, p_retries tid[], p_max_rows integer, p_max_bytes bigint, p_max_weight double precision); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_unordered_scan_v1(p_queue text, p_cursor record, p_turn text, p_retries tid[], p_max_rows integer, p_max_bytes bigint, p_max_weight double precision) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_urgent_jobs_v1(p_queue text, p_plan record, p_cursor record, p_due_jobs tid[], p_retries tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_urgent_jobs_v1(p_queue text, p_plan record, p_cursor record, p_due_jobs tid[], p_retries tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_v4(p_queue text, p_is_ordered boolean, p_is_jobs boolean, p_failed_blocks boolean, p_token bigint, p_relay text, p_lease_ms bigint, p_turn text, p_batch_size integer, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_is_full_scan boolean, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_search_from jsonb, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_unclaimable_rows bigint, OUT outcome text, OUT locations tid[], OUT blocks_keys boolean, OUT made_at timestamp with time zone, OUT more boolean, OUT missed bigint, OUT next_due_us bigint, OUT limit_wait_us bigint, OUT next_epoch text, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_unclaimable_rows bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_v4(p_queue text, p_is_ordered boolean, p_is_jobs boolean, p_failed_blocks boolean, p_token bigint, p_relay text, p_lease_ms bigint, p_turn text, p_batch_size integer, p_max_rows integer, p_max_key_rows integer, p_max_bytes bigint, p_is_full_scan boolean, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_search_from jsonb, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_unclaimable_rows bigint, OUT outcome text, OUT locations tid[], OUT blocks_keys boolean, OUT made_at timestamp with time zone, OUT more boolean, OUT missed bigint, OUT next_due_us bigint, OUT limit_wait_us bigint, OUT next_epoch text, OUT next_from bigint, OUT next_due_from timestamp with time zone, OUT next_block_from bigint, OUT next_search_from jsonb, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_unclaimable_rows bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_walk_keys_v1(p_queue text, p_block_from bigint, p_failed_blocks boolean, p_limit integer, p_followers integer, p_share integer, p_horizon bigint, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_walk_keys_v1(p_queue text, p_block_from bigint, p_failed_blocks boolean, p_limit integer, p_followers integer, p_share integer, p_horizon bigint, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claim_walk_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_failed_blocks boolean, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claim_walk_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_failed_blocks boolean, OUT followers tid[], OUT key_types text[], OUT key_ids text[], OUT key_in_flight boolean[], OUT key_waits boolean[], OUT more boolean, OUT cleared boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_claimed_rows_v1(p_claim public.outbox_claims); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_claimed_rows_v1(p_claim public.outbox_claims) FROM PUBLIC;


--
-- Name: FUNCTION outbox_complete_jobs_v2(p_ids uuid[], p_tokens bigint[], p_results text[], OUT job_numbers bigint[], OUT queues text[], OUT job_types text[], OUT retry_counts integer[], OUT seconds double precision[], OUT freed_keys public.outbox_changed_keys[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_complete_jobs_v2(p_ids uuid[], p_tokens bigint[], p_results text[], OUT job_numbers bigint[], OUT queues text[], OUT job_types text[], OUT retry_counts integer[], OUT seconds double precision[], OUT freed_keys public.outbox_changed_keys[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_configured_limits_v1(p_queue text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_configured_limits_v1(p_queue text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_confirm_schedules_v1(p_names text[], p_revisions bigint[], p_until timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_confirm_schedules_v1(p_names text[], p_revisions bigint[], p_until timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_count_action_events_v1(p_action bigint, p_runner bigint, p_processed bigint, p_changed bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_count_action_events_v1(p_action bigint, p_runner bigint, p_processed bigint, p_changed bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_create_endpoints(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_create_endpoints() FROM PUBLIC;


--
-- Name: FUNCTION outbox_cursor_epoch_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_cursor_epoch_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_delivery_tenant_v1(p_id uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_delivery_tenant_v1(p_id uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_end_pauses_v1(p_ids text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_end_pauses_v1(p_ids text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_endpoint_pauses_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_endpoint_pauses_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_escape_text_v1(p_value anyelement); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_escape_text_v1(p_value anyelement) FROM PUBLIC;


--
-- Name: FUNCTION outbox_expired_rows_v1(p_queue text, p_before timestamp with time zone, p_failed boolean, p_limit bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_expired_rows_v1(p_queue text, p_before timestamp with time zone, p_failed boolean, p_limit bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_expired_rows_v2(p_queue text, p_before timestamp with time zone, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT locations tid[], OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_expired_rows_v2(p_queue text, p_before timestamp with time zone, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT locations tid[], OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_failed_blocks_v1(p_failed_blocks boolean, p_type text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_failed_blocks_v1(p_failed_blocks boolean, p_type text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_find_due_rows_v1(p_queue text, p_kind text, p_limit integer, p_due_from timestamp with time zone, INOUT search_from jsonb, OUT found_rows tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_find_due_rows_v1(p_queue text, p_kind text, p_limit integer, p_due_from timestamp with time zone, INOUT search_from jsonb, OUT found_rows tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_find_events_v2(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_find_events_v2(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_find_events_v3(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint, p_tenant text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_find_events_v3(p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text, p_since timestamp with time zone, p_until timestamp with time zone, p_window bigint, p_limit bigint, p_text text, p_id_prefix text, p_before_at timestamp with time zone, p_before_seq bigint, p_tenant text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_finish_form_v1(p_id uuid, p_result text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_finish_form_v1(p_id uuid, p_result text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_first_parked_v1(p_queue text, p_key_type text, p_key_id text, p_from bigint, p_excluded tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_first_parked_v1(p_queue text, p_key_type text, p_key_id text, p_from bigint, p_excluded tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_forget_tenant_v1(p_name text, p_token bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_forget_tenant_v1(p_name text, p_token bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_form_result_v1(p_id uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_form_result_v1(p_id uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_free_keys_v1(p_keys public.outbox_changed_keys[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_free_keys_v1(p_keys public.outbox_changed_keys[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_has_all_rows(p_role name, p_table regclass, p_privilege text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_has_all_rows(p_role name, p_table regclass, p_privilege text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_has_changed_keys_v1(p_queue text, p_since timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_has_changed_keys_v1(p_queue text, p_since timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_has_running_jobs_v1(p_queue text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_has_running_jobs_v1(p_queue text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_has_urgent_jobs_index_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_has_urgent_jobs_index_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_heartbeat_job_v1(p_id uuid, p_token bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_heartbeat_job_v1(p_id uuid, p_token bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_hold_end_v1(p_what text, p_state text, p_changed bigint, p_remaining bigint, p_lease_until timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_hold_end_v1(p_what text, p_state text, p_changed bigint, p_remaining bigint, p_lease_until timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_hold_key_v1(p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_hold_queues_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_queues text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_hold_queues_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_queues text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_holds_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_holds_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_idle_queues_v1(p_queues text[], p_from bigint[], p_due_from timestamp with time zone[], p_started timestamp with time zone[], p_watch_queue bigint[], p_watch bigint[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ahead interval); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_idle_queues_v1(p_queues text[], p_from bigint[], p_due_from timestamp with time zone[], p_started timestamp with time zone[], p_watch_queue bigint[], p_watch bigint[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ahead interval) FROM PUBLIC;


--
-- Name: FUNCTION outbox_is_current_age_v1(p_kind text, p_last_error text, p_held_since timestamp with time zone, p_lost_count integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_is_current_age_v1(p_kind text, p_last_error text, p_held_since timestamp with time zone, p_lost_count integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_is_cursor_valid_v1(p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_last_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_is_cursor_valid_v1(p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_last_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_is_index_valid_v1(p_name text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_is_index_valid_v1(p_name text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_is_of_tenant_v1(p_id uuid, p_key_type text, p_key_id text, p_tenant text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_is_of_tenant_v1(p_id uuid, p_key_type text, p_key_id text, p_tenant text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_is_own_seq_v1(p_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_is_own_seq_v1(p_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_job_horizon_v1(p_leaves_jobs boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_job_horizon_v1(p_leaves_jobs boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_last_seq_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_last_seq_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_lease_jobs_v2(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lease_jobs_v2(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_lease_jobs_v3(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint, p_max_bytes bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lease_jobs_v3(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean, p_block_from bigint, p_max_bytes bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_limits_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_limits_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_lock_events_v1(p_ids uuid[], p_to text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lock_events_v1(p_ids uuid[], p_to text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_lock_job_v1(p_id uuid, p_token bigint, OUT job_status text, OUT claim public.outbox_claims, OUT row_ctid tid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lock_job_v1(p_id uuid, p_token bigint, OUT job_status text, OUT claim public.outbox_claims, OUT row_ctid tid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_lock_running_events_v1(p_ids uuid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_lock_running_events_v1(p_ids uuid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_look_back_v1(p_queue text, p_from bigint, p_due_from timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_make_private(p_relation regclass); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_make_private(p_relation regclass) FROM PUBLIC;


--
-- Name: FUNCTION outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean, p_max_bytes bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean, p_max_bytes bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_next_due_us_v1(p_queue text, p_is_jobs boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_next_due_us_v1(p_queue text, p_is_jobs boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_note_action_v1(p_action bigint, p_ids uuid[], p_queues text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_note_action_v1(p_action bigint, p_ids uuid[], p_queues text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_note_replayed_events_v1(p_action bigint, p_ids uuid[], p_delivered_at timestamp with time zone[], p_receipts text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_note_replayed_events_v1(p_action bigint, p_ids uuid[], p_delivered_at timestamp with time zone[], p_receipts text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_note_snooze_v1(p_seq bigint, p_is_repeat boolean, p_reason text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_note_snooze_v1(p_seq bigint, p_is_repeat boolean, p_reason text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_note_tries_v1(p_seqs bigint[], p_errors text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_note_tries_v1(p_seqs bigint[], p_errors text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_note_worker_v1(p_seq bigint, p_worker text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_note_worker_v1(p_seq bigint, p_worker text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_on_delete(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_on_delete() FROM PUBLIC;


--
-- Name: FUNCTION outbox_on_endpoint_change(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_on_endpoint_change() FROM PUBLIC;


--
-- Name: FUNCTION outbox_on_insert(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_on_insert() FROM PUBLIC;


--
-- Name: FUNCTION outbox_on_last_tick(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_on_last_tick() FROM PUBLIC;


--
-- Name: FUNCTION outbox_on_update(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_on_update() FROM PUBLIC;


--
-- Name: FUNCTION outbox_open_action_v1(p_who text, p_what text, p_filter text, p_command text, p_total bigint, p_skipped bigint, p_interval_us bigint, p_runner bigint, p_lease_ms bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_open_action_v1(p_who text, p_what text, p_filter text, p_command text, p_total bigint, p_skipped bigint, p_interval_us bigint, p_runner bigint, p_lease_ms bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_override_limits_v1(p_queue text, p_expected bigint[], p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_who text, p_what text, p_filter text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_override_limits_v1(p_queue text, p_expected bigint[], p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_who text, p_what text, p_filter text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_overtakes_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_overtakes_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_payload_size_v1(payload json, payload_bytes bytea); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_payload_size_v1(payload json, payload_bytes bytea) FROM PUBLIC;


--
-- Name: FUNCTION outbox_policy_names(p_role name, p_table regclass); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_policy_names(p_role name, p_table regclass) FROM PUBLIC;


--
-- Name: FUNCTION outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_purge_v2(p_queue text, p_keep_ms bigint, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT deleted bigint, OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_purge_v2(p_queue text, p_keep_ms bigint, p_failed boolean, p_settled_at timestamp with time zone, p_type text, p_id text, p_seq bigint, p_limit integer, OUT deleted bigint, OUT rows_read bigint, OUT next_settled_at timestamp with time zone, OUT next_type text, OUT next_id text, OUT next_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_read_claim_v1(p_token bigint, p_rows tid[], p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_read_claim_v1(p_token bigint, p_rows tid[], p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_read_jobs_v1(p_tokens bigint[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_read_jobs_v1(p_tokens bigint[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_read_line_v1(p_queue text, p_line timestamp with time zone, p_first_seq bigint, p_last_seq bigint, p_limit integer, p_is_newest_first boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_read_line_v1(p_queue text, p_line timestamp with time zone, p_first_seq bigint, p_last_seq bigint, p_limit integer, p_is_newest_first boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_ready_row_status_v1(p_queue text, p_from bigint, p_offset bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_ready_row_status_v1(p_queue text, p_from bigint, p_offset bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_rebuild_blocks_v1(p_changes public.outbox_changed_keys[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_rebuild_blocks_v1(p_changes public.outbox_changed_keys[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_record_endpoint_results_v1(p_ids text[], p_errors text[], p_pauses_ms bigint[], p_probe_after_ms bigint, p_disable_after_ms bigint, p_max_gap_ms bigint, OUT disabled text[], OUT locked text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_record_endpoint_results_v1(p_ids text[], p_errors text[], p_pauses_ms bigint[], p_probe_after_ms bigint, p_disable_after_ms bigint, p_max_gap_ms bigint, OUT disabled text[], OUT locked text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_recorded_id_v1(p_id uuid, p_action bigint, p_max_seq bigint, p_max_created_at timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_recorded_id_v1(p_id uuid, p_action bigint, p_max_seq bigint, p_max_created_at timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_recover_orphans_v2(p_queue text, p_lease_ms bigint, p_failed_blocks boolean, p_step integer, p_type text, p_id text, p_seq bigint, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_recover_orphans_v2(p_queue text, p_lease_ms bigint, p_failed_blocks boolean, p_step integer, p_type text, p_id text, p_seq bigint, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_register_schedule_v1(p_name text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_register_schedule_v1(p_name text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_relays_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_relays_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_release_claims_v1(p_tokens bigint[], p_ordered boolean, p_failed_blocks boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_release_claims_v1(p_tokens bigint[], p_ordered boolean, p_failed_blocks boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_renumber_v1(p_table oid, p_location tid, p_id uuid, p_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_renumber_v1(p_table oid, p_location tid, p_id uuid, p_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_replace_offset(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_replace_offset() FROM PUBLIC;


--
-- Name: FUNCTION outbox_replayed_events_v1(p_ids uuid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_replayed_events_v1(p_ids uuid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_require_all_rows(p_role name, p_table regclass, p_privilege text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_require_all_rows(p_role name, p_table regclass, p_privilege text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_require_flush_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_require_flush_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_require_own_table(p_table oid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_require_own_table(p_table oid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_require_privilege(p_privilege text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_require_privilege(p_privilege text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_resend_delivery(tenant text, endpoint_id text, delivery_id uuid); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_resend_delivery(tenant text, endpoint_id text, delivery_id uuid) FROM PUBLIC;


--
-- Name: FUNCTION outbox_resend_failed(tenant text, endpoint_id text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_resend_failed(tenant text, endpoint_id text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_restrict_in_flight(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_restrict_in_flight() FROM PUBLIC;


--
-- Name: FUNCTION outbox_resume_endpoints_v1(p_prefix text, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_resume_endpoints_v1(p_prefix text, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_retry_early_v1(p_id uuid, p_retry_count integer, p_counts boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_retry_early_v1(p_id uuid, p_retry_count integer, p_counts boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_row_weight_v1(p_lost_count integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_row_weight_v1(p_lost_count integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_save_schedule_v1(p_name text, p_revision bigint, p_created_at timestamp with time zone, p_last_tick timestamp with time zone, p_checked_until timestamp with time zone, p_paused_at timestamp with time zone, p_state text, p_definition text, p_id uuid, p_scheduled_at timestamp with time zone, p_is_manual boolean, p_queue text, p_type text, p_payload json, p_headers json, p_max_retries integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_save_schedule_v1(p_name text, p_revision bigint, p_created_at timestamp with time zone, p_last_tick timestamp with time zone, p_checked_until timestamp with time zone, p_paused_at timestamp with time zone, p_state text, p_definition text, p_id uuid, p_scheduled_at timestamp with time zone, p_is_manual boolean, p_queue text, p_type text, p_payload json, p_headers json, p_max_retries integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_scan_start_v1(p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_scan_start_v1(p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_schedule_definition_v1(p_name text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_schedule_definition_v1(p_name text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_schedule_runs_v1(p_name text, p_limit bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_schedule_runs_v1(p_name text, p_limit bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_schedules_v2(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_schedules_v2() FROM PUBLIC;


--
-- Name: FUNCTION outbox_schema_version(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_schema_version() FROM PUBLIC;


--
-- Name: FUNCTION outbox_selected_events_v1(p_action bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_selected_events_v1(p_action bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_selecting_actions_v1(p_id uuid, p_seq bigint, p_created_at timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_selecting_actions_v1(p_id uuid, p_seq bigint, p_created_at timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_set_action_state_v1(p_action bigint, p_expected_runner bigint, p_runner bigint, p_state text, p_error text, p_lease_ms bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_set_action_state_v1(p_action bigint, p_expected_runner bigint, p_runner bigint, p_state text, p_error text, p_lease_ms bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_set_action_total_v1(p_action bigint, p_runner bigint, p_total bigint, p_skipped bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_set_action_total_v1(p_action bigint, p_runner bigint, p_total bigint, p_skipped bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_set_limits_v2(p_queue text, p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_rate_burst bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_set_limits_v2(p_queue text, p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds integer, p_rate_burst bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_settle_job_v1(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_settle_job_v1(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_settle_job_v2(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text, p_reset_lost_count boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_settle_job_v2(p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text, p_reset_lost_count boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_settle_part_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[], p_remaining integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_settle_part_v1(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[], p_remaining integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_settle_v2(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_settle_v2(p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint, p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone integer, p_ok tid[], p_ok_ids uuid[], p_receipts text[], p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_snoozes_v1(p_seqs bigint[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_snoozes_v1(p_seqs bigint[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_advance_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_batch text, p_min_seq bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_advance_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_batch text, p_min_seq bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_after_seq_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_after_seq_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_awaits_endpoints_v1(p_has_endpoints boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_awaits_endpoints_v1(p_has_endpoints boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_commit_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_follows_other_store boolean, p_min_seq bigint, p_seqs bigint[], p_inserted_us bigint[], p_ids uuid[], p_deleted_seqs bigint[], p_deleted_inserted_us bigint[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_commit_v1(p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_follows_other_store boolean, p_min_seq bigint, p_seqs bigint[], p_inserted_us bigint[], p_ids uuid[], p_deleted_seqs bigint[], p_deleted_inserted_us bigint[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_progress_v1(p_name text, p_seqs bigint[], p_inserted_us bigint[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_progress_v1(p_name text, p_seqs bigint[], p_inserted_us bigint[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_record_copies_v1(p_ids uuid[], p_original_ids uuid[], p_are_deliveries boolean[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_record_copies_v1(p_ids uuid[], p_original_ids uuid[], p_are_deliveries boolean[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_records_v1(p_name text, p_after bigint, p_limit bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_records_v1(p_name text, p_after bigint, p_limit bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_state_v1(p_name text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_state_v1(p_name text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_source_unfinished_v1(p_name text, p_token bigint, p_ids uuid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_source_unfinished_v1(p_name text, p_token bigint, p_ids uuid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_spend_tokens_v1(p_queue text, p_rows integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_spend_tokens_v1(p_queue text, p_rows integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_start_jobs_v1(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_start_jobs_v1(p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean, p_keep boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_store_age(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_store_age() FROM PUBLIC;


--
-- Name: FUNCTION outbox_strange_queues_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_strange_queues_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries integer, p_last_error text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries integer, p_last_error text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_acked_v1(p_queue text, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_acked_v1(p_queue text, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_action_events_v1(p_action bigint, p_runner bigint, p_limit integer, OUT what text, OUT ids uuid[], OUT target text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_action_events_v1(p_action bigint, p_runner bigint, p_limit integer, OUT what text, OUT ids uuid[], OUT target text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_changed_keys_v1(p_queue text, p_since timestamp with time zone, p_limit integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_changed_keys_v1(p_queue text, p_since timestamp with time zone, p_limit integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_inspect_v1(p_queue text, p_policy text, p_ordered boolean, p_max_jobs integer, p_turn text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_inspect_v1(p_queue text, p_policy text, p_ordered boolean, p_max_jobs integer, p_turn text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_keyed_v1(p_queue text, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, OUT batch tid[], OUT next_block_from bigint, OUT keys_changed boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_keyed_v1(p_queue text, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_block_from bigint, OUT batch tid[], OUT next_block_from bigint, OUT keys_changed boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_lock_queue_v1(p_queue text, p_policy text, p_is_limited boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_lock_queue_v1(p_queue text, p_policy text, p_is_limited boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_takes_urgent boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_skip_locked_v1(p_queue text, p_ordered boolean, p_takes_urgent boolean, p_max_jobs integer, p_max_bytes bigint, p_from bigint, p_open_ids xid8[], OUT batch tid[], OUT bytes bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_jobs_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_ordered boolean, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_bytes bigint, p_turn text, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_ids uuid[], p_ack_tokens bigint[], p_results text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_jobs_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_ordered boolean, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_bytes bigint, p_turn text, p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_ids uuid[], p_ack_tokens bigint[], p_results text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_take_one_job_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_id uuid, p_ack_token bigint, p_result text, OUT outcome text, OUT next_from bigint, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_due_us bigint, OUT more boolean, OUT acked_queue text, OUT acked_type text, OUT acked_retry_count integer, OUT acked_seconds double precision, OUT event_seq bigint, OUT event_ctid tid, OUT event_id uuid, OUT event_aggregate_type text, OUT event_aggregate_id text, OUT event_event_type text, OUT event_payload json, OUT event_payload_bytes bytea, OUT event_content_type text, OUT event_headers json, OUT event_destination text, OUT event_created_at timestamp with time zone, OUT event_retry_count integer, OUT event_max_retries integer, OUT event_lost_count integer, OUT event_priority smallint, OUT event_is_hold boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_take_one_job_v1(p_queue text, p_token bigint, p_relay text, p_policy text, p_keep boolean, p_workers text[], p_leases_ms bigint[], p_epoch text, p_from bigint, p_due_from timestamp with time zone, p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], p_ack_id uuid, p_ack_token bigint, p_result text, OUT outcome text, OUT next_from bigint, OUT next_watch xid8[], OUT next_watch_from bigint[], OUT next_watch_due_from timestamp with time zone[], OUT next_due_us bigint, OUT more boolean, OUT acked_queue text, OUT acked_type text, OUT acked_retry_count integer, OUT acked_seconds double precision, OUT event_seq bigint, OUT event_ctid tid, OUT event_id uuid, OUT event_aggregate_type text, OUT event_aggregate_id text, OUT event_event_type text, OUT event_payload json, OUT event_payload_bytes bytea, OUT event_content_type text, OUT event_headers json, OUT event_destination text, OUT event_created_at timestamp with time zone, OUT event_retry_count integer, OUT event_max_retries integer, OUT event_lost_count integer, OUT event_priority smallint, OUT event_is_hold boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_tell_v1(p_relay text, p_version text, p_host text, p_started timestamp with time zone, p_stops boolean, p_report text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_tell_v1(p_relay text, p_version text, p_host text, p_started timestamp with time zone, p_stops boolean, p_report text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_tenants_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_tenants_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_tidy_v1(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_tidy_v1() FROM PUBLIC;


--
-- Name: FUNCTION outbox_transition_v1(p_rows tid[], p_status public.outbox_status, p_queue text, p_receipt text, p_reset_counts boolean, p_settled_at timestamp with time zone, p_keep_backoff boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_transition_v1(p_rows tid[], p_status public.outbox_status, p_queue text, p_receipt text, p_reset_counts boolean, p_settled_at timestamp with time zone, p_keep_backoff boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_tries_v1(p_seq bigint, p_since timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_tries_v1(p_seq bigint, p_since timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_try_lock_rows_v1(p_rows tid[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_try_lock_rows_v1(p_rows tid[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_try_lock_slot_v1(p_queue text, p_type text, p_id text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_try_lock_slot_v1(p_queue text, p_type text, p_id text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_undo_action_v1(p_action bigint); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_undo_action_v1(p_action bigint) FROM PUBLIC;


--
-- Name: FUNCTION outbox_unescape_text_v1(p_text text); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_unescape_text_v1(p_text text) FROM PUBLIC;


--
-- Name: FUNCTION outbox_unescape_texts_v1(p_texts text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_unescape_texts_v1(p_texts text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_update_holds_v1(p_queues text[]); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_update_holds_v1(p_queues text[]) FROM PUBLIC;


--
-- Name: FUNCTION outbox_us_until_v1(p_time timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_us_until_v1(p_time timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_wake_lines_v1(p_queue text, p_lines timestamp with time zone[], p_from_seqs bigint[], p_limits integer[], p_are_probes boolean[], p_probe_candidates integer); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_wake_lines_v1(p_queue text, p_lines timestamp with time zone[], p_from_seqs bigint[], p_limits integer[], p_are_probes boolean[], p_probe_candidates integer) FROM PUBLIC;


--
-- Name: FUNCTION outbox_watch_list_v1(p_snapshot pg_snapshot, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], OUT watch xid8[], OUT watch_from bigint[], OUT watch_due_from timestamp with time zone[], OUT scan_from bigint, OUT scan_due_from timestamp with time zone); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_watch_list_v1(p_snapshot pg_snapshot, p_from bigint, p_due_from timestamp with time zone, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamp with time zone[], OUT watch xid8[], OUT watch_from bigint[], OUT watch_due_from timestamp with time zone[], OUT scan_from bigint, OUT scan_due_from timestamp with time zone) FROM PUBLIC;


--
-- Name: FUNCTION outbox_with_header_v1(p_headers json, p_name text, p_value text, p_replace boolean); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_with_header_v1(p_headers json, p_name text, p_value text, p_replace boolean) FROM PUBLIC;


--
-- Name: FUNCTION outbox_xid_first(); Type: ACL; Schema: public; Owner: -
--

REVOKE ALL ON FUNCTION public.outbox_xid_first() FROM PUBLIC;


--
-- Name: TABLE outbox_adoptions; Type: ACL; Schema: public; Owner: -
--

GRANT SELECT ON TABLE public.outbox_adoptions TO PUBLIC;


--
-- PostgreSQL database dump complete
--

