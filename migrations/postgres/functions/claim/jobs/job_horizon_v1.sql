-- Internal. Returns the time up to which a claim of jobs looks for due rows. A claim that leaves no ready job looks ahead, so that the
-- worker knows how long it can sleep. The planner inlines this function.
--
-- Two seconds are enough, because workers sleep for at most one. Each finished job leaves a dead index entry at the end of its lease,
-- and while an old snapshot is open, a longer search would read them all.
create or replace function {schema}.outbox_job_horizon_v1(p_leaves_jobs boolean) returns timestamptz language sql stable
as $outbox$
  select case when p_leaves_jobs then now() else now() + interval '2 s' end;
$outbox$;
