select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id,
  /*escape*/(event_type) as event_type, retry_count, lost_count, /*escape*/(last_error) as last_error, failed_at
from {schema}.outbox_tasks
where id = any(array(select failed_id from {schema}.outbox_failed_v1($1, /*unescape*/($2), null, $3)))
order by failed_at desc, seq desc
