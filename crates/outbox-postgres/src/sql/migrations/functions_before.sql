do $outbox$
declare
  v_names name[] := string_to_array('{functions}', ' ');
  v_schema oid := (select oid from pg_catalog.pg_namespace where nspname = {schema_literal});
  v_drop text; v_repair text; v_model name; v_owner regrole;
begin
  if exists (select from pg_catalog.pg_class where relnamespace = v_schema and relname in ('outbox_tasks', 'outbox_queues')) then
    -- The first of these that exists is the model for the owner and the callers of all functions. A schema before migration 75 has
    -- outbox_claim_v1, and outbox_settle_v2 serves if the claim was dropped by mistake.
    select proname, proowner into v_model, v_owner from pg_catalog.pg_proc
    where pronamespace = v_schema and proname in ('outbox_claim_v1', 'outbox_claim_v4', 'outbox_settle_v2')
    order by proname limit 1;
  else
    -- A tool that drops only the tables, such as TypeORM's dropSchema, leaves objects that the migrations create.
    -- They would also grant their tables to the owner of a remaining outbox_claim_v1.
    select 'drop function ' || string_agg(oid::regprocedure::text, ', ') into v_drop from pg_catalog.pg_proc
    where pronamespace = v_schema and proname = any(v_names || '{outbox_past_is_ready,outbox_claim_v1}'::name[])
    -- Without this function, any others belong to the application.
    having bool_or(proname = 'outbox_xid_first');
    if v_drop is not null then
      execute v_drop;
      drop type if exists {schema}.outbox_status;
    end if;
  end if;

  -- functions_after.sql applies these. They are read now, because a migration may drop the model, and because PUBLIC can execute
  -- a function that was just created. A new installation has no model, and therefore no callers.
  v_owner := coalesce(v_owner, quote_ident(current_user)::regrole);
  perform set_config('outbox.function_owner', v_owner::text, true);
  perform set_config('outbox.function_callers', (
    select coalesce(string_agg(distinct case when grantee = 0 then 'public' else grantee::regrole::text end, ', '), '')
    from pg_catalog.pg_proc, pg_catalog.aclexplode(coalesce(proacl, pg_catalog.acldefault('f', proowner)))
    where pronamespace = v_schema and v_model is not null and proname in (v_model, 'outbox_claim_unordered_v1')), true);

  -- After an upgrade by an administrator, some trigger functions may belong to that administrator. The role
  -- that owns the other outbox functions cannot replace those trigger functions.
  select string_agg(format('ALTER FUNCTION %I.%I() OWNER TO %s;', {schema_literal}, proname, v_owner), ' ')
  into v_repair from pg_catalog.pg_proc
  where pronamespace = v_schema and proname = any(v_names) and prorettype = 'trigger'::regtype
    and v_model is not null and pg_has_role(v_owner, 'USAGE') and not pg_has_role(proowner, 'USAGE');
  if v_repair is not null then
    raise exception 'cannot replace trigger functions that belong to another role. Migrate once as an administrator, which '
      'repairs their ownership, or have an administrator run: %', v_repair;
  end if;

  -- Records the existing functions, so that a later step can detect which ones were added or replaced. A
  -- replaced function keeps its oid and gets a new ctid.
  perform set_config('outbox.functions', (
    select coalesce(jsonb_object_agg(oid::text, ctid::text), '{}')::text from pg_catalog.pg_proc
    where pronamespace = v_schema and proname = any(v_names)), true);
end $outbox$;
