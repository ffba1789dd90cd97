//! Test databases for consumers, and a client that wraps any of the four drivers.

use std::time::Duration;

use outbox_tests::postgres::shared;
use processed_events::{
    Arrival, Outcome, ProcessedError, ProcessedEvents, SeqGuard, rusqlite, tokio_postgres,
};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, PgConnection, SqliteConnection};
use tempfile::TempDir;
use tokio::task::block_in_place;

/// Limits lock waits, so that a failing test cannot hang.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// Test consumers insert a row into this table each time they apply an event.
const EFFECTS: &str = "CREATE TABLE effects (event_id TEXT NOT NULL)";

/// A fresh database for a consumer.
pub(super) enum Database {
    Postgres { url: String },
    Sqlite(TempDir),
}

/// Selects one of the two drivers that each engine supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Sqlx,
    /// The engine-specific driver: tokio-postgres or rusqlite.
    Native,
}

pub(super) const LIBRARIES: [Library; 2] = [Library::Sqlx, Library::Native];

impl Database {
    /// Creates a database on SQLite and on PostgreSQL, with the tables `processed_events`
    /// and `effects`.
    pub(super) async fn all() -> Vec<Self> {
        let (server, directory) = (shared(), TempDir::new().unwrap());
        let all =
            vec![Self::Sqlite(directory), Self::Postgres { url: server.create_database().await.unwrap() }];
        for db in &all {
            let mut client = db.connect(Library::Sqlx).await;
            if !db.is_postgres() {
                client.execute("PRAGMA journal_mode = WAL").await.unwrap();
            }
            client.migrate("processed_events").await.unwrap();
            client.execute(EFFECTS).await.unwrap();
        }
        all
    }

    pub(super) fn is_postgres(&self) -> bool {
        matches!(self, Self::Postgres { .. })
    }

    pub(super) fn has_row_locks(&self) -> bool {
        self.is_postgres()
    }

    /// Returns the `BEGIN` statement that the consumer guide recommends for this engine.
    pub(super) fn begin(&self) -> &'static str {
        if self.is_postgres() { "BEGIN" } else { "BEGIN IMMEDIATE" }
    }

    /// Returns the SQL variant for this database's engine.
    pub(super) fn dialect<'a>(&self, postgres: &'a str, sqlite: &'a str) -> &'a str {
        if self.is_postgres() { postgres } else { sqlite }
    }

    /// Returns the connection URL for sqlx.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Postgres { url } => url.clone(),
            Self::Sqlite(directory) => format!("sqlite://{}", directory.path().join("app.db").display()),
        }
    }

    pub(super) async fn connect(&self, library: Library) -> Client {
        Client::connect(&self.url(), library).await
    }
}

/// A connection through any driver. Tests control transactions with plain SQL, which works with every driver.
pub(super) enum Client {
    SqlxPostgres(PgConnection),
    TokioPostgres(::tokio_postgres::Client),
    SqlxSqlite(SqliteConnection),
    Rusqlite(::rusqlite::Connection),
}

impl Client {
    pub(super) async fn connect(url: &str, library: Library) -> Self {
        match (url.strip_prefix("sqlite://"), library) {
            (None, Library::Sqlx) => Self::SqlxPostgres(PgConnection::connect(url).await.unwrap()),
            (None, Library::Native) => {
                let (client, connection) =
                    ::tokio_postgres::connect(url, ::tokio_postgres::NoTls).await.unwrap();
                // Connection errors also surface through the client, so they can be ignored here.
                tokio::spawn(async { drop(connection.await) });
                Self::TokioPostgres(client)
            }
            (Some(path), Library::Sqlx) => {
                let options = SqliteConnectOptions::new().filename(path).create_if_missing(true);
                Self::SqlxSqlite(options.busy_timeout(LOCK_TIMEOUT).connect().await.unwrap())
            }
            (Some(path), Library::Native) => {
                let connection = ::rusqlite::Connection::open(path).unwrap();
                connection.busy_timeout(LOCK_TIMEOUT).unwrap();
                Self::Rusqlite(connection)
            }
        }
    }

    /// Runs one or more statements.
    pub(super) async fn execute(&mut self, sql: &str) -> Result<(), ProcessedError> {
        let text = AssertSqlSafe(sql.to_owned());
        match self {
            Self::SqlxPostgres(connection) => sqlx::raw_sql(text).execute(connection).await.map(|_| ())?,
            Self::TokioPostgres(client) => client.batch_execute(sql).await?,
            Self::SqlxSqlite(connection) => sqlx::raw_sql(text).execute(connection).await.map(|_| ())?,
            // Some pragmas return a row, which `execute_batch` tolerates.
            Self::Rusqlite(connection) => block_in_place(|| connection.execute_batch(sql))?,
        }
        Ok(())
    }

