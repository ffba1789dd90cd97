-- Returns a GRANT statement for each privilege that a relay needs in the schema $1 and that the current role
-- lacks. If $2 is true, write privileges are not required. It reads only the system catalogs, so any role can
-- run it.
with outbox as (select oid, nspname from pg_catalog.pg_namespace where nspname = $1),
tables as (
  select c.oid, format('%I.%I', nspname, relname) as name, relname,
    array(select r from unnest(string_to_array(rights, ',')) r
      where not has_table_privilege(c.oid, r) and (r = 'SELECT' or not $2)) as lacks
  from outbox n join pg_catalog.pg_class c on c.relnamespace = n.oid
    join (values
      ('outbox_tasks', 'SELECT,INSERT,UPDATE,DELETE'), ('outbox_queues', 'SELECT,INSERT,UPDATE'),
      ('outbox_claims', 'SELECT,INSERT,UPDATE,DELETE'), ('outbox_blocked_keys', 'SELECT,INSERT,UPDATE,DELETE'),
      ('outbox_migrations', 'SELECT')) needed(relname, rights) using (relname)
  -- If the other outbox tables are missing, outbox_tasks is an unrelated table of the application.
  where exists (select from pg_catalog.pg_class where relnamespace = n.oid and relname = 'outbox_claims')),
functions as (
  -- An upgraded database keeps the earlier signatures of helpers, and GRANT rejects a name that is not unique.
  select format('%I.%I', nspname, proname) || case
    when exists (select from pg_catalog.pg_proc where pronamespace = n.oid and proname = p.proname and oid <> p.oid)
    then format('(%s)', pg_catalog.oidvectortypes(proargtypes)) else '' end as name
  from outbox n join pg_catalog.pg_proc p on p.pronamespace = n.oid
  -- Skip functions that only operator commands use.
  where proname ~ '^outbox_.*_v[0-9]+$' and proname !~ '_events_v[0-9]+$'
    and not has_function_privilege(p.oid, 'EXECUTE'))
select format('the role %I is missing privileges: GRANT %s TO %1$I', current_user, statement) from (
  select format('USAGE ON SCHEMA %I', nspname) as statement from outbox where not has_schema_privilege(oid, 'USAGE')
  union all
  select format('%s ON %s', array_to_string(lacks, ', '), string_agg(name, ', ' order by name))
  from tables where lacks <> '{}' group by lacks
  union all
  select format('SELECT ON SEQUENCE %s', string_agg(format('%I.%I', nspname, relname), ', ' order by relname))
  from outbox n join pg_catalog.pg_class c on c.relnamespace = n.oid
  where relname in ('outbox_tasks_seq_seq', 'outbox_blocked_keys_no_seq') and not has_sequence_privilege(c.oid, 'SELECT')
  having count(*) > 0
  union all
  select format('EXECUTE ON FUNCTION %s', string_agg(name, ', ' order by name)) from functions having count(*) > 0) x
