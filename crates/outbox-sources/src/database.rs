//! The operations on a source that `outbox migrate` and `outbox check` need.

use std::sync::Arc;

use async_trait::async_trait;
use outbox_store::SchemaState;

use crate::source::{Source, SourceError};

/// Reads a source's URL from its file again.
pub type UrlReader = Arc<dyn Fn() -> Result<String, String> + Send + Sync>;

/// Returns whether the URL's scheme is that of MySQL or MariaDB.
pub fn is_mysql_url(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| {
        ["mysql", "mariadb"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
    })
}

/// What `outbox check` reports about a usable source.
#[derive(Debug)]
pub struct Inspection {
    /// The server's product and version.
    pub server: String,
    /// The server's settings that weaken a guarantee.
    pub warnings: Vec<String>,
}

/// A source with its schema.
#[async_trait]
pub trait SourceDatabase: Source {
    /// Returns the script that creates the tables, followed by the relay's grants as comments.
    fn migrations_sql(&self) -> String;

    async fn schema_state(&mut self) -> Result<SchemaState, SourceError>;

    /// Applies the pending migrations, and returns their versions.
    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError>;

    /// Connects and tries every privilege that the relay needs, without changing a row.
    async fn inspect(&mut self) -> Result<Inspection, SourceError>;
}
