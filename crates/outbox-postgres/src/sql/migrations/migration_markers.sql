-- Returns the functions, triggers, tables, indexes, columns and time-based defaults listed in $2 that exist
-- in the schema $1.
select p.proname::text from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
where n.nspname = $1 and p.proname = any($2)
union
select 'trigger ' || t.tgname from pg_catalog.pg_trigger t join pg_catalog.pg_class c on c.oid = t.tgrelid
  join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where n.nspname = $1 and c.relname = 'outbox_tasks' and 'trigger ' || t.tgname = any($2)
union
select 'table ' || c.relname from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where n.nspname = $1 and c.relkind = 'r' and 'table ' || c.relname = any($2)
union
select 'index ' || c.relname from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where n.nspname = $1 and c.relkind = 'i' and 'index ' || c.relname = any($2)
union
select format('column %s.%s', c.relname, a.attname) from pg_catalog.pg_attribute a join pg_catalog.pg_class c on c.oid = a.attrelid
  join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where n.nspname = $1 and format('column %s.%s', c.relname, a.attname) = any($2)
union
select format('default %s.%s', c.relname, a.attname) from pg_catalog.pg_attrdef d
  join pg_catalog.pg_attribute a on a.attrelid = d.adrelid and a.attnum = d.adnum
  join pg_catalog.pg_class c on c.oid = d.adrelid join pg_catalog.pg_namespace n on n.oid = c.relnamespace
-- CASE keeps pg_get_expr from locking the application's tables.
where case when n.nspname = $1 and format('default %s.%s', c.relname, a.attname) = any($2)
  then pg_catalog.pg_get_expr(d.adbin, d.adrelid) like '%clock_timestamp()%' end
