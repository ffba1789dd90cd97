-- Returns the latest p_limit matching events of one queue and one kind of row, for the searches of operator commands and the web
-- console. p_kind is 'ready', 'parked' (delayed, in backoff or behind another event), 'failed' or 'settled' (delivered, discarded
-- or cancelled).
--
-- A NULL argument matches everything, and an empty p_type matches events without a type. p_key_type and p_key_id are an ordering
-- key, or only its aggregate type. p_text matches an aggregate id or part of a type, and p_id_prefix is an alternative to it.
-- p_before_at and p_before_seq identify the last event of the previous page. p_tenant is the name of a source's tenant.
--
-- `place` is the row's ctid. `found_at` is the time by which events are sorted, and to which p_since and p_until apply: failed_at
-- for 'failed' rows, settled_at for 'settled' rows, and otherwise created_at.
--
-- No index covers types or errors, so the function scans about p_window rows at most and returns that count in `looked`. If
-- nothing matches, the result is one row with a NULL `place`. Without a key, it reads dead letters newest first, until it has p_limit.
create or replace function {schema}.outbox_find_events_v3(
    p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text,
    p_since timestamptz, p_until timestamptz, p_window bigint, p_limit bigint,
    p_text text, p_id_prefix text, p_before_at timestamptz, p_before_seq bigint, p_tenant text)
  returns table (looked bigint, place tid, found_at timestamptz) language plpgsql stable
  set search_path = pg_catalog, pg_temp
  -- A custom plan skips the other kinds of row and uses the index of this kind.
  set plan_cache_mode = force_custom_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
  set work_mem = '32MB'
as $outbox$
begin
  if p_kind = 'failed' and p_key_type is null then
    return query select 0::bigint, ctid, failed_at from {schema}.outbox_tasks
      where queue = p_queue and failed_at > '-infinity' and (p_type is null or coalesce(event_type, '') = p_type)
        and (p_tenant is null or {schema}.outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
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
      select token, job_id from {schema}.outbox_claims where p_kind = 'parked' and queue = p_queue and job_id is not null),
    scanned as materialized (
      (select ctid as row_location, id, seq, created_at as event_time, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'ready' and queue = p_queue and settled_at is null and available_at is null
        order by seq desc limit p_window)
      union all
      -- Running jobs are 'parked' rows. They are found through their claims, so that a backlog cannot hide them.
      (select t.* from jobs, lateral (
        select ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks where id = job_id and claim_token = token and status = 'PROCESSING' offset 0) t
        limit p_window)
      union all
      (select ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'parked' and queue = p_queue and settled_at is null and available_at is not null
          and (status = 'PROCESSING' and claim_token in (select token from jobs)) is not true
          and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
          and (p_tenant is null or {schema}.outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      (select ctid, id, seq, failed_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'failed' and queue = p_queue and failed_at is not null
          and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
        order by aggregate_type desc, aggregate_id desc, seq desc limit p_window)
      union all
      -- Events that were settled together have the same settled_at, and the index does not order them by seq. Read all
      -- of them, so that the next page skips none. The inner limit bounds the scan if a manual update settled many more.
      (select * from (select ctid, id, seq, settled_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks
        where p_kind = 'settled' and queue = p_queue and settled_at is not null and failed_at is null
          and (p_since is null or settled_at >= p_since) and (p_until is null or settled_at < p_until)
          and (p_before_at is null or settled_at <= p_before_at and (settled_at < p_before_at or seq < p_before_seq))
        order by settled_at desc limit greatest(p_window, 20000)) settled
        order by settled_at desc fetch first (p_window) rows with ties)),
    matching as (
      select row_location, event_time, seq from scanned
      where (p_statuses is null or status::text = any(p_statuses)) and (p_type is null or coalesce(event_type, '') = p_type)
        and (p_key_type is null or aggregate_type = p_key_type and (p_key_id is null or aggregate_id = p_key_id))
        and (p_tenant is null or {schema}.outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, p_tenant))
        and (p_error is null or strpos(lower(last_error), lower(p_error)) > 0)
        and (p_since is null or event_time >= p_since) and (p_until is null or event_time < p_until)
        and (p_text is null or aggregate_id = p_text or strpos(lower(event_type), lower(p_text)) > 0
          or starts_with(id::text, p_id_prefix))
        and (p_before_at is null or (event_time, seq) < (p_before_at, p_before_seq))
      order by event_time desc, seq desc limit p_limit)
    select scanned_count, row_location, event_time
    from (select count(*) as scanned_count from scanned) counted left join matching on true;
end $outbox$;
