-- Cancels a migration statement. The statement is found by its leading comment, because a pid does not
-- identify a client behind a pooler. The role is reset first, because only the login role may see and cancel
-- its own sessions.
set local role none;
select pg_catalog.pg_cancel_backend(pid) from pg_catalog.pg_stat_activity where state = 'active' and starts_with(query, '{tag}')
