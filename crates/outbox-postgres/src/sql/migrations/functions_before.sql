do $outbox$
declare v_names name[] := string_to_array('{functions}', ' '); v_drop text; v_repair text;
begin
  -- A tool that drops only the tables, such as TypeORM's dropSchema, leaves objects that the first migrations create.
  if not exists (select from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
      where n.nspname = {schema_literal} and c.relname in ('outbox_tasks', 'outbox_queues')) then
    select 'drop function ' || string_agg(p.oid::regprocedure::text, ', ') into v_drop
    from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
    where n.nspname = {schema_literal}
      and p.proname = any(v_names || '{outbox_past_is_ready,outbox_wake_up,outbox_guard,outbox_lock_failed_v1}'::name[])
    -- Without this function, any others belong to the application.
    having bool_or(p.proname = 'outbox_xid_first');
    if v_drop is not null then
      execute v_drop;
      drop type if exists {schema}.outbox_status;
    end if;
  end if;

  -- After an upgrade by an administrator, some trigger functions may belong to that administrator. The role
  -- that owns the other outbox functions cannot replace those trigger functions.
  select string_agg(format('ALTER FUNCTION %I.%I() OWNER TO %s;', n.nspname, p.proname, claim.proowner::regrole), ' ')
  into v_repair
  from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
    join pg_catalog.pg_proc claim on claim.pronamespace = n.oid and claim.proname = 'outbox_claim_v1'
  where n.nspname = {schema_literal} and p.proname = any(v_names) and p.prorettype = 'trigger'::regtype
    and pg_has_role(claim.proowner, 'USAGE') and not pg_has_role(p.proowner, 'USAGE');
  if v_repair is not null then
    raise exception 'cannot replace trigger functions that belong to another role. Migrate once as an administrator, which '
      'repairs their ownership, or have an administrator run: %', v_repair;
  end if;

  -- Records the existing functions, so that a later step can detect which ones were added or replaced. A
  -- replaced function keeps its oid and gets a new ctid.
  perform set_config('outbox.functions', (
    select coalesce(jsonb_object_agg(p.oid::text, p.ctid::text), '{}')::text
    from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
    where n.nspname = {schema_literal} and p.proname = any(v_names)), true);
end $outbox$;
