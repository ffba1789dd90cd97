//! Options for opening a SQLite store.

use std::path::PathBuf;
use std::time::Duration;

use outbox_store::StoreError;
use serde::{Deserialize, Serialize};

use crate::url::parse_path;

/// Controls which of the relay's commits are flushed to disk. Claims and job heartbeats are always flushed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Synchronous {
    /// Only claims and job heartbeats are flushed. A power failure may roll back the most recently recorded
    /// delivery results, in which case the affected events are delivered again.
    #[default]
    Normal,
    /// Every commit is flushed.
    Full,
}

/// Options for [`crate::SqliteStore::open`].
#[derive(Clone, Debug)]
pub struct SqliteOptions {
    /// The database file.
    pub path: PathBuf,
    /// The relay's name, written into its claims.
    pub relay: String,
    /// How long a write waits for another connection's write lock.
    pub busy_timeout: Duration,
    /// Which commits are flushed to disk.
    pub synchronous: Synchronous,
    /// Whether to create the file if it is missing.
    pub create: bool,
    /// Whether SQLite checkpoints automatically, both when the WAL grows and when the database is closed.
    /// Disable this if another tool, such as Litestream, runs the checkpoints.
    pub auto_checkpoint: bool,
}

impl SqliteOptions {
    /// Returns the default options for the database file at `path`.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>, relay: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            relay: relay.into(),
            busy_timeout: Duration::from_secs(5),
            synchronous: Synchronous::Normal,
            create: false,
            auto_checkpoint: true,
        }
    }

    /// Returns the default options for the database file that `url` names.
    ///
    /// The accepted forms are `sqlite://relative.db`, `sqlite:relative.db` and `sqlite:///absolute.db`. The
    /// path is percent-decoded. The parameters `mode=rw` and `mode=rwc` are accepted and ignored.
    ///
    /// # Errors
    /// Returns [`StoreError::Unfit`] if the URL has a different scheme, a missing or malformed path, or an
    /// unsupported parameter, or if it names an in-memory database.
    pub fn from_url(url: &str, relay: impl Into<String>) -> Result<Self, StoreError> {
        let path =
            parse_path(url).map_err(|problem| StoreError::Unfit(format!("store.url {url:?} {problem}")))?;
        Ok(Self::new(path, relay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(url: &str) -> Result<String, String> {
        SqliteOptions::from_url(url, "relay")
            .map(|options| options.path.to_string_lossy().into_owned())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn urls_are_parsed_into_file_paths() {
        assert_eq!(path("sqlite://outbox.db").as_deref(), Ok("outbox.db"));
        assert_eq!(path("sqlite:outbox.db").as_deref(), Ok("outbox.db"));
        assert_eq!(path("sqlite:///var/lib/out%20box.db?mode=rwc").as_deref(), Ok("/var/lib/out box.db"));
    }

    #[test]
    fn invalid_urls_are_rejected_with_the_reason() {
        for (url, problem) in [
            ("postgres://host/db", "does not begin with sqlite:"),
            ("sqlite://", "has no file path"),
            ("sqlite::memory:", "in-memory"),
            ("sqlite://x.db?cache=shared", "cache=shared"),
            ("sqlite://x%2.db", "percent-encoded"),
        ] {
            let error = path(url).unwrap_err();
            assert!(error.contains(problem) && error.contains("sqlite:///absolute/path.db"), "{error}");
        }
    }
}
