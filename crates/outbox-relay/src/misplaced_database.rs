//! Handles a relative SQLite path that names no file in the working directory, but names one in the directory
//! of the configuration file. The usual advice, `outbox migrate up`, would create a second database.

use std::path::{Path, absolute};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{Enqueued, NewEvent};
use outbox_sqlite::{SqliteOptions, url_of_file};
use outbox_store::{Address, Database, Store, StoreError};

struct MisplacedDatabase {
    sqlite: Arc<dyn Database>,
    problem: String,
}

/// Returns `database`, with better errors if `url` was probably meant to be relative to `config_file`.
pub(crate) fn explain(
    database: Arc<dyn Database>,
    url: &str,
    config_file: Option<&Path>,
) -> Arc<dyn Database> {
    match config_file.and_then(|file| problem(url, file)) {
        Some(problem) => Arc::new(MisplacedDatabase { sqlite: database, problem }),
        None => database,
    }
}

fn problem(url: &str, config_file: &Path) -> Option<String> {
    let path = SqliteOptions::from_url(url, "").ok()?.path;
    let directory = absolute(config_file).ok()?.parent()?.canonicalize().ok()?;
    let (missing, found) = (absolute(&path).ok()?, directory.join(&path));
    (!missing.try_exists().ok()? && found.is_file()).then(|| {
        format!(
            "{} does not exist, but {} does. A relative path in store.url starts at the working directory, not \
             at the configuration file: run the command in {}, or set store.url = \"{}\"",
            missing.display(),
            found.display(),
            directory.display(),
            url_of_file(&found)
        )
    })
}

#[async_trait]
impl Database for MisplacedDatabase {
    fn understood(&self, url: &str) -> Result<String, StoreError> {
        self.sqlite.understood(url)
    }

    fn check(&self, url: &str) -> Result<Vec<String>, StoreError> {
        self.sqlite.check(url)
    }

    fn location(&self, url: &str) -> Option<String> {
        self.sqlite.location(url)
    }

    async fn open(&self, address: &Address, relay: &str, create: bool) -> Result<Arc<dyn Store>, StoreError> {
        if !create {
            return Err(StoreError::Unfit(self.problem.clone()));
        }
        tracing::warn!(problem = %self.problem, "creating a second database; delete it if that is a mistake");
        self.sqlite.open(address, relay, create).await
    }

    async fn enqueue(&self, _url: &str, _event: NewEvent) -> Result<Enqueued, StoreError> {
        Err(StoreError::Unfit(self.problem.clone()))
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError> {
        self.sqlite.migrations_sql(after, transaction)
    }

    fn checkpoint(&self) -> Option<Duration> {
        self.sqlite.checkpoint()
    }

    fn may_come_up(&self) -> bool {
        self.sqlite.may_come_up()
    }
}
