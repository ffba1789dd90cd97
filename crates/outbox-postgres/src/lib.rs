//! The outbox relay's Store on PostgreSQL.
//!
//! A claim and a settle are each one autocommit statement that calls a function of the schema; the functions are installed
//! by the migrations and carry a version in their names, so that old and new relays run side by side.

mod admin;
mod adopt_schema;
mod certificates;
mod claim;
mod config;
mod diagnostics;
mod encoding;
mod error;
mod event;
mod idle_poller;
mod migrations;
mod options;
mod pool;
mod scan_cursor;
mod server;
mod settle;
mod shared;
mod sql;
mod stats;
mod store;
mod sweep;
mod url;
mod wake_up;
mod wire;

pub use config::{Config, Pooler, WakeUp};
pub use error::store_error;
pub use migrations::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
pub use options::PostgresOptions;
pub use store::PostgresStore;
