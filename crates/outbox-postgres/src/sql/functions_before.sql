do $outbox$
declare v_names name[] := string_to_array('{functions}', ' '); v_repair text;
begin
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
