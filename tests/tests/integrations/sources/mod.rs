//! Tests whole `outbox` processes with sources on real servers and in SQLite files.

mod chaos;
mod commands;
mod crates;
mod failover;
mod fan_out;
mod guide;
mod kinds;
mod limit_overrides;
mod load;
mod mysql;
mod recovery;
mod restores;
mod rows;
mod setup;
mod stalls;
mod tenant_stalls;
mod tenants;
mod writers;
