-- Returns the enabled endpoints of the tenants $2. Without any, it returns one row that has only awaits_endpoints.
select awaits_endpoints, id, /*escape*/(tenant) as tenant, /*escape*/(event_types::text) as event_types
from {schema}.outbox_source_awaits_endpoints_v1(exists (select from {schema}.outbox_endpoints)) awaits_endpoints
left join {schema}.outbox_endpoints on queue = $1 and tenant = any($2) and disabled_at is null
order by id
