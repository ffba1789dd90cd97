-- Lets claims change a queue's ordering in steps, rotate through the parked jobs of a key, and count the running jobs of a key
-- without their rows. See "Changing the ordering" and "Limits per key" in docs/internals/claim-protocol.md.

alter table {schema}.outbox_queues
  add if not exists unblock_after_no bigint,
  add if not exists block_after_due_at timestamptz,
  add if not exists block_after_seq bigint;
comment on column {schema}.outbox_queues.unblock_after_no is
  'Internal. While ordering is being turned off: the last row of outbox_blocked_keys that has been unblocked.';
comment on column {schema}.outbox_queues.block_after_due_at is
  'Internal. While ordering is being turned on: the available_at of the last row that has been checked for a retry.';
comment on column {schema}.outbox_queues.block_after_seq is 'Internal. The seq of the row in block_after_due_at.';
-- Earlier releases could block a key after ordering was turned off.
update {schema}.outbox_queues set unblock_after_no = 0 where not ordered;

alter table {schema}.outbox_blocked_keys add if not exists round_from bigint, add if not exists round_to bigint;
comment on column {schema}.outbox_blocked_keys.round_from is
  'Internal. In an unordered queue, the key''s parked rows start in rounds. This is the seq at which the current round continues.';
comment on column {schema}.outbox_blocked_keys.round_to is 'Internal. The seq at which the current round ends.';

alter table {schema}.outbox_claims add if not exists slot_key_type text, add if not exists slot_key_id text;
comment on column {schema}.outbox_claims.slot_key_type is
  'Internal. With slot_key_id, the key under which max_in_flight_per_key counts a job of an unordered queue.';
update {schema}.outbox_claims c set (slot_key_type, slot_key_id) = (
  select aggregate_type, aggregate_id from {schema}.outbox_tasks where id = c.job_id and aggregate_type <> 'outbox-job')
where job_id is not null and key_id is null;
