-- A condition that other statements include. It is true if `b`, a row of outbox_blocked_keys in a job queue, is blocked by a
-- retry or a dead letter. Running, snoozed and requeued jobs have such rows too, as do jobs without a key.
(not b.released and b.aggregate_type <> 'outbox-job' and coalesce(
  (select status = 'PENDING' and retry_count > 0 and held_since is null from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq = b.hold_after and settled_at is null and available_at is not null limit 1),
  (select true from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq = b.hold_after and failed_at is not null limit 1),
  false))
