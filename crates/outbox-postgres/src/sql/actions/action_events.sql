select e.id, /*escape*/(e.queue) as queue
from {schema}.outbox_action_events_v1($1, null) e left join {schema}.outbox_tasks t on t.id = e.id
order by t.seq
