-- $10 holds the table's file node at each queue's last claim. If TRUNCATE has changed the file node since
-- then, the queue's scan cursor is invalidated in the same way as after a server restart.
select {schema}.outbox_idle_queues_v1($1, $2, $3,
  array(select case when table_file = file then server_started else '-infinity' end
    from unnest($4, $10::bigint[]) with ordinality as memory (server_started, table_file, no) order by no),
  $5, $6, $7, $8, $9 * interval '1 ms')
from (select coalesce(pg_catalog.pg_relation_filenode(
    pg_catalog.to_regclass(pg_catalog.quote_ident({schema_literal}) || '.outbox_tasks')), 0)::bigint as file offset 0) it
