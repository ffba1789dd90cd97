select /*escape*/(queue) as queue, count(*) filter (where disabled_at is null and failing_since is null) as healthy,
  count(*) filter (where disabled_at is null and failing_since is not null) as failing, count(disabled_at) as disabled
from {schema}.outbox_endpoints e group by e.queue order by e.queue
