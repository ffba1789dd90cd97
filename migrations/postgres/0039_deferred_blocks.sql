-- Lets a large claim of jobs start them without rows in outbox_blocked_keys. See "Deferred blocks" in
-- docs/internals/postgres-claim.md.

alter table {schema}.outbox_queues add if not exists deferred_blocks int8range[];
comment on column {schema}.outbox_queues.deferred_blocks is
  'Internal. The claim tokens of the running jobs whose keys may have no row in outbox_blocked_keys yet.';
