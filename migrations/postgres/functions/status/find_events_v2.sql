-- Only version 0.1.4 calls this function, during a rolling upgrade.
--
-- Searches for events like outbox_find_events_v3, which describes the parameters and the result, but without a tenant.
create or replace function {schema}.outbox_find_events_v2(
    p_queue text, p_kind text, p_statuses text[], p_type text, p_key_type text, p_key_id text, p_error text,
    p_since timestamptz, p_until timestamptz, p_window bigint, p_limit bigint,
    p_text text, p_id_prefix text, p_before_at timestamptz, p_before_seq bigint)
  returns table (looked bigint, place tid, found_at timestamptz) language plpgsql stable
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return query select * from {schema}.outbox_find_events_v3(p_queue, p_kind, p_statuses, p_type, p_key_type, p_key_id, p_error,
    p_since, p_until, p_window, p_limit, p_text, p_id_prefix, p_before_at, p_before_seq, null);
end $outbox$;
