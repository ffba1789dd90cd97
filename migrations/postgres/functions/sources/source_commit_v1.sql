-- Records the next batch of the source p_name, whose events the caller inserts in the same transaction, and forgets the deleted rows.
-- Returns the seq of each row that already had a record. Returns NULL and changes nothing if outbox_source_advance_v1 refuses.
create or replace function {schema}.outbox_source_commit_v1(
    p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_follows_other_store boolean, p_min_seq bigint,
    p_seqs bigint[], p_inserted_us bigint[], p_ids uuid[], p_deleted_seqs bigint[], p_deleted_inserted_us bigint[])
  returns bigint[] language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  -- A cached plan must use the primary key, even if it was made while the table was empty.
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_recorded bigint[];
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if not {schema}.outbox_source_advance_v1(p_name, p_token, p_next_token, p_seen, '[]', p_min_seq) then return null; end if;
  insert into {schema}.outbox_source_fan_out as fan_out (after_seq, awaits_endpoints)
  select case when is_called then last_value else last_value - 1 end, p_follows_other_store from {schema}.outbox_tasks_seq_seq
  where p_follows_other_store or not exists (select from {schema}.outbox_source_fan_out)
  on conflict (one) do update set awaits_endpoints = fan_out.awaits_endpoints or excluded.awaits_endpoints;

  v_recorded := array(
    select copied.seq from unnest(p_seqs, p_inserted_us) copied(seq, inserted_us)
    where exists (select from {schema}.outbox_source_rows record
      where record.source = p_name and record.seq = copied.seq and record.inserted_us = copied.inserted_us offset 0));
  insert into {schema}.outbox_source_rows (source, seq, inserted_us, event_id)
  select p_name, seq, inserted_us, id from unnest(p_seqs, p_inserted_us, p_ids) copied(seq, inserted_us, id)
  where seq <> all(v_recorded);

  delete from {schema}.outbox_source_rows where ctid = any(array(
    select record.ctid from unnest(p_deleted_seqs, p_deleted_inserted_us) deleted(seq, inserted_us)
    cross join lateral (select ctid from {schema}.outbox_source_rows
      where source = p_name and seq = deleted.seq and inserted_us = deleted.inserted_us offset 0) record));
  return v_recorded;
end $outbox$;
