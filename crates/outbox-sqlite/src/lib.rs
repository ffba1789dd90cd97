//! The SQLite implementation of the outbox relay's [`Store`](outbox_store::Store). Start with
//! [`SqliteStore`].
//!
//! The crate uses rusqlite. A claim makes decisions between the statements of a transaction, which is simpler
//! with synchronous calls. rusqlite can also read rows without copying each value. rusqlite and sqlx link the
//! same SQLite library, so an application can use both crates.
//!
//! `claim`, `settle`, `sweep` and `jobs` implement the delivery protocol. In `claim`, `select` reads the candidates,
//! and `plan` or `per_key` chooses among them. `admin`, `stats` and `diagnostics` serve operator commands and
//! monitoring. All of the store's write transactions go through `writer`, and `watch` finds the queues that
//! need one.
//!
//! Plans do not depend on the values of parameters, so a statement must repeat the constants of a partial index that it
//! needs. A statement that reads `outbox_due` must repeat that index's upper bound, and puts its own bound
//! first, without `BETWEEN`. Otherwise SQLite may scan up to the index's bound.
//!
//! Applications can rely on [`Config`], [`SqliteOptions::new`] with the fields of its result, and
//! [`SqliteStore::open`]. Everything else is internal, and can change in any release.
#![allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "this crate is internal")]

mod admin;
mod adoption;
mod checkpoint;
mod claim;
mod config;
mod connection;
mod diagnostics;
mod error;
mod file_identity;
mod jobs;
mod limits;
mod migrations;
mod options;
mod retention;
mod rows;
mod schedules;
mod settle;
mod shared;
mod stats;
mod store;
mod sweep;
mod url;
mod wal;
mod watch;
mod write_budget;
mod writer;

pub use config::Config;
pub use connection::{CHECKPOINT_PAGES, check_library};
pub use migrations::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
pub use options::{SqliteOptions, Synchronous};
pub use store::SqliteStore;
pub use url::{file_of_url, url_of_file};
