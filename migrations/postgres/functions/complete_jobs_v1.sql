-- Internal. Marks running jobs as PUBLISHED or deletes them, and deletes their claims. Skips jobs that are locked or no longer
-- running. outbox_ack and outbox_ack_jobs_v1 call this with each job's id, claim token and result.
--
-- Returns one row per completed job. `n` is its position in the arguments, and `job` has its statistics. `unblock` is the key
-- that the job was blocking, if any. The caller must make sure that outbox_rebuild_blocks_v1 is called for that key.
--
-- outbox_ack calls this inside an application's transaction, so it must not lock the queue or change any transaction setting.
--
-- That transaction may be SERIALIZABLE. An index scan then takes a predicate lock on a whole index page, which conflicts with
-- every insert into that page. Acks and enqueues insert into the primary key, so such a transaction finds the row through
-- the index outbox_due instead. That is slower, because all jobs of a claim have the same available_at.
create or replace function {schema}.outbox_complete_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[])
  returns table (n bigint, job {schema}.outbox_acked, unblock {schema}.outbox_changed_keys) language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare
  v_now timestamptz := clock_timestamp();
  v_is_serializable boolean := current_setting('transaction_isolation') = 'serializable';
begin
  return query
    with running as materialized (
      select wanted.ordinality as job_number, result, c.*, t.*
      from unnest(p_ids, p_tokens, p_results) with ordinality wanted(wanted_id, wanted_token, result),
        lateral (
          select ctid as claim_location, job_id, queue, claimed_at, lease_until, seq_from, keep, key_type, key_id
          from {schema}.outbox_claims
          where token = wanted_token and job_id = wanted_id for update skip locked) c,
        lateral (
          select ctid as row_location, seq, event_type, retry_count from {schema}.outbox_tasks
          where ctid = coalesce(
              -- With `=` and no ORDER BY, the planner could choose to scan outbox_parked.
              (select ctid from {schema}.outbox_tasks
               where v_is_serializable and queue = c.queue and available_at between c.lease_until and c.lease_until
                 and seq = c.seq_from and settled_at is null and available_at < 'infinity'
               order by available_at limit 1),
              -- available_at differs from the lease after a manual change, or if a heartbeat found the row locked.
              (select ctid from {schema}.outbox_tasks where id = c.job_id))
            and claim_token = wanted_token and status = 'PROCESSING' for no key update skip locked) t
      -- A concurrent update that committed just before the lock is invisible to the rest of this statement. Skip that job.
      where (select true from {schema}.outbox_tasks where ctid = t.row_location)),
    ended as (delete from {schema}.outbox_claims c using running where c.ctid = claim_location returning running.*),
    -- The row keeps its claim_token, by which a repeated ack is recognised.
    kept as (
      update {schema}.outbox_tasks t set status = 'PUBLISHED', settled_at = v_now, updated_at = v_now, available_at = null,
        receipt = result, last_error = nullif(last_error, 'no answer yet')
      from ended where keep and t.ctid = row_location),
    deleted as (delete from {schema}.outbox_tasks t using ended where not keep and t.ctid = row_location)
    select job_number, (queue, event_type, retry_count, date_part('epoch', v_now - claimed_at))::{schema}.outbox_acked,
      case when key_id is not null then (queue, key_type, key_id, seq, v_now)::{schema}.outbox_changed_keys end
    from ended;
end $outbox$;
