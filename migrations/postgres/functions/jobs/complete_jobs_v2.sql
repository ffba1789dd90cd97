-- Internal. Marks running jobs as PUBLISHED or deletes them, and deletes their claims. Skips jobs that are locked or no longer
-- running. Callers pass each job's id, claim token and result, and provide the planner settings.
--
-- job_numbers are the positions of the completed jobs in the arguments, or NULL. The next four arrays have their statistics, of which
-- `seconds` is the time since the claim. freed_keys are the keys that the jobs were blocking, or NULL. The caller must pass them to
-- outbox_free_keys_v1, or list them in outbox_changed_keys.
--
-- outbox_ack calls this inside an application's transaction, so it must not lock the queue or change any transaction setting.
--
-- That transaction may be SERIALIZABLE. An index scan then takes a predicate lock on a whole index page, which conflicts with
-- every insert into that page. Acks and enqueues insert into the primary key, so such a transaction finds the row through
-- the index outbox_due instead. That is slower, because all jobs of a claim have the same available_at.
create or replace function {schema}.outbox_complete_jobs_v2(
    p_ids uuid[], p_tokens bigint[], p_results text[],
    out job_numbers bigint[], out queues text[], out job_types text[], out retry_counts int[], out seconds float8[],
    out freed_keys {schema}.outbox_changed_keys[])
  language plpgsql
as $outbox$
declare
  v_now timestamptz := clock_timestamp();
  v_is_serializable boolean := current_setting('transaction_isolation') = 'serializable';
  v_claims tid[];
  v_kept_rows tid[];
  v_kept_results text[];
  v_deleted_rows tid[];
begin
  -- Lock the jobs first. The later statements then see each row as it was locked, even if an update has only just committed.
  select array_agg(job_number), array_agg(queue), array_agg(left(event_type, 255)), array_agg(retry_count),
    array_agg(date_part('epoch', v_now - claimed_at)),
    array_agg((queue, key_type, key_id, seq, v_now)::{schema}.outbox_changed_keys) filter (where key_id is not null),
    array_agg(claim_location), array_agg(row_location) filter (where keep), array_agg(result) filter (where keep),
    array_agg(row_location) filter (where not keep)
  into job_numbers, queues, job_types, retry_counts, seconds, freed_keys, v_claims, v_kept_rows, v_kept_results, v_deleted_rows
  from (
      -- If the same ack occurs twice, only the first one completes the job.
      select distinct on (wanted_token, wanted_id) *
      from unnest(p_ids, p_tokens, p_results) with ordinality acks(wanted_id, wanted_token, result, job_number)
      order by wanted_token, wanted_id, job_number) wanted,
    lateral (
      select ctid as claim_location, queue, claimed_at, lease_until, seq_from, keep, key_type, key_id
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
          (select ctid from {schema}.outbox_tasks where id = wanted_id))
        and claim_token = wanted_token and status = 'PROCESSING' for no key update skip locked) t;
  if v_claims is null then return; end if;

  delete from {schema}.outbox_claims where ctid = any(v_claims);
  if v_kept_rows is not null then
    -- The row keeps its claim_token, by which a repeated ack is recognised.
    update {schema}.outbox_tasks set status = 'PUBLISHED', settled_at = v_now, updated_at = v_now, available_at = null,
      receipt = result, last_error = nullif(last_error, 'no answer yet')
    from unnest(v_kept_rows, v_kept_results) kept(row_location, result) where ctid = row_location;
  end if;
  if v_deleted_rows is not null then delete from {schema}.outbox_tasks where ctid = any(v_deleted_rows); end if;
end $outbox$;
