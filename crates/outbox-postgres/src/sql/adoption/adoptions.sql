-- Tables are found by name in the catalogs, because a regclass cast needs USAGE on their schema. $1 is the trigger version.
select a.source, a.options, a.pending, a.expressions, c.oid is not null, coalesce((
  select bool_or(t.tgrelid = c.oid) and bool_and(t.tgenabled in ('O', 'A'))
  from pg_catalog.pg_trigger t where t.tgfoid = to_regproc(a.function)), false),
  coalesce((select strpos(prosrc, $1) = 0 from pg_catalog.pg_proc where oid = to_regproc(a.function)), false) as is_outdated
from {schema}.outbox_adoptions a
  left join (pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace)
    on format('%I.%I', n.nspname, c.relname) = a.source
order by 1
