-- Compatibility only: current relays do not call this function.
--
-- Searches for events for release 43ef3df. It calls outbox_find_events_v2, which describes the parameters and the result, without
-- a text search and without paging.
create or replace function {schema}.outbox_find_events_v1(
    p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text,
    p_since timestamptz, p_until timestamptz, p_window bigint, p_limit bigint)
  returns table (looked bigint, place tid, found_at timestamptz) language plpgsql stable
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return query select * from {schema}.outbox_find_events_v2(p_queue, p_kind, p_statuses, p_type, p_key_type, p_key_id, p_error,
    p_since, p_until, p_window, p_limit, null, null, null, null);
end $outbox$;
