-- Internal. Stage 3 of outbox_take_jobs_v1 for jobs that need no order: jobs without a key, and the jobs of an unordered queue.
-- Locks the first ready jobs that no other claim has locked. `batch` is NULL if there are none, and `bytes` is their size.
-- With p_takes_urgent, it takes only urgent jobs, by priority. p_open_ids are the older transactions that may still be open.
create or replace function {schema}.outbox_take_jobs_skip_locked_v1(
    p_queue text, p_ordered boolean, p_takes_urgent boolean, p_max_jobs int, p_max_bytes bigint, p_from bigint, p_open_ids xid8[],
    out batch tid[], out bytes bigint)
  language plpgsql
as $outbox$
declare
  v_jobs refcursor;
  v_job record;
  v_payload_bytes bigint := 0;
begin
  bytes := 0;
  if p_takes_urgent then
    open v_jobs no scroll for
    select ctid, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as metadata_size,
      lost_count <= 0 as is_plain
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and status = 'PENDING'
      and priority > 0 and aggregate_type = 'outbox-job' and {schema}.outbox_has_urgent_jobs_index_v1()
      and xmax <> all(p_open_ids::xid[]) and age(xmax) not between -10000 and 0
    order by -priority, seq limit p_max_jobs for no key update skip locked;
  else
    open v_jobs no scroll for
    select ctid, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as metadata_size,
      lost_count <= 0 and (aggregate_type = 'outbox-job' or not p_ordered and aggregate_type <> 'outbox-unique') as is_plain
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and status = 'PENDING'
      -- Pass over rows that a concurrent transaction has touched. If that was a claim which has just committed, SKIP LOCKED
      -- would lock the running job until this commit, and its ack would get `busy`. The age matches this transaction and the
      -- 10,000 after it.
      and xmax <> all(p_open_ids::xid[]) and age(xmax) not between -10000 and 0
    order by seq limit p_max_jobs for no key update skip locked;
  end if;
  loop
    fetch v_jobs into v_job;
    exit when not found;
    -- The batch ends before the first job that needs the general claim, so that such jobs do not starve. The first job
    -- always fits, whatever its size.
    v_payload_bytes := v_payload_bytes + v_job.payload_size;
    exit when not v_job.is_plain or batch is not null and v_payload_bytes > p_max_bytes;
    batch := array_append(batch, v_job.ctid); bytes := bytes + v_job.payload_size + v_job.metadata_size;
  end loop;
  close v_jobs;
end $outbox$;
