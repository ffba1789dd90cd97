-- Returns the status of the ready row that follows the queue's first p_offset ready rows from seq p_from on, or NULL if there is none.
-- Rows in flight usually come first, so a relay can estimate both their number and the backlog without a claim.
create or replace function {schema}.outbox_ready_row_status_v1(p_queue text, p_from bigint, p_offset bigint) returns text
  language plpgsql stable
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off
  set jit = off
as $outbox$
begin
  return (
    select status::text from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
    order by seq offset p_offset limit 1);
end $outbox$;
