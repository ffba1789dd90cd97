-- Returns the rows of the first p_limit records of the source p_name above the seq p_after, in order.
create or replace function {schema}.outbox_source_records_v1(p_name text, p_after bigint, p_limit bigint)
  returns table (seq bigint, inserted_us bigint) language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  return query select record.seq, record.inserted_us from {schema}.outbox_source_rows record
    where record.source = p_name and record.seq > p_after order by record.seq, record.inserted_us limit p_limit;
end $outbox$;
