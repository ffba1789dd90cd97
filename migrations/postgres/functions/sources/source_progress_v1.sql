-- Returns whether each of these rows of the source p_name is finished, or NULL if the row has no record.
-- The relay deletes finished rows, so row-level security must not hide an event from the function's owner.
create or replace function {schema}.outbox_source_progress_v1(p_name text, p_seqs bigint[], p_inserted_us bigint[])
  returns boolean[] language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
  -- A cached plan must use the primary keys, even if it was made while the tables were empty.
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  perform {schema}.outbox_require_all_rows(current_user, (quote_ident({schema_literal}) || '.outbox_tasks')::regclass, 'SELECT');
  return array(
    select (
      select bool_and(not exists (select from {schema}.outbox_tasks where id = record.event_id
        and (settled_at is null or failed_at is not null and not record.is_delivery) offset 0))
      from {schema}.outbox_source_rows record
      where record.source = p_name and record.seq = wanted.seq and record.inserted_us = wanted.inserted_us)
    from unnest(p_seqs, p_inserted_us) with ordinality wanted(seq, inserted_us, position) order by position);
end $outbox$;
