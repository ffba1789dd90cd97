//! Validates the `[source]` table, which names the outbox tables in the application's MySQL, MariaDB or SQLite databases.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::secret::SecretUrl;
use outbox_sources::{Catalog, SourceError, UrlReader};

use super::format::SourceOptions;
use super::secrets;

/// With a longer interval, a healthy source would be reported as stalled.
const POLL_INTERVALS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(10);

/// The error for a MySQL URL in `store.url`.
pub(super) const NOT_A_STORE: &str = r#"MySQL and MariaDB cannot be the store. Make that database the source, and add a store on a persistent disk: write `[source]` with `url = "mysql://USER:PASSWORD@HOST/DATABASE"`, and `[store]` with `url = "sqlite://outbox.db"`"#;

/// A validated `[source]` table.
pub(crate) struct ResolvedSource {
    pub(crate) url: SecretUrl,
    pub(crate) poll_interval: Duration,
    store_url: SecretUrl,
}

impl SourceOptions {
    /// Returns the source and the warnings about it. `origin` describes where the URL was set.
    pub(super) fn resolve(
        &self,
        origin: &str,
        store_url: &SecretUrl,
    ) -> Result<(ResolvedSource, Vec<String>), String> {
        let url = self.url.clone().ok_or(
            "source.url is missing: set it to the URL of a MySQL or SQLite database, or remove [source]",
        )?;
        if !POLL_INTERVALS.contains(&self.poll_interval) {
            let [interval, min, max] = [self.poll_interval, *POLL_INTERVALS.start(), *POLL_INTERVALS.end()]
                .map(humantime::format_duration);
            return Err(format!("source.poll_interval is {interval}: it must be from {min} to {max}"));
        }
        let about_url = |text: String| format!("source.url ({origin}): {text}");
        let source = ResolvedSource { url, poll_interval: self.poll_interval, store_url: store_url.clone() };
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
        outbox_sources::open(self.url.expose(), read_again, self.store_url.expose())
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

    /// Adds the URL to an error.
    pub(crate) fn error(&self, error: &SourceError) -> anyhow::Error {
        anyhow::anyhow!("cannot use the source {}: {error}", self.url)
    }
}
