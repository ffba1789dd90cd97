//! Tests whole `outbox` processes with a source on a real server. That is MariaDB, unless `OUTBOX_TEST_MYSQL_BIN` selects MySQL.

mod chaos;
mod commands;
mod connections;
mod crates;
mod failover;
mod fan_out;
mod guide;
mod key_ids;
mod limit_overrides;
mod load;
mod recovery;
mod released;
mod restores;
mod rows;
mod setup;
mod sources;
mod stalls;
mod tenant_stalls;
mod tenants;
mod writers;
