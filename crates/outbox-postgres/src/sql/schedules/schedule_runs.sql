select id, scheduled_at, is_manual, status, settled_at, failed_at is not null as has_failed, retry_count,
  /*escape*/(last_error) as last_error
from {schema}.outbox_schedule_runs_v1($1, $2)
