-- Returns the type of an expression, or the base type if that is a domain.
select format_type(coalesce(nullif(typbasetype, 0), oid), null) from pg_catalog.pg_type
where oid = pg_typeof((select ({expression}) from (select * from {table}) as {alias} limit 0))
