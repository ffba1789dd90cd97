//! Test databases for consumers, and a client that wraps any of the four drivers.

use std::mem::ManuallyDrop;
use std::sync::mpsc;
use std::time::Duration;

use outbox_tests::postgres::shared;
use processed_events::{Arrival, Outcome, ProcessedError};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, PgPool, PgTransaction, SqlitePool, SqliteTransaction};
use tempfile::TempDir;
use tokio::sync::oneshot;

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

/// A connection through any driver.
///
/// Tests begin and end transactions with SQL, which works with every driver. The driver's own `Transaction` therefore only
/// carries the connection to the crate's functions.
pub(super) struct Client {
    pub(super) driver: Driver,
    pub(super) consumer: &'static str,
    is_in_transaction: bool,
}

pub(super) enum Driver {
    SqlxPostgres(PgTransaction<'static>),
    TokioPostgres(tokio_postgres::Client),
    SqlxSqlite(SqliteTransaction<'static>),
    Rusqlite(RusqliteThread),
}

type RusqliteCall = Box<dyn FnOnce(&rusqlite::Transaction<'_>) + Send>;

/// The thread that owns a rusqlite transaction, which is not `Send`.
pub(super) struct RusqliteThread(mpsc::Sender<RusqliteCall>);

impl RusqliteThread {
    fn spawn(mut connection: rusqlite::Connection) -> Self {
        let (sender, calls) = mpsc::channel::<RusqliteCall>();
        std::thread::spawn(move || {
            let tx = connection.transaction().unwrap();
            for call in calls {
                call(&tx);
            }
        });
        Self(sender)
    }

    async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(&rusqlite::Transaction<'_>) -> T + Send + 'static,
    ) -> T {
        let (sender, result) = oneshot::channel();
        self.0.send(Box::new(move |tx| drop(sender.send(call(tx))))).unwrap();
        result.await.unwrap()
    }
}

/// Evaluates `$call` with the client's driver. `$api` is that driver's module of the crate, and `$tx` is the transaction or
/// connection. With `transaction`, a call outside a transaction gets one of its own.
macro_rules! with_driver {
    ($client:expr, connection, |$api:ident, $tx:ident| $call:expr) => {
        with_driver!(@match $client, |client| &*client, |$api, $tx| $call)
    };
    ($client:expr, transaction, |$api:ident, $tx:ident| $call:expr) => {{
        let needs_transaction = !$client.is_in_transaction;
        if needs_transaction {
            $client.execute("BEGIN").await?;
        }
        // In an open transaction, PostgreSQL ignores another BEGIN.
        let result = async {
            with_driver!(@match $client, |client| &*ManuallyDrop::new(client.transaction().await?), |$api, $tx| $call)
        };
        let result = result.await;
        if needs_transaction {
            $client.execute(if result.is_ok() { "COMMIT" } else { "ROLLBACK" }).await?;
        }
        result
    }};
    (@match $client:expr, |$tokio_client:ident| $tokio_tx:expr, |$api:ident, $tx:ident| $call:expr) => {
        match &mut $client.driver {
            Driver::SqlxPostgres($tx) => {
                use processed_events as $api;
                $call.await
            }
            Driver::SqlxSqlite($tx) => {
                use processed_events as $api;
                $call.await
            }
            Driver::TokioPostgres($tokio_client) => {
                use processed_events::tokio_postgres as $api;
                let $tx = $tokio_tx;
                $call.await
            }
            Driver::Rusqlite(thread) => {
                use processed_events::rusqlite as $api;
                thread.run(move |$tx| $call).await
            }
        }
    };
}

impl Client {
    pub(super) async fn connect(url: &str, library: Library) -> Self {
        let driver = match (url.strip_prefix("sqlite://"), library) {
            (None, Library::Sqlx) => {
                Driver::SqlxPostgres(PgPool::connect_lazy(url).unwrap().begin().await.unwrap())
            }
            (None, Library::Native) => {
                let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
                // Connection errors also surface through the client, so they can be ignored here.
                tokio::spawn(async { drop(connection.await) });
                client.batch_execute("BEGIN").await.unwrap();
                Driver::TokioPostgres(client)
            }
            (Some(path), Library::Sqlx) => {
                let options = SqliteConnectOptions::new().filename(path).create_if_missing(true);
                let pool = SqlitePool::connect_lazy_with(options.busy_timeout(LOCK_TIMEOUT));
                Driver::SqlxSqlite(pool.begin().await.unwrap())
            }
            (Some(path), Library::Native) => {
                let connection = rusqlite::Connection::open(path).unwrap();
                connection.busy_timeout(LOCK_TIMEOUT).unwrap();
                Driver::Rusqlite(RusqliteThread::spawn(connection))
            }
        };
        let mut client = Self { driver, consumer: "billing", is_in_transaction: true };
        client.end("ROLLBACK").await.unwrap();
        client
    }

    /// Runs one or more statements.
    pub(super) async fn execute(&mut self, sql: &str) -> Result<(), ProcessedError> {
        let text = AssertSqlSafe(sql.to_owned());
        match &mut self.driver {
            Driver::SqlxPostgres(tx) => sqlx::raw_sql(text).execute(&mut **tx).await.map(drop)?,
            Driver::TokioPostgres(client) => client.batch_execute(sql).await?,
            Driver::SqlxSqlite(tx) => sqlx::raw_sql(text).execute(&mut **tx).await.map(drop)?,
            // Some pragmas return a row, which `execute_batch` tolerates.
            Driver::Rusqlite(thread) => thread.run(move |tx| tx.execute_batch(&text.0)).await?,
        }
        Ok(())
    }

    pub(super) async fn begin(&mut self, sql: &str) -> Result<(), ProcessedError> {
        self.is_in_transaction = true;
        self.execute(sql).await
    }

    /// Runs `COMMIT` or `ROLLBACK`.
    pub(super) async fn end(&mut self, sql: &str) -> Result<(), ProcessedError> {
        self.is_in_transaction = false;
        self.execute(sql).await
    }

    /// Runs a query that returns a single integer.
    pub(super) async fn number(&mut self, sql: &str) -> i64 {
        let text = AssertSqlSafe(sql.to_owned());
        match &mut self.driver {
            Driver::SqlxPostgres(tx) => sqlx::query_scalar(text).fetch_one(&mut **tx).await.unwrap(),
            Driver::TokioPostgres(client) => client.query_one(sql, &[]).await.unwrap().get(0),
            Driver::SqlxSqlite(tx) => sqlx::query_scalar(text).fetch_one(&mut **tx).await.unwrap(),
            Driver::Rusqlite(thread) => {
                thread.run(move |tx| tx.query_row(&text.0, [], |row| row.get(0))).await.unwrap()
            }
        }
    }

    pub(super) async fn migrate(&mut self, table: &str) -> Result<(), ProcessedError> {
        let table = table.to_owned();
        with_driver!(self, connection, |api, tx| api::ProcessedEvents::in_table(&table)?.migrate(tx))
    }

    pub(super) async fn once(&mut self, id: &str) -> Result<Outcome, ProcessedError> {
        let (consumer, id) = (self.consumer, id.to_owned());
        with_driver!(self, transaction, |api, tx| api::once(tx, consumer, id))
    }

    pub(super) async fn first_of(&mut self, ids: &[String]) -> Result<Vec<Outcome>, ProcessedError> {
        let (consumer, ids) = (self.consumer, ids.to_vec());
        with_driver!(self, transaction, |api, tx| api::first_of(tx, consumer, ids))
    }

    /// Creates a table, and passes `id` to its `once` and then to its `first_of`.
    pub(super) async fn record_twice_in(
        &mut self,
        schema: Option<&'static str>,
        table: &'static str,
        id: uuid::Uuid,
    ) -> Result<[Outcome; 2], ProcessedError> {
        macro_rules! handle {
            ($api:ident) => {
                match schema {
                    Some(schema) => $api::ProcessedEvents::in_schema(schema, table)?,
                    None => $api::ProcessedEvents::in_table(table)?,
                }
            };
        }
        with_driver!(self, connection, |api, tx| handle!(api).migrate(tx))?;
        let first = with_driver!(self, transaction, |api, tx| handle!(api).once(tx, "billing", id))?;
        let second = with_driver!(self, transaction, |api, tx| handle!(api).first_of(
            tx,
            "billing",
            [id.to_string()]
        ))?;
        Ok([first, second[0]])
    }

    pub(super) async fn purge(&mut self, older_than: Duration, batch: u32) -> Result<u64, ProcessedError> {
        with_driver!(self, connection, |api, tx| api::ProcessedEvents::default().purge(tx, older_than, batch))
    }

    pub(super) async fn migrate_guard(&mut self) -> Result<(), ProcessedError> {
        let consumer = self.consumer;
        with_driver!(self, connection, |api, tx| api::SeqGuard::for_consumer(consumer)?.migrate(tx))
    }

    pub(super) async fn advance(&mut self, id: &str, seq: i64) -> Result<Arrival, ProcessedError> {
        let (consumer, id) = (self.consumer, id.to_owned());
        with_driver!(self, transaction, |api, tx| api::SeqGuard::for_consumer(consumer)?
            .advance(tx, "Order", &id, seq))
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
