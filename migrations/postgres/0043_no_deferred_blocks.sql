-- Creates the blocks that claims of the previous release have deferred. Every running job with a key now has its row in
-- outbox_blocked_keys from the start.

insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
select c.queue, key_type, key_id, seq_from, seq_from, 'no answer yet', claimed_at
from {schema}.outbox_claims c join {schema}.outbox_queues q on q.queue = c.queue
where ordered and key_id is not null and token <@ any(deferred_blocks) and not exists (
  select from {schema}.outbox_blocked_keys b where b.queue = c.queue and aggregate_type = key_type and aggregate_id = key_id);

update {schema}.outbox_queues set deferred_blocks = null where deferred_blocks is not null;
comment on column {schema}.outbox_queues.deferred_blocks is 'Internal. No longer used.';
