-- There is always a row with the time. Its other columns are NULL if no schedule exists.
select now() as now, /*escape*/(name) as name, created_at, last_tick
from (select) one left join {schema}.outbox_schedules_v1() on true
