-- Records the latest result of each endpoint in $1. $2 has the errors, and $3 is disable_after in milliseconds, or NULL.
-- Skip rows that the application has locked, so that its transactions cannot hold up deliveries.
with unlocked as (
  select id from {schema}.outbox_endpoints where id = any($1) and disabled_at is null for no key update skip locked)
update {schema}.outbox_endpoints e set last_error = result.error,
  failing_since = case when result.error is not null then coalesce(failing_since, now()) end,
  disabled_at = case when result.error is not null and now() - failing_since >= $3::bigint * interval '1 ms' then now() end
from unnest($1::text[], $2::text[]) result(id, error) join unlocked using (id)
where e.id = result.id
returning e.id, disabled_at is not null as is_disabled
