-- The connections that an index build is waiting for, or NULL.
select string_agg(format('pid %s (role %s, application %L)', b.pid, quote_ident(b.usename), b.application_name), ', ')
from pg_catalog.pg_stat_activity a join pg_catalog.pg_stat_activity b on b.pid = any(pg_catalog.pg_blocking_pids(a.pid))
where starts_with(a.query, '{tag}')
