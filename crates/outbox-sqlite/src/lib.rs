//! The outbox relay's Store on SQLite.
//!
//! SQLite is called through rusqlite: a claim is a transaction with decisions between its statements, which is plain
//! code when the calls are plain calls, and rows are read without a copy of each value. It shares the one SQLite
//! library in the binary with sqlx, which applications use.
//!
//! `claim` reads what `judge`, which is pure, decides on; `settle` and `sweep` are the other two halves of the
//! protocol. `writer` is the only place where transactions begin and end.

mod admin;
mod blocks;
mod claim;
mod claim_plan;
mod config;
mod connection;
mod error;
mod file_identity;
mod keys;
mod migrations;
mod options;
mod rows;
mod settle;
mod shared;
mod stats;
mod store;
mod sweep;
mod url;
mod wal;
mod watch;
mod writer;

pub use config::Config;
pub use migrations::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
pub use options::{SqliteOptions, Synchronous};
pub use store::SqliteStore;
pub use url::url_of_file;
