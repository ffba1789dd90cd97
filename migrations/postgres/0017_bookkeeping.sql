-- outbox_tries has no primary key. Without a replica identity, a publication FOR ALL TABLES makes every DELETE on it fail.
alter table {schema}.outbox_tries replica identity full;

-- `who` is supplied by the client, so also record the role that logged in. The default is set separately to leave earlier
-- actions NULL.
alter table {schema}.outbox_actions add column session_role text;
alter table {schema}.outbox_actions alter session_role set default session_user;
