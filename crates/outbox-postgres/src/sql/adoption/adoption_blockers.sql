-- Describes the oldest transactions that have a lock on the table $1, or returns NULL.
select string_agg(holder, ', ') from (
  select coalesce(
    'pid ' || a.pid || format(' (role %s, application %L)', quote_ident(a.usename), a.application_name), 'a prepared transaction') as holder
  from pg_catalog.pg_locks l left join pg_catalog.pg_stat_activity a on a.pid = l.pid
  where l.relation = to_regclass($1) and l.granted and ($2 or l.mode <> 'AccessShareLock')
    and l.database = (select oid from pg_catalog.pg_database where datname = current_database())
  group by 1 order by min(a.xact_start) limit 3) oldest
