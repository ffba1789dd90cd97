select current_setting('server_version_num')::int4, version(), current_setting('default_transaction_isolation'),
  pg_is_in_recovery(),
  (select source from pg_catalog.pg_settings where name = 'default_transaction_read_only' and setting = 'on'),
  current_setting('server_encoding') = 'UTF8'
