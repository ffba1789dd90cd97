-- Returns whether the current role can read outbox_tasks in the schema $1, and can write to none of the relay's tables.
select coalesce(bool_or(relname = 'outbox_tasks' and has_table_privilege(c.oid, 'SELECT'))
  and not bool_or(has_table_privilege(c.oid, 'INSERT, UPDATE, DELETE')), false)
from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
where nspname = $1 and relname in ('outbox_tasks', 'outbox_queues', 'outbox_claims', 'outbox_blocked_keys')
