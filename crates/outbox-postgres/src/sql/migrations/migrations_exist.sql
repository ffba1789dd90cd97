-- Returns whether outbox_migrations exists, whether outbox_tasks exists, whether outbox_tasks is an
-- unrelated table, and whether the schema has a source's table.
-- outbox_tasks is unrelated if it lacks columns that every release has had.
select count(*) filter (where c.relname = 'outbox_migrations') > 0, count(*) filter (where c.relname = 'outbox_tasks') > 0,
  count(*) filter (where c.relname = 'outbox_tasks' and 3 > (
    select count(*) from pg_catalog.pg_attribute a
    where a.attrelid = c.oid and a.attname in ('claim_token', 'lost_count', 'settled_at'))) > 0,
  count(*) filter (where c.relname = 'outbox_reader') > 0
from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where n.nspname = $1
