-- Returns the outbox tables in the schema $1 that have row-level security but no policy for the current role.
-- Queries on such tables succeed and return no rows.
select format('%I.%I', n.nspname, c.relname), quote_ident(current_user)
from pg_catalog.pg_namespace n join pg_catalog.pg_class c on c.relnamespace = n.oid
where n.nspname = $1 and c.relrowsecurity and c.relkind in ('r', 'p')
  and c.relname in ('outbox_tasks', 'outbox_queues', 'outbox_claims', 'outbox_blocked_keys', 'outbox_migrations')
  and row_security_active(c.oid)
  and not exists (
    select from pg_catalog.pg_policy p
    where p.polrelid = c.oid and p.polpermissive and p.polcmd in ('*', 'r')
      and (p.polroles = '{0}' or exists (
        select from unnest(p.polroles) r where r <> 0 and pg_has_role(current_user, r, 'USAGE'))))
order by 1
