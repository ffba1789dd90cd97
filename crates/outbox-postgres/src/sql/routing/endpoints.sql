select id, /*escape*/(queue) as queue, /*escape*/(tenant) as tenant, /*escape*/(event_types::text) as event_types, disabled_at,
  failing_since, /*escape*/(last_error) as last_error, /*escape*/(url) as url, /*escape*/(secret) as secret
from {schema}.outbox_endpoints where id = any($1)
