//! Validates the `[source]` table, which names the outbox tables in the application's databases.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::secret::SecretUrl;
use outbox_sources::{Catalog, Settings, SourceError, UrlReader, writers};
use outbox_sqlite::file_of_url;

use super::format::SourceOptions;
use super::secrets;
use crate::stores::{StoreOptions, source_settings};

/// With a longer interval, a healthy source would be reported as stalled.
const POLL_INTERVALS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(10);

/// The error for a MySQL URL in `store.url`.
pub(super) const NOT_A_STORE: &str = r#"MySQL and MariaDB cannot be the store. Make that database the source, and add a store on a persistent disk: write `[source]` with `url = "mysql://USER:PASSWORD@HOST/DATABASE"`, and `[store]` with `url = "sqlite://outbox.db"`"#;

/// The URLs of the databases to which a client's application enqueues, by the names that it has for them.
pub(crate) type Writers = BTreeMap<String, SecretUrl>;

/// The variable in which a framework's command passes the [`Writers`] as JSON.
const WRITERS_VARIABLE: &str = "_OUTBOX_WRITERS";

pub(super) fn writers_in(variables: &[(String, String)]) -> Result<Option<Writers>, String> {
    let json = variables.iter().find(|(name, _)| name == WRITERS_VARIABLE);
    let writers = json.map(|(_, json)| serde_json::from_str(json)).transpose();
    writers.map_err(|_| format!("{WRITERS_VARIABLE} is not a JSON object of URLs: unset it"))
}

/// A validated `[source]` table.
pub(crate) struct ResolvedSource {
    pub(crate) url: SecretUrl,
    pub(crate) poll_interval: Duration,
    /// It is set if a client has started this process, which then manages the store.
    pub(crate) writers: Option<Writers>,
    schema: Option<String>,
    discovery_database: Option<String>,
    store_url: SecretUrl,
    store_schema: String,
}

impl SourceOptions {
    /// Returns the source and the warnings about it. `origin` describes where the URL was set.
    pub(super) fn resolve(
        &self,
        origin: &str,
        store: &StoreOptions,
        writers: Option<Writers>,
    ) -> Result<(ResolvedSource, Vec<String>), String> {
        let url = self.url.clone().ok_or(
            "source.url is missing: set it to the URL of a PostgreSQL, MySQL or SQLite database, or remove [source]",
        )?;
        if !POLL_INTERVALS.contains(&self.poll_interval) {
            let [interval, min, max] = [self.poll_interval, *POLL_INTERVALS.start(), *POLL_INTERVALS.end()]
                .map(humantime::format_duration);
            return Err(format!("source.poll_interval is {interval}: it must be from {min} to {max}"));
        }
        let about_url = |text: String| format!("source.url ({origin}): {text}");
        let source = ResolvedSource {
            url,
            poll_interval: self.poll_interval,
            writers,
            schema: self.schema.clone(),
            discovery_database: self.discovery_database.clone(),
            store_url: store.url.clone(),
            store_schema: store.postgres.clone().unwrap_or_default().schema,
        };
        let warnings = source.open().map_err(|error| about_url(error.to_string()))?.warnings();
        Ok((source, warnings.into_iter().map(about_url).collect()))
    }
}

impl ResolvedSource {
    /// Returns the source's databases, without connecting to them.
    pub(crate) fn open(&self) -> Result<Box<dyn Catalog>, SourceError> {
        let read_again = self.url.file().map(Path::to_owned).map(|file| -> UrlReader {
            Arc::new(move || secrets::read_url(&file).map_err(|error| error.to_string()))
        });
        outbox_sources::open(Settings {
            url: self.url.expose(),
            read_again,
            postgres_login: source_settings().postgres_login,
            schema: self.schema.as_deref(),
            discovery_database: self.discovery_database.as_deref(),
            store_url: self.store_url.expose(),
            store_schema: &self.store_schema,
        })
    }

    /// Runs an operation on the source's databases and their names, and closes the connections afterwards.
    pub(crate) async fn with_databases<T>(
        &self,
        operation: impl AsyncFnOnce(&dyn Catalog, Vec<String>) -> T,
    ) -> Result<T, SourceError> {
        let catalog = self.open()?;
        let result = async { Ok(operation(&*catalog, catalog.names().await?).await) }.await;
        catalog.close().await;
        result
    }

    /// Fails if a client's process would create a second store, because it has started in another directory.
    pub(crate) async fn require_same_directory(&self) -> Result<(), String> {
        let is_missing = |path: &PathBuf| matches!(path.try_exists(), Ok(false));
        let path = file_of_url(self.store_url.expose()).ok().filter(|_| self.writers.is_some());
        let Some(path) = path.filter(|path| path.is_relative() && is_missing(path)) else { return Ok(()) };
        let catalog = self.open().map_err(|error| error.to_string())?;
        let has_been_read = outbox_sources::has_been_read(&*catalog).await;
        catalog.close().await;
        // Another worker may have created the store meanwhile.
        if !has_been_read || !is_missing(&path) {
            return Ok(());
        }
        Err(format!(
            "the store {} does not exist, but the source {} has been read into another store, so jobs could run twice. A relative \
             store.url depends on the working directory: write the absolute path of the existing store. If that store is lost, \
             an absolute path creates a new one",
            std::path::absolute(&path).unwrap_or(path).display(),
            self.url
        ))
    }

    /// Fails if the application enqueues to a database that the source does not include.
    pub(crate) async fn require_writers_included(&self, catalog: &dyn Catalog) -> Result<(), String> {
        let open = |(label, url): (&'_ String, &SecretUrl)| {
            outbox_sources::open(Settings {
                url: url.expose(),
                store_url: self.store_url.expose(),
                ..source_settings()
            })
            .map_err(|error| format!("cannot compare the database {label:?} with source.url: {error}"))
        };
        let writers = self.writers.iter().flatten().map(|writer| Ok((writer.0.as_str(), open(writer)?)));
        let uncovered = writers::uncovered(catalog, writers.collect::<Result<Vec<_>, String>>()?).await;
        let Some(first) = uncovered.first() else { return Ok(()) };
        let others = match uncovered.len() - 1 {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Err(format!(
            "the database {first:?}{others} has the table outbox_tasks, but the source {} does not include it, so its events and \
             jobs would never be read. Set source.url to that database, or to a pattern that matches it on its server. On \
             PostgreSQL, source.schema must match too. If the application does not enqueue there and that table is empty, drop \
             it and outbox_reader",
            self.url
        ))
    }

    /// Adds the URL to an error.
    pub(crate) fn error(&self, error: &impl Display) -> anyhow::Error {
        anyhow::anyhow!("cannot use the source {}: {error}", self.url)
    }
}
