-- Returns a text or json value in a form that the server can send as UTF-8. A value that cannot be converted gets a prefix, and
-- its non-ASCII bytes are written in octal. So does a value that already has the prefix, which keeps the mapping reversible.
-- Relays call this only in databases whose encoding is not UTF8.
create or replace function {schema}.outbox_escape_text_v1(p_value anyelement) returns text language plpgsql stable strict
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_text text := p_value::text;
begin
  begin
    if convert_to(v_text, 'UTF8') is not null and not starts_with(v_text, '[unconvertible bytes] ') then return v_text; end if;
  exception when character_not_in_repertoire or untranslatable_character then null;
  end;
  return '[unconvertible bytes] ' || encode(convert_to(v_text, getdatabaseencoding()), 'escape');
end $outbox$;
