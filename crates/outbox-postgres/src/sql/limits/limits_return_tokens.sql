-- Returns $2 tokens to the bucket of queue $1. There is no row unless the queue has a rate limit. The commit is not flushed,
-- because claims wait for the bucket's row.
select pg_catalog.set_config('synchronous_commit', 'off', true), {schema}.outbox_spend_tokens_v1(queue, -$2::int)::text
from {schema}.outbox_limits_v1() where queue = $1 and rate_count is not null
