select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id,
  /*escape*/(event_type) as event_type, status::text, created_at, available_at, settled_at, failed_at,
  retry_count, max_retries, lost_count, /*escape*/(last_error) as last_error, /*escape*/(receipt) as receipt,
  held_since is not null as is_snoozed
from {schema}.outbox_tasks where id = any($1)
order by seq
