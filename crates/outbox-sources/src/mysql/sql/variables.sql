SHOW VARIABLES WHERE Variable_name IN (
    'binlog_format', 'group_replication_group_name', 'group_replication_single_primary_mode', 'innodb_flush_log_at_trx_commit',
    'log_bin', 'wsrep_on')
