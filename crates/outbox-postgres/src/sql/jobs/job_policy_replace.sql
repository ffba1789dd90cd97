-- Replaces the policy $2 with $3. If $4 is true, running jobs prevent the change.
-- $5 to $8 are the limits of the new policy.
with jobs as materialized (select case when $4 then {schema}.outbox_has_running_jobs_v1($1) else false end as running),
replaced as (
  update {schema}.outbox_queues set job_policy = $3
  from jobs where queue = $1 and job_policy is not distinct from $2 and not running returning 1)
select running, (select {schema}.outbox_set_limits_v2($1, $5, $6, $7::int, $8) from replaced) is not null as replaced from jobs
