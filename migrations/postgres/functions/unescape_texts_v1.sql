-- Applies outbox_unescape_text_v1 to each element.
create or replace function {schema}.outbox_unescape_texts_v1(p_texts text[]) returns text[] language plpgsql stable strict
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return array(select {schema}.outbox_unescape_text_v1(t) from unnest(p_texts) with ordinality x(t, n) order by n);
end $outbox$;
