//! Validates the `[source]` table, which names an outbox table in the application's MySQL or MariaDB database.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::secret::SecretUrl;
use outbox_sources::{SourceDatabase, SourceError, UrlReader};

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
}

impl SourceOptions {
    /// Returns the source and the warnings about it. `origin` describes where the URL was set.
    pub(super) fn resolve(&self, origin: &str) -> Result<(ResolvedSource, Vec<String>), String> {
        let url = self
            .url
            .clone()
            .ok_or("source.url is missing: set it to the URL of a MySQL database, or remove [source]")?;
        if !POLL_INTERVALS.contains(&self.poll_interval) {
            let [interval, min, max] = [self.poll_interval, *POLL_INTERVALS.start(), *POLL_INTERVALS.end()]
                .map(humantime::format_duration);
            return Err(format!("source.poll_interval is {interval}: it must be from {min} to {max}"));
        }
        let about_url = |text: String| format!("source.url ({origin}): {text}");
        let (_, warnings) =
            outbox_sources::open(url.expose(), None).map_err(|error| about_url(error.to_string()))?;
        Ok((
            ResolvedSource { url, poll_interval: self.poll_interval },
            warnings.into_iter().map(about_url).collect(),
        ))
    }
}

impl ResolvedSource {
    /// Returns the source, without connecting to it.
    pub(crate) fn open(&self) -> Result<Box<dyn SourceDatabase>, SourceError> {
        let read_again = self.url.file().map(Path::to_owned).map(|file| -> UrlReader {
            Arc::new(move || secrets::read_url(&file).map_err(|error| error.to_string()))
        });
        Ok(outbox_sources::open(self.url.expose(), read_again)?.0)
    }

    /// Adds the URL to an error.
    pub(crate) fn error(&self, error: &SourceError) -> anyhow::Error {
        anyhow::anyhow!("cannot use the source {}: {error}", self.url)
    }
}
