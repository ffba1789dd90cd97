-- Internal. Returns the number of microseconds until the queue's next delayed, retried or snoozed row is due, or NULL if there is no
-- such row. A claim calls this when it leaves nothing to claim, so that the relay knows how long it can sleep.
--
-- For jobs, it looks only two seconds ahead, because workers sleep for at most one. Each finished job leaves a dead index entry at
-- the end of its lease, and while an old snapshot is open, a longer search would read them all.
create or replace function {schema}.outbox_next_due_us_v1(p_queue text, p_is_jobs boolean) returns bigint language plpgsql
as $outbox$
declare v_horizon timestamptz := case when p_is_jobs then now() + interval '2 s' else 'infinity' end;
begin
  return (
    select greatest(ceil(extract(epoch from available_at - clock_timestamp()) * 1000000), 0)::bigint
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at > now() and available_at < v_horizon
    order by available_at, seq limit 1);
end $outbox$;
