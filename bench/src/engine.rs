//! Creates the temporary databases that the benchmarks run on.

use anyhow::Result;
use clap::ValueEnum;
use outbox_tests::postgres::{Options, Postgres};
use sqlx::{Connection, SqliteConnection};
use tempfile::TempDir;

/// The database engine to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Engine {
    /// A private PostgreSQL server with fsync on and otherwise default settings.
    Postgres,
    /// A file in a temporary directory.
    Sqlite,
}

/// A source of temporary databases. Only PostgreSQL needs a server process.
pub(crate) enum Server {
    Postgres(Box<Postgres>),
    Sqlite,
}

/// A temporary database. On SQLite, dropping it deletes the file.
pub(crate) struct Database {
    pub(crate) url: String,
    _directory: Option<TempDir>,
}

impl Server {
    pub(crate) fn start(engine: Engine) -> Result<Self> {
        Self::with_settings(engine, &[])
    }

    /// Starts a server with extra PostgreSQL settings, each written as `name=value`.
    pub(crate) fn with_settings(engine: Engine, settings: &[&str]) -> Result<Self> {
        if engine == Engine::Sqlite {
            return Ok(Self::Sqlite);
        }
        // Test servers use `wal_level = logical`, which logs the whole row for every update. With PostgreSQL's
        // default, an update within one page logs only the bytes that changed.
        let settings = ["wal_level=replica"].iter().chain(settings).map(ToString::to_string).collect();
        let options = Options { settings, ..Options::installed()? };
        Ok(Self::Postgres(Box::new(Postgres::start(options)?)))
    }

    pub(crate) fn engine(&self) -> Engine {
        match self {
            Self::Postgres(_) => Engine::Postgres,
            Self::Sqlite => Engine::Sqlite,
        }
    }

    pub(crate) async fn fresh_database(&self) -> Result<Database> {
        match self {
            Self::Postgres(server) => Ok(Database { url: server.create_database().await?, _directory: None }),
            Self::Sqlite => {
                let directory = TempDir::new()?;
                let url = format!("sqlite://{}", directory.path().join("outbox.db").display());
                Ok(Database { url, _directory: Some(directory) })
            }
        }
    }
}

/// Opens a SQLite database with the relay's default journal mode and `synchronous` setting.
pub(crate) async fn open_sqlite(url: &str) -> Result<SqliteConnection> {
    let options: sqlx::sqlite::SqliteConnectOptions = url.parse()?;
    let options = options
        .create_if_missing(true)
        .journal_mode(sqlx::sqlite::SqliteJournalMode::Wal)
        .synchronous(sqlx::sqlite::SqliteSynchronous::Normal)
        .busy_timeout(std::time::Duration::from_secs(30));
    Ok(SqliteConnection::connect_with(&options).await?)
}
