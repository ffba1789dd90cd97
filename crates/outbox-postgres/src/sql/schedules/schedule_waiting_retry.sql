-- Returns the earliest postponed run of the schedule $1 in the queue $2, if it waits for a retry and is not snoozed. A relay tells an
-- event's own failure from an outage by its retry_count, so only for a job can that count be lowered to 0.
select id, retry_count, available_at, ordered is not false as is_ordered
from (
  select id, status, retry_count, available_at, held_since, last_error from {schema}.outbox_tasks
  where queue = $2 and aggregate_type = 'outbox-schedule' and aggregate_id = $1 and settled_at is null and available_at is not null
  order by seq limit 1) earliest
  left join {schema}.outbox_queues on queue = $2
where status = 'PENDING' and held_since is null and last_error is not null and retry_count > (job_policy is null)::int
  and available_at > now() and isfinite(available_at)
