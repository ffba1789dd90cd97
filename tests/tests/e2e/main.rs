//! Whole relays, as processes, between a real database and a sink that the test steers.

mod chaos;
mod checker;
mod deploy;
mod drill;
mod faults;
mod languages;
mod logins;
mod memory;
mod operate;
mod orders;
mod poolers;
mod released;
mod restored;
mod rights;
mod rollbacks;
mod shells;
mod sinks;
mod stage;
mod tls;
mod triggers;
mod unreadable_rows;
mod way;
mod why;
mod writers;
mod zombie;
