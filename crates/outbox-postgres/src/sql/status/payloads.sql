-- Returns the payloads of the events $1, but only the size of those that are larger than $2 bytes. The payload columns are stored
-- uncompressed, so their size is known without reading them.
select id, size, case when size <= $2::bigint then /*escape*/(payload) end as payload,
  case when size <= $2 then payload_bytes end as payload_bytes
from {schema}.outbox_tasks, lateral (select coalesce(pg_column_size(payload), octet_length(payload_bytes))::bigint as size) measured
where id = any($1) and size is not null
