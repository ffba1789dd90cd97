-- Records the next batch of the source p_name, whose events the caller inserts in order in the same transaction. Returns false and
-- changes nothing unless the source has the token p_token, or no row if that is NULL.
--
-- It also raises the counter of seq to p_min_seq. Consumers compare the lower of an event's seq and its row's seq in the source,
-- so the low numbers of a new store would make them skip events.
create or replace function {schema}.outbox_source_advance_v1(
    p_name text, p_token bigint, p_next_token bigint, p_seen bigint, p_batch text, p_min_seq bigint)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  -- setval would undo concurrent calls of nextval, unless the gap is more than they can use up meanwhile.
  v_max_small_gap constant bigint := 100000;
  v_counter regclass := quote_ident({schema_literal}) || '.outbox_tasks_seq_seq';
  v_gap bigint;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if p_token is null then
    insert into {schema}.outbox_sources values (p_name, p_next_token, p_seen, p_batch) on conflict do nothing;
  else
    update {schema}.outbox_sources set token = p_next_token, seen = p_seen, batch = p_batch
    where name = p_name and token = p_token;
  end if;
  if not found then return false; end if;
  perform set_config('outbox.keeps_seq', 'on', true);

  select p_min_seq - case when is_called then last_value else last_value - 1 end into v_gap from {schema}.outbox_tasks_seq_seq;
  if v_gap > v_max_small_gap then
    perform setval(v_counter, p_min_seq);
  elsif v_gap > 0 then
    perform nextval(v_counter) from generate_series(1, v_gap);
  end if;
  return true;
end $outbox$;
