-- Changes the next batch of an action's events. Returns no row if the process with the fencing token $2 no longer owns the
-- action, or nothing is left.
select cardinality(ids)::bigint as processed, {schema}.outbox_change_events_v1(what, ids, target, $1) as changed
from {schema}.outbox_take_action_events_v1($1, $2, $3) where what is not null
