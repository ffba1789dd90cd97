-- Lists the schemas that can be tenants. A table in public would get the events of each tenant that lacks one, so that schema
-- counts only if it already has the table.
SELECT nspname AS name FROM pg_namespace AS n
WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_namespace'::regclass AND objid = n.oid AND deptype = 'e')
    AND (nspname <> 'public' OR EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid AND relname = 'outbox_tasks'))
