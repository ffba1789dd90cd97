//! The PostgreSQL implementation of the outbox relay's [`Store`](outbox_store::Store).
//!
//! Claiming a batch takes one autocommit statement, and settling it takes another. The rows of a large claim are
//! read in between. Each statement calls a database function. The migrations install these functions. The function
//! names include a version, so that two releases can run side by side during an upgrade.
//! `crates/outbox-store/PROTOCOL.md` describes the protocol.
//!
//! Applications can rely on [`Config`], [`PostgresOptions::from_url`] with the fields of its result, and
//! [`PostgresStore::connect`]. Everything else is internal, and can change in any release.
#![allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "this crate is internal")]

mod admin;
mod adoption;
mod claim;
mod config;
mod connection;
mod diagnostics;
mod encoding;
mod error;
mod event;
mod jobs;
mod limits;
mod migrations;
mod role_access;
mod routing;
mod schedules;
mod settle;
mod shared;
#[doc(hidden)]
pub mod source_login;
mod sources;
mod sql;
mod stats;
mod store;
mod sweep;
mod wire;

pub use config::{Config, Pooler, WakeUp};
pub use connection::options::PostgresOptions;
pub use connection::password::PasswordCache;
pub use error::store_error;
pub use migrations::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
pub use store::PostgresStore;
