-- Returns the name and definition of each table. Unlike the output of pg_dump, the text is the same on every
-- supported version of PostgreSQL.
select t.relname::text, concat_ws(E'\n',
  format(E'CREATE TABLE %s (\n  %s\n)%s;', t.relname, array_to_string(
    array(
      select concat_ws(' ', attname, format_type(atttypid, atttypmod),
        case when attnotnull then 'NOT NULL' end,
        'DEFAULT ' || pg_get_expr(adbin, adrelid, true),
        'GENERATED ' || case attidentity when 'a' then 'ALWAYS' when 'd' then 'BY DEFAULT' end || ' AS IDENTITY')
      from pg_attribute left join pg_attrdef on adrelid = attrelid and adnum = attnum
      where attrelid = t.oid and attnum > 0 and not attisdropped order by attnum)
    -- This catalog also has constraint triggers and, since PostgreSQL 18, the NOT NULL constraints.
    || array(
      select format('CONSTRAINT %s %s', conname, pg_get_constraintdef(oid, true))
      from pg_constraint where conrelid = t.oid and contype not in ('n', 't') order by conname),
    E',\n  '), ' WITH (' || array_to_string(t.reloptions, ', ') || ')'),
  (select string_agg(pg_get_indexdef(i.oid, 0, true) || ';', E'\n' order by i.relname)
    from pg_index join pg_class i on i.oid = indexrelid where indrelid = t.oid and not indisprimary))
from pg_class t where t.relnamespace = 'public'::regnamespace and t.relkind = 'r' order by t.relname
