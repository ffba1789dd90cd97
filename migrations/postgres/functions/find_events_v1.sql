-- The events of a queue that fit, latest first, of one kind: 'ready' ones, 'parked' ones (delayed, tried again or behind another),
-- 'failed' and 'settled' ones (PUBLISHED, discarded, cancelled). NULL fits all, and an empty p_type those without one. Looks at p_window rows at most and says at how
-- many it has: each kind has an index that gives its rows by their time or key, and none knows type or error.
-- One row without a place where nothing fits.
create or replace function {schema}.outbox_find_events_v1(
    p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text,
    p_since timestamptz, p_until timestamptz, p_window bigint, p_limit bigint)
  returns table (looked bigint, place tid, found_at timestamptz) language plpgsql stable
  set search_path = pg_catalog, pg_temp
  -- With the values known the planner leaves the other kinds out, and takes the index of this one.
  set plan_cache_mode = force_custom_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
  set work_mem = '32MB'
as $outbox$
begin
  return query
    with jobs as materialized (
      select token, job_id from {schema}.outbox_claims where p_kind = 'parked' and queue = p_queue and job_id is not null),
    seen as materialized (
      (select ctid cc, seq, created_at as at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'ready' and queue = p_queue and settled_at is null and available_at is null
        order by seq desc limit p_window)
      union all
      -- Running jobs are 'parked' rows. They are found through their claims, so that a backlog cannot hide them.
      (select t.* from jobs, lateral (
        select ctid, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks where id = job_id and claim_token = token and status = 'PROCESSING' offset 0) t
        limit p_window)
      union all
      (select ctid, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'parked' and queue = p_queue and settled_at is null and available_at is not null
          and (status = 'PROCESSING' and claim_token in (select token from jobs)) is not true
          and (p_key_type is null or aggregate_type = p_key_type and aggregate_id = p_key_id)
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      (select ctid, seq, failed_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'failed' and queue = p_queue and failed_at is not null
          and (p_key_type is null or aggregate_type = p_key_type and aggregate_id = p_key_id)
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      (select ctid, seq, settled_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'settled' and queue = p_queue and settled_at is not null and failed_at is null
          and (p_since is null or settled_at >= p_since) and (p_until is null or settled_at < p_until)
        order by settled_at desc limit p_window)),
    fits as (
      select cc, at, seq from seen
      where (p_statuses is null or status::text = any(p_statuses)) and (p_type is null or coalesce(event_type, '') = p_type)
        and (p_key_type is null or aggregate_type = p_key_type and aggregate_id = p_key_id)
        and (p_error is null or strpos(lower(last_error), lower(p_error)) > 0)
        and (p_since is null or at >= p_since) and (p_until is null or at < p_until)
      order by at desc, seq desc limit p_limit)
    select n, cc, at from (select count(*) n from seen) c left join fits on true;
end $outbox$;
