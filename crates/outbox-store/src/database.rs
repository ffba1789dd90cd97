//! The [`Database`] trait, which validates an engine's settings and opens its [`Store`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{Enqueued, NewEvent};

use crate::{Store, StoreError};

/// A callback that rereads the connection URL, for example from a file. The callback returns the current URL
/// or an error message.
pub type ReadAgain = Arc<dyn Fn() -> Result<String, String> + Send + Sync>;

/// A database connection URL, with an optional callback that rereads the URL after a password change.
#[derive(Clone)]
pub struct Address {
    /// The connection URL, including any password.
    pub url: String,
    /// Rereads the connection URL after an authentication failure, to pick up a rotated password. `None` if
    /// the URL cannot change.
    pub read_again: Option<ReadAgain>,
}

// `Debug` is not derived, because the URL may contain a password.
impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Address").finish_non_exhaustive()
    }
}

/// A database engine together with its `[store.ENGINE]` settings.
///
/// The trait opens a [`Store`] and provides the operations that do not need an open store.
#[async_trait]
pub trait Database: Send + Sync {
    /// Validates the settings without accessing the database.
    ///
    /// # Errors
    ///
    /// Returns an error that names the invalid setting and its allowed values.
    fn check_settings(&self) -> Result<(), StoreError>;

    /// Normalizes a user-supplied URL into the form that the store parses.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL would be misread, for example because its password contains an unescaped
    /// `/`.
    fn normalize_url(&self, url: &str) -> Result<String, StoreError>;

    /// Validates a URL without connecting, and returns a warning for each part of it that has no effect.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid. Errors and warnings never contain the password.
    fn check(&self, url: &str) -> Result<Vec<String>, StoreError>;

    /// Describes the database that `url` selects, including the parts that come from the environment, such as
    /// the working directory or `PGHOST`. The text never contains a password.
    fn location(&self, url: &str) -> Option<String>;

    /// Checks the additional files that a URL refers to, such as TLS certificates.
    ///
    /// # Errors
    ///
    /// Returns an error that names the unusable file and the cause.
    fn check_files(&self, url: &str) -> Result<(), StoreError>;

    /// Opens the store for the relay named `relay`.
    ///
    /// For a database server such as PostgreSQL, this does not connect yet. For a file database such as
    /// SQLite, a missing file is created if `create` is `true`.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL or the settings are invalid, or if the database file cannot be opened.
    async fn open(&self, address: &Address, relay: &str, create: bool) -> Result<Arc<dyn Store>, StoreError>;

    /// Inserts one event in the same way as an application does. The database role needs only the privileges
    /// of a producer.
    ///
    /// # Errors
    ///
    /// Returns an error if the database is unavailable or the event is rejected.
    async fn enqueue(&self, url: &str, event: NewEvent) -> Result<Enqueued, StoreError>;

    /// Returns a SQL script of the migrations newer than version `after`. If `transaction` is `true`, the
    /// script begins and commits its own transaction.
    ///
    /// # Errors
    ///
    /// Returns an error if the settings are invalid.
    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError>;

    /// Returns the interval between WAL checkpoints, or `None` if the relay should not run any.
    fn checkpoint(&self) -> Option<Duration>;

    /// Returns whether the relay should wait for an unavailable database. Waiting helps if a database server
    /// is still starting. It does not help if a database file cannot be opened.
    fn can_become_available(&self) -> bool;
}
