select no, at, /*escape*/(who) as who, what, /*escape*/(filter) as filter, events, undone_at, state, /*escape*/(error) as error,
  total, skipped, can_resume, interval_us
from {schema}.outbox_actions_v2($1, $2, $3)
