-- Internal. Parks the jobs in p_backlog that share a key with a job in p_batch. A claim calls it if such jobs have
-- filled the first window. Leaving them to the next claim would not work: a short job unblocks its key before then, so no claim
-- would get past that key's backlog. outbox_lease_jobs_v3 creates the blocks that the parked rows need.
create or replace function {schema}.outbox_claim_park_jobs_v1(p_queue text, p_backlog tid[], p_batch tid[])
  returns void language plpgsql
as $outbox$
begin
  perform {schema}.outbox_claim_park_v1(p_queue, p_early_rows => null, p_block_from => 0,
    p_park => array(
      select ctid from {schema}.outbox_tasks
      where ctid = any(p_backlog)
        -- IS TRUE makes this a hash lookup instead of a join.
        and ((aggregate_type, aggregate_id) in (
          select aggregate_type, aggregate_id from {schema}.outbox_tasks where ctid = any(p_batch))) is true));
end $outbox$;
