//! End-to-end tests that run relay and worker processes against real databases. The relays deliver to the scripted,
//! file and HTTP sinks.

mod adopt;
mod advance_seq;
mod authentication;
mod backlog;
mod bulk_actions;
mod commands;
mod connections;
mod crashes;
mod data_api;
mod defaults;
mod endpoint_operations;
mod fan_out;
mod grants;
mod held_rows;
mod jobs;
mod limit_overrides;
mod operate;
mod privileges;
mod python_readme;
mod receivers;
mod released;
mod restored;
mod role_access;
mod role_notes;
mod schedules;
mod shells;
mod shutdown;
mod sqlite_sources;
mod tls;
mod triggers;
mod typed_input;
mod unreadable_rows;
mod upgrades;
mod why;
mod zombie;
