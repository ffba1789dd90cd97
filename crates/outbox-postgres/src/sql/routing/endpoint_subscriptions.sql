select id, /*escape*/(tenant) as tenant, /*escape*/(event_types::text) as event_types from {schema}.outbox_endpoints
where queue = $1 and tenant = any($2) and disabled_at is null order by id
