-- Describes the table named $1. If $1 is NULL, it describes every table with a payload column. The schema $2 is the outbox's.
select format('%I.%I', n.nspname, c.relname) as name, quote_ident(c.relname) as alias,
  array(select attname::text from pg_catalog.pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum) as columns,
  array(select format_type(atttypid, null) from pg_catalog.pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum) as types,
  array(
    select pg_get_expr(adbin, adrelid) from pg_catalog.pg_attribute left join pg_catalog.pg_attrdef on adrelid = attrelid and adnum = attnum
    where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum) as defaults,
  array(select attname::text from pg_catalog.pg_attribute where attrelid = c.oid and attnum > 0 and attnotnull) as not_null,
  (select coalesce(string_agg(pg_get_constraintdef(oid), ' '), '') from pg_catalog.pg_constraint where conrelid = c.oid and contype = 'c') as checks,
  (select quote_ident(attname) from pg_catalog.pg_attribute left join pg_catalog.pg_attrdef on adrelid = attrelid and adnum = attnum
    where attrelid = c.oid and not attisdropped and (attidentity <> '' or starts_with(pg_get_expr(adbin, adrelid), 'nextval('))
    order by attnum limit 1) as insertion_order,
  array(
    select quote_ident(a.attname) from pg_catalog.pg_constraint k, unnest(k.conkey) with ordinality p (attnum, position), pg_catalog.pg_attribute a
    where k.conrelid = c.oid and k.contype = 'p' and a.attrelid = c.oid and a.attnum = p.attnum order by p.position) as primary_key,
  array(
    select attname::text from pg_catalog.pg_attribute join pg_catalog.pg_enum on enumtypid = atttypid
    where attrelid = c.oid order by attnum, enumsortorder) as enum_columns,
  array(
    select enumlabel::text from pg_catalog.pg_attribute join pg_catalog.pg_enum on enumtypid = atttypid
    where attrelid = c.oid order by attnum, enumsortorder) as enum_labels,
  array(
    select attname::text from pg_catalog.pg_index join pg_catalog.pg_attribute on attrelid = indrelid and attnum = indkey[0]
    where indrelid = c.oid and indisunique and indisvalid and indnkeyatts = 1 and indpred is null) as unique_columns,
  array(
    select relname::text from pg_catalog.pg_index join pg_catalog.pg_class i on i.oid = indexrelid
    where indrelid = c.oid and indisunique and indpred is not null order by 1) as partial_unique_indexes,
  case
    when c.relkind not in ('r', 'p') or c.relpersistence = 't' then 'it is not a regular table'
    when c.relispartition then 'it is a partition: adopt its parent table'
    when c.relkind = 'r' and exists (select from pg_catalog.pg_inherits where inhparent = c.oid)
      then 'other tables inherit from it, and a trigger would miss their rows: adopt those tables'
    when c.relname = 'outbox_tasks' and (n.nspname = $2 or exists (
      select from pg_catalog.pg_attribute where attrelid = c.oid and attname = 'claim_token'))
      then 'it is the relay''s own table: name the application''s table with its schema, as in public.outbox_tasks'
  end as problem
from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where case when $1::text is null
  then c.relkind in ('r', 'p') and exists (select from pg_catalog.pg_attribute where attrelid = c.oid and attname = 'payload')
  else c.oid = to_regclass($1) end
order by 1
