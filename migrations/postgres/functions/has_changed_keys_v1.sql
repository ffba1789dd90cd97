-- Internal. Whether plain SQL has changed keys since p_since that no claim has processed. Claims pass the time at which their
-- scan of due rows starts, and so skip the dead index entries of earlier changes. Runs as the owner: the documented roles have
-- no privileges on this table.
create or replace function {schema}.outbox_has_changed_keys_v1(p_queue text, p_since timestamptz) returns boolean
  language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform from {schema}.outbox_changed_keys where queue = p_queue and changed_at >= p_since order by changed_at limit 1;
  return found;
end $outbox$;
