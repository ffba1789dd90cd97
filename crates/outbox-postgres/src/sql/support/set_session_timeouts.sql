-- tcp_user_timeout ends a session whose client has stopped accepting data, which keepalives do not detect. Its value
-- equals the time that the keepalives take, because it overrides their count. A configured value is kept.
select pg_catalog.set_config(name, case name when 'tcp_user_timeout' then '25s' else '0' end, false) from pg_catalog.pg_settings
where name in ('idle_session_timeout', 'transaction_timeout') and setting <> '0' or name = 'tcp_user_timeout' and setting = '0'
