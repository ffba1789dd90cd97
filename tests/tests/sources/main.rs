//! Tests whole `outbox` processes with sources on real servers and in SQLite files.

mod chaos;
mod cluster;
mod crates;
mod failover;
mod fan_out;
mod guide;
mod kinds;
mod limit_overrides;
mod load;
mod mysql;
mod postgres;
mod recovery;
mod restores;
mod rows;
mod servers;
mod setup;
mod stalls;
mod tenant_stalls;
mod tenants;
mod writers;
