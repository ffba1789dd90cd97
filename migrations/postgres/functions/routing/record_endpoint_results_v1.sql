-- Records the latest result of each endpoint in p_ids. RoutingStore::record_endpoint_results in outbox-store describes the rules.
-- p_errors is NULL for a success. Returns the endpoints that it has disabled, and those that it has skipped because the
-- application has locked them. Waiting for those would let the application's transactions hold up deliveries.
--
-- It runs as the owner, because the relay's role has no privilege to update paused_until.
create or replace function {schema}.outbox_record_endpoint_results_v1(
    p_ids text[], p_errors text[], p_pauses_ms bigint[], p_probe_after_ms bigint, p_disable_after_ms bigint, p_max_gap_ms bigint,
    out disabled text[], out locked text[])
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  v_endpoints regclass := quote_ident({schema_literal}) || '.outbox_endpoints';
  v_disable_after interval := p_disable_after_ms * interval '1 ms';
  v_unlocked text[];
begin
  if not (has_column_privilege(v_caller, v_endpoints, 'disabled_at', 'UPDATE')
      and has_column_privilege(v_caller, v_endpoints, 'failing_since', 'UPDATE')
      and has_column_privilege(v_caller, v_endpoints, 'last_error', 'UPDATE')) then
    raise exception 'permission denied for table outbox_endpoints' using errcode = 'insufficient_privilege';
  end if;
  perform {schema}.outbox_require_all_rows(v_caller, v_endpoints, 'UPDATE');
  v_unlocked := array(select id from {schema}.outbox_endpoints where id = any(p_ids) for no key update skip locked);
  locked := array(select id from {schema}.outbox_endpoints where id = any(p_ids) except select unnest(v_unlocked));

  update {schema}.outbox_endpoints e set last_error = null, failing_since = null,
    paused_until = case when failing_since is null then paused_until
      when failing_since <= now() - p_probe_after_ms * interval '1 ms' then now() end
  from unnest(p_ids, p_errors) result(id, error)
  where e.id = result.id and result.error is null and e.id = any(v_unlocked) and disabled_at is null
    and (failing_since is not null and paused_until > now()) is not true;

  with failed as (
    select id, error, now() + pause_ms * interval '1 ms' as pause_end,
      case when coalesce(paused_until, failing_since + v_disable_after) + p_max_gap_ms * interval '1 ms' < now() then null
        else failing_since end as since
    from unnest(p_ids, p_errors, p_pauses_ms) result(id, error, pause_ms) join {schema}.outbox_endpoints using (id)
    where error is not null and id = any(v_unlocked) and disabled_at is null),
  updated as (
    update {schema}.outbox_endpoints e set last_error = error, failing_since = coalesce(since, now()),
      paused_until = greatest(pause_end, case when since is not null then paused_until end),
      disabled_at = case when since + v_disable_after <= now() then now() end
    from failed where e.id = failed.id
    returning e.id, disabled_at)
  select coalesce(array_agg(id), '{}') into disabled from updated where disabled_at is not null;
end $outbox$;
