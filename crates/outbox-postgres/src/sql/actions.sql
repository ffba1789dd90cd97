select no, at, /*escape*/(who) as who, what, /*escape*/(filter) as filter, events, undone_at from {schema}.outbox_actions_v1($1)
