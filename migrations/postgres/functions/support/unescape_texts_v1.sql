-- Applies outbox_unescape_text_v1 to each element, for an array of keys or names that a relay passes back.
create or replace function {schema}.outbox_unescape_texts_v1(p_texts text[]) returns text[] language plpgsql stable strict
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return array(
    select {schema}.outbox_unescape_text_v1(escaped_text)
    from unnest(p_texts) with ordinality elements(escaped_text, element_number) order by element_number);
end $outbox$;
