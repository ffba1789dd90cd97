-- MariaDB has no server_uuid. Two servers on one host differ in their directory.
SELECT CONCAT_WS(' ', @@hostname, @@port, @@server_id, @@datadir) AS server, DATABASE() AS name
FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'outbox_tasks'
