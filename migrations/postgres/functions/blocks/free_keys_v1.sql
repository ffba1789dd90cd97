-- Internal. Locks the queues of jobs that outbox_complete_jobs_v2 has just acked, and unblocks the jobs' keys. Most jobs end before
-- another row of their key has had to wait. Their blocks are deleted, which is cheaper than rebuilding them.
create or replace function {schema}.outbox_free_keys_v1(p_keys {schema}.outbox_changed_keys[]) returns void language plpgsql
as $outbox$
begin
  perform from {schema}.outbox_queues where queue = any(array(select queue from unnest(p_keys))) order by queue for update;
  with freed as materialized (
    select job, (
      select case when not released and hold_after = job.seq and follow_from = job.seq
        and (select seq from {schema}.outbox_tasks
          where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id and seq > job.seq
            and settled_at is null and available_at is not null order by seq limit 1) is null
        and (select seq from {schema}.outbox_tasks
          where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id and seq > job.seq
            and failed_at is not null order by seq limit 1) is null then ctid end
      from {schema}.outbox_blocked_keys
      where queue = job.queue and aggregate_type = job.aggregate_type and aggregate_id = job.aggregate_id
      order by no desc limit 1) as unused_block
    from unnest(p_keys) job),
  deleted as (delete from {schema}.outbox_blocked_keys b using freed where b.ctid = unused_block)
  select array_agg(job) into p_keys from freed where unused_block is null;
  if p_keys is not null then perform {schema}.outbox_rebuild_blocks_v1(p_keys); end if;
end $outbox$;
