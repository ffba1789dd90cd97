-- Deletes a queue's registration, but only if it has no undelivered events and no dead letters.
delete from {schema}.outbox_queues q
where queue = /*unescape*/($1)
  and not exists (select from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and available_at is null)
  and not exists (select from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and available_at is not null)
  and not exists (select from {schema}.outbox_tasks t where t.queue = q.queue and failed_at is not null)
returning queue
