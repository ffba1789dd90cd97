-- Returns a row if the endpoints may have been lost with an earlier store.
SELECT EXISTS (SELECT 1 FROM outbox_endpoints) AS has_endpoints FROM outbox_source_fan_out WHERE awaits_endpoints
