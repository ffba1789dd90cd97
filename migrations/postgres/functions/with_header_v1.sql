-- Internal. Adds a header to a `headers` value. If the header exists, it is replaced only if p_replace is true. The JSON is edited as
-- text, because jsonb would reorder the other headers and drop repeated ones. The name and value must need no escaping.
create or replace function {schema}.outbox_with_header_v1(p_headers json, p_name text, p_value text, p_replace boolean)
  returns json language sql immutable
as $outbox$
  select (case
    when h ~ existing then case when p_replace then regexp_replace(h, existing, member) else h end
    when h ~ '^[[:space:]]*[{][[:space:]]*[}]' then '{' || member || '}'
    when h ~ '^[[:space:]]*[{]' then regexp_replace(h, '[}][[:space:]]*$', ',' || member || '}')
    else h end)::json
  from (select coalesce(p_headers::text, '{}') h, format('"%s": *"[[:alnum:]-]*"', p_name) existing,
    format('"%s":"%s"', p_name, p_value) member) x;
$outbox$;
