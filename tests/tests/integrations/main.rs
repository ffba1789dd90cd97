//! Tests with other projects' software: brokers, drivers, ORMs, a browser, a pooler and deployment tools.
//! `scripts/test --full` runs them.

mod console;
mod debezium_warnings;
mod deploy;
mod languages;
mod litestream;
mod oldest_postgres;
mod orders;
mod platform;
mod poolers;
mod schedules;
mod sinks;
mod sources;
