select id, /*escape*/(queue) as queue, /*escape*/(tenant) as tenant, /*escape*/(event_types::text) as event_types, disabled_at,
  failing_since, /*escape*/(last_error) as last_error, pause.paused_until
from {schema}.outbox_endpoints e left join {schema}.outbox_endpoint_pauses_v1() pause using (id)
where ($1::text[] is null or e.id = any($1)) and ($2::text is null or e.queue = $2) and ($3::text is null or e.tenant = $3)
  and ($4::text is null
    or $4 = case when disabled_at is not null then 'disabled' when failing_since is not null then 'failing' else 'healthy' end)
order by case when disabled_at is null then failing_since end, disabled_at is null, id limit $5
