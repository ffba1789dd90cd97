-- Claims nothing and returns no row if another relay has claimed since the caller's previous claim, and at most $23 events are in
-- flight. $22 is that claim's transaction_id, and the xmax of the queue's row is the last transaction that locked it.
where not exists (
  select from {schema}.outbox_queues
  where queue = $1 and xmax::text not in ('0', $22::text)
    and {schema}.outbox_ready_row_status_v1(queue, $14, $23) is distinct from 'PROCESSING')
