-- Gives each copy in p_ids the records of its original, so that the original's row stays in the source until the copy is finished.
create or replace function {schema}.outbox_source_record_copies_v1(p_ids uuid[], p_original_ids uuid[], p_are_deliveries boolean[])
  returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_source_rows (source, seq, inserted_us, event_id, is_delivery)
  select record.source, record.seq, record.inserted_us, copy.id, copy.is_delivery
  from unnest(p_ids, p_original_ids, p_are_deliveries) copy(id, original_id, is_delivery)
  cross join lateral (select * from {schema}.outbox_source_rows where event_id = copy.original_id offset 0) record
  on conflict do nothing;
end $outbox$;
