-- There is always a row with the time. Its other columns are NULL if no schedule exists.
select now() as now, /*escape*/(name) as name, revision, created_at, last_tick, checked_until, paused_at, /*escape*/(state) as state,
  last_status, last_failed_at is not null as last_has_failed, last_completed
from (select) one left join {schema}.outbox_schedules_v2() on true
