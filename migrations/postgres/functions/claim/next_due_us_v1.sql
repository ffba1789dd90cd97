-- Internal. Returns the number of microseconds until the queue's next delayed, retried or snoozed row is due, or NULL if there is no
-- such row. A claim calls this when it leaves nothing to claim, so that the relay knows how long it can sleep.
create or replace function {schema}.outbox_next_due_us_v1(p_queue text, p_is_jobs boolean) returns bigint language plpgsql
as $outbox$
declare v_horizon timestamptz := case when p_is_jobs then {schema}.outbox_job_horizon_v1(false) else 'infinity' end;
begin
  return (
    select {schema}.outbox_us_until_v1(available_at)
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at > now() and available_at < v_horizon
    order by available_at, seq limit 1);
end $outbox$;
