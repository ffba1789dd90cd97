-- Makes deliveries in some endpoints' lines due. Each line is one value of available_at. Its wake covers up to p_limits rows from
-- p_from_seqs on. If it is for a probe, it takes the least attempted of the newest p_probe_candidates rows instead. Returns one row
-- per line, in the order of the arguments.
--
-- Only claims and blocks decide the order of a key, so waking any row is safe, and needs no queue lock.
create or replace function {schema}.outbox_wake_lines_v1(
    p_queue text, p_lines timestamptz[], p_from_seqs bigint[], p_limits int[], p_are_probes boolean[], p_probe_candidates int)
  returns table (woken_count int, last_seq bigint) language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_rows tid[];
begin
  -- A wake that a crash undoes is repeated.
  perform set_config('synchronous_commit', 'off', true);
  -- Get a transaction id before setting any available_at from the clock, so that the relays' scan cursors track the transaction.
  perform pg_current_xact_id();
  for v_index in 1..cardinality(p_lines) loop
    if p_are_probes[v_index] then
      v_rows := array(
        select ctid from {schema}.outbox_tasks
        where available_at = p_lines[v_index] and status = 'PENDING' and ctid = any(array(
          select ctid from {schema}.outbox_tasks
          where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_lines[v_index]
            and last_error is not null
          order by seq desc limit p_probe_candidates))
        order by retry_count, seq desc limit 1 for no key update skip locked);
    else
      v_rows := array(
        select ctid from {schema}.outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_lines[v_index]
          and seq >= p_from_seqs[v_index] and status = 'PENDING' and last_error is not null
        order by seq limit p_limits[v_index] for no key update skip locked);
    end if;
    return query
    with woken as (
      update {schema}.outbox_tasks set available_at = (select clock_timestamp()) where ctid = any(v_rows) returning seq)
    select count(*)::int, coalesce(max(seq), 0) from woken;
  end loop;
end $outbox$;
