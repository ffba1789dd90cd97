-- Makes the default id a UUIDv7, unless the application has chosen another default. A random id changes a
-- random page of the primary key, and the first change after a checkpoint writes the whole page to the WAL.
--
-- The time in milliseconds and the version replace the start of a random UUID. The default is not a function
-- of the outbox, because every producer would need the privilege to execute that. It is not PostgreSQL 18's
-- uuidv7() either, so that a dump can be restored on every supported version.
do $outbox$
begin
  if exists (
    select from pg_catalog.pg_attrdef d
      join pg_catalog.pg_attribute a on a.attrelid = d.adrelid and a.attnum = d.adnum
      join pg_catalog.pg_class c on c.oid = d.adrelid join pg_catalog.pg_namespace n on n.oid = c.relnamespace
    where n.nspname = {schema_literal} and c.relname = 'outbox_tasks' and a.attname = 'id'
      and pg_catalog.pg_get_expr(d.adbin, d.adrelid) in ('gen_random_uuid()', 'pg_catalog.gen_random_uuid()'))
  then
    alter table {schema}.outbox_tasks alter column id set default (
      lpad(to_hex((date_part('epoch', clock_timestamp()) * '1000'::float8)::bigint), 12, '0')
        || '7' || substr(gen_random_uuid()::text, 16))::uuid;
  end if;
end $outbox$;
