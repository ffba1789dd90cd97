select id, /*escape*/(queue) as queue, /*escape*/(tenant) as tenant, /*escape*/(event_types::text) as event_types, disabled_at,
  failing_since, /*escape*/(last_error) as last_error, /*escape*/(url) as url, /*escape*/(secret) as secret,
  case when failing_since is not null and paused_until > now() then paused_until end as paused_until, now() as read_at
from {schema}.outbox_endpoints where id = any($1)
