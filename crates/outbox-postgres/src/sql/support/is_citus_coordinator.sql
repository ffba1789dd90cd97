-- Returns whether this server is a Citus coordinator with distributed tables. Citus must be installed.
select exists (select from pg_catalog.pg_dist_local_group where groupid = 0)
  and exists (select from pg_catalog.pg_dist_partition)
