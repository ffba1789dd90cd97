-- Claims nothing and returns no row if another relay has claimed since the caller's previous claim, whose transaction_id is $22.
-- The queue's row tells that without a write, because its xmax is the last transaction that locked it.
{claim}
where not exists (select from {schema}.outbox_queues where queue = $1 and xmax::text not in ('0', $22::text))