    /// Runs a query that returns a single integer.
    pub(super) async fn number(&mut self, sql: &str) -> i64 {
        let text = AssertSqlSafe(sql.to_owned());
        match self {
            Self::SqlxPostgres(connection) => sqlx::query_scalar(text).fetch_one(connection).await.unwrap(),
            Self::TokioPostgres(client) => client.query_one(sql, &[]).await.unwrap().get(0),
            Self::SqlxSqlite(connection) => sqlx::query_scalar(text).fetch_one(connection).await.unwrap(),
            Self::Rusqlite(connection) => connection.query_row(sql, [], |row| row.get(0)).unwrap(),
        }
    }

    pub(super) async fn migrate(&mut self, table: &str) -> Result<(), ProcessedError> {
        let sqlx = ProcessedEvents::in_table(table)?;
        match self {
            Self::SqlxPostgres(connection) => sqlx.migrate(connection).await,
            Self::TokioPostgres(client) => {
                tokio_postgres::ProcessedEvents::in_table(table)?.migrate(client).await
            }
            Self::SqlxSqlite(connection) => sqlx.migrate(connection).await,
            Self::Rusqlite(connection) => {
                let events = rusqlite::ProcessedEvents::in_table(table)?;
                block_in_place(|| events.migrate(connection))
            }
        }
    }

    pub(super) async fn once(&mut self, id: &str) -> Result<Outcome, ProcessedError> {
        match self {
            Self::SqlxPostgres(connection) => processed_events::once(connection, id).await,
            Self::TokioPostgres(client) => tokio_postgres::once(client, id).await,
            Self::SqlxSqlite(connection) => processed_events::once(connection, id).await,
            Self::Rusqlite(connection) => block_in_place(|| rusqlite::once(connection, id)),
        }
    }

    pub(super) async fn first_of(&mut self, ids: &[String]) -> Result<Vec<Outcome>, ProcessedError> {
        match self {
            Self::SqlxPostgres(connection) => processed_events::first_of(connection, ids).await,
            Self::TokioPostgres(client) => tokio_postgres::first_of(client, ids).await,
            Self::SqlxSqlite(connection) => processed_events::first_of(connection, ids).await,
            Self::Rusqlite(connection) => block_in_place(|| rusqlite::first_of(connection, ids)),
        }
    }

    pub(super) async fn purge(&mut self, older_than: Duration, batch: u32) -> Result<u64, ProcessedError> {
        let sqlx = ProcessedEvents::default();
        match self {
            Self::SqlxPostgres(connection) => sqlx.purge(connection, older_than, batch).await,
            Self::TokioPostgres(client) => {
                tokio_postgres::ProcessedEvents::default().purge(client, older_than, batch).await
            }
            Self::SqlxSqlite(connection) => sqlx.purge(connection, older_than, batch).await,
            Self::Rusqlite(connection) => {
                let events = rusqlite::ProcessedEvents::default();
                block_in_place(|| events.purge(connection, older_than, batch))
            }
        }
    }

    pub(super) async fn migrate_guard(&mut self) -> Result<(), ProcessedError> {
        let sqlx = SeqGuard::default();
        match self {
            Self::SqlxPostgres(connection) => sqlx.migrate(connection).await,
            Self::TokioPostgres(client) => tokio_postgres::SeqGuard::default().migrate(client).await,
            Self::SqlxSqlite(connection) => sqlx.migrate(connection).await,
            Self::Rusqlite(connection) => {
                block_in_place(|| rusqlite::SeqGuard::default().migrate(connection))
            }
        }
    }

    pub(super) async fn advance(&mut self, id: &str, seq: i64) -> Result<Arrival, ProcessedError> {
        let sqlx = SeqGuard::default();
        match self {
            Self::SqlxPostgres(connection) => sqlx.advance(connection, "Order", id, seq).await,
            Self::TokioPostgres(client) => {
                tokio_postgres::SeqGuard::default().advance(client, "Order", id, seq).await
            }
            Self::SqlxSqlite(connection) => sqlx.advance(connection, "Order", id, seq).await,
            Self::Rusqlite(connection) => {
                let guard = rusqlite::SeqGuard::default();
                block_in_place(|| guard.advance(connection, "Order", id, seq))
            }
        }
    }

    /// Waits until at least `sessions` sessions in this PostgreSQL database are blocked on a lock.
    pub(super) async fn until_waiting(&mut self, sessions: i64) {
        let waiting = "SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND wait_event_type = 'Lock'";
        let end = tokio::time::Instant::now() + LOCK_TIMEOUT;
        while self.number(waiting).await < sessions {
            assert!(
                tokio::time::Instant::now() < end,
                "timed out before {sessions} sessions were blocked on a lock"
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}
