//! The databases that a source's URL names, and the operations on them that `outbox migrate` and `outbox check` need.

use async_trait::async_trait;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use outbox_store::SchemaState;

use crate::names;
use crate::protocol::lease::require_same_name;
use crate::schema::not_migrated;
use crate::source::{Source, SourceError};

/// The databases that a URL names: either a single source, or the *tenants* that match a pattern.
#[async_trait]
pub trait Catalog: Send + Sync {
    fn is_pattern(&self) -> bool;

    /// Returns the warnings about the URL.
    fn warnings(&self) -> Vec<String>;

    /// Returns how many sources may be used at a time. Each takes a connection or an open file while it runs a statement.
    fn max_connections(&self) -> usize;

    /// Returns the script that creates a source's tables, with a first line that names its dialect.
    fn migrations_sql(&self) -> String;

    /// Returns the sorted names of the sources, which may be invalid or lack the tables. A single source has the empty name.
    async fn names(&self) -> Result<Vec<String>, SourceError>;

    /// Fails if `names` may omit a match of the pattern, for lack of a privilege.
    async fn require_all_visible(&self) -> Result<(), SourceError>;

    /// Returns whether that database is one of the sources, or is their store.
    async fn includes(&self, location: &Location) -> Result<bool, SourceError>;

    /// Returns whether a source without rows may be written to. An application may be replacing such a SQLite file.
    fn allows_idle_writes(&self) -> bool;

    /// Returns one of those sources, without connecting to it.
    fn source(&self, name: &str) -> Box<dyn SourceDatabase>;

    /// Returns the same databases for a caller that runs one statement at a time, and needs a connection of its own.
    fn for_one_caller(&self) -> Box<dyn Catalog>;

    /// Closes the connections, which a server would otherwise log as aborted.
    async fn close(&self);
}

/// Runs an operation on each named source, within the limit of connections. It returns the results as they finish, so that a locked
/// tenant delays no other.
pub fn for_each_source<F: Future>(
    catalog: &dyn Catalog,
    names: Vec<String>,
    operation: impl Fn(String, Box<dyn SourceDatabase>) -> F,
) -> impl Stream<Item = (String, F::Output)> {
    let run = move |name: String| operation(name.clone(), catalog.source(&name)).map(|output| (name, output));
    stream::iter(names).map(run).buffer_unordered(catalog.max_connections())
}

/// Identifies a database, whatever the address or path through which it was reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    File { device: u64, inode: u64 },
    Server { server: String, database: String },
    Schema { server: String, database: String, schema: String, is_store: bool },
}

/// What `outbox check` reports about a usable source.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The server's product and version.
    pub server: String,
    /// The settings that weaken a guarantee, each with its subject.
    pub notes: Vec<(&'static str, String)>,
}

/// Fails if a relay could not read the source `name`, or would refuse its rows. It changes nothing.
pub async fn inspect(name: &str, source: &mut dyn SourceDatabase) -> Result<Inspection, SourceError> {
    let inspection = source.try_privileges().await?;
    names::check_source(name)?;
    let extent = source.extent().await?;
    if extent.highest.is_some() {
        require_same_name(name, &extent.reader.ok_or_else(not_migrated)?)?;
    }
    Ok(inspection)
}

/// A source with its schema.
#[async_trait]
pub trait SourceDatabase: Source {
    async fn schema_state(&mut self) -> Result<SchemaState, SourceError>;

    /// Returns [`SourceError::Absent`] unless the database has `outbox_tasks`. Any privilege on that table is enough.
    async fn locate(&mut self) -> Result<Location, SourceError>;

    /// Applies the pending migrations, and returns their versions.
    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError>;

    /// Connects and tries every privilege that the relay needs, without changing a row.
    async fn try_privileges(&mut self) -> Result<Inspection, SourceError>;
}
