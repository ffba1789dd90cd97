-- Internal. Adds a header to a `headers` value, for the replays and copies of outbox_change_events_v1. If the header exists, it
-- is replaced only if p_replace is true. The JSON is edited as text, because jsonb would reorder the other headers and drop
-- repeated ones. The name and value must need no escaping.
create or replace function {schema}.outbox_with_header_v1(p_headers json, p_name text, p_value text, p_replace boolean)
  returns json language sql immutable
as $outbox$
  select (case
    when headers_text ~ header_pattern
      then case when p_replace then regexp_replace(headers_text, header_pattern, new_header) else headers_text end
    when headers_text ~ '^[[:space:]]*[{][[:space:]]*[}]' then '{' || new_header || '}'
    when headers_text ~ '^[[:space:]]*[{]' then regexp_replace(headers_text, '[}][[:space:]]*$', ',' || new_header || '}')
    else headers_text end)::json
  from (select coalesce(p_headers::text, '{}') as headers_text, format('"%s": *"[[:alnum:]-]*"', p_name) as header_pattern,
    format('"%s":"%s"', p_name, p_value) as new_header) parts;
$outbox$;
