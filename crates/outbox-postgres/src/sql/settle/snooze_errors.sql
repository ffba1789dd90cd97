select id, /*escape*/(last_error) from {schema}.outbox_tasks
where id = any($1) and held_since is not null and last_error is not null
