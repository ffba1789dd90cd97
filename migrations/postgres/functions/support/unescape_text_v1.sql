-- Reverses outbox_escape_text_v1, for a key or a name that a relay has read and passes back.
create or replace function {schema}.outbox_unescape_text_v1(p_text text) returns text language plpgsql stable strict
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_prefix constant text := '[unconvertible bytes] ';
begin
  if not starts_with(p_text, v_prefix) then return p_text; end if;
  return convert_from(decode(substr(p_text, length(v_prefix) + 1), 'escape'), getdatabaseencoding());
end $outbox$;
