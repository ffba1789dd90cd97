//! End-to-end tests that run relay processes against real databases. The relays deliver to real brokers or a
//! scripted sink.

mod authentication;
mod bulk_actions;
mod chaos;
mod checker;
mod cli;
mod console;
mod deploy;
mod faults;
mod fixture;
mod grants;
mod incident;
mod jobs;
mod languages;
mod memory;
mod oldest_postgres;
mod operate;
mod orders;
mod poolers;
mod privileges;
mod receivers;
mod released;
mod repairs;
mod restored;
mod rollbacks;
mod shells;
mod sinks;
mod tls;
mod triggers;
mod typed_input;
mod unreadable_rows;
mod upgrades;
mod why;
mod writers;
mod zombie;
