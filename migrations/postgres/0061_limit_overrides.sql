-- An operator's override of a queue's limits. outbox_limits keeps the limits in force, so the claims of every release obey it.
-- All of these columns are NULL unless the queue has an override.
alter table {schema}.outbox_queues
  add if not exists override_max_in_flight bigint,
  add if not exists override_rate_count bigint,
  add if not exists override_rate_seconds int,
  add if not exists override_by text,
  add if not exists override_at timestamptz,
  -- The limits that a reset applies.
  add if not exists configured_max_in_flight bigint,
  add if not exists configured_rate_count bigint,
  add if not exists configured_rate_seconds int,
  add if not exists configured_rate_burst bigint;
comment on column {schema}.outbox_queues.override_at is
  'Internal, like the other override_ and configured_ columns. When outbox limit last changed the override of the queue''s limits.';
