//! Tests what only a MySQL source has. The server is MariaDB, unless `OUTBOX_TEST_MYSQL_BIN` selects MySQL.

mod commands;
mod connections;
mod key_ids;
mod released;
