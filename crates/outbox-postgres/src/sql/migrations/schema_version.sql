-- Returns the newest migration that has run on this schema, or 0. The rows of outbox_migrations cannot show
-- that, because logical replication and data-only restores copy rows without the schema. The number is read
-- from the function's source, which needs no privilege.
select coalesce(
  max(substring(prosrc from '[0-9]+')::bigint) filter (where proname = 'outbox_schema_version'),
  -- A schema before migration 51 lacks outbox_schema_version, and is recognised by a function that its release added.
  max(case proname when 'outbox_settle_v1' then 8 when 'outbox_settle_v2' then 16
    when 'outbox_claim_v2' then 28 when 'outbox_purge_v2' then 40 when 'outbox_wake_lines_v1' then 50 end), 0)
from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
where n.nspname = {schema_literal} and starts_with(proname, 'outbox_')
