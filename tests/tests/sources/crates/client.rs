//! The MySQL counterpart of `store/processed/client.rs`, on which the shared driver tests run.

use std::time::Duration;

use outbox_tests::HANG_TIMEOUT;
use outbox_tests::mysql::{number, shared};
use processed_events::{Arrival, Outcome, ProcessedError, ProcessedEvents, SeqGuard};
use sqlx::mysql::MySqlPoolOptions;
use sqlx::{AssertSqlSafe, Executor, MySqlPool, MySqlTransaction};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// Session settings under which the drivers must still work. Without strict mode, the server truncates values silently.
pub(super) const UNUSUAL_SESSION: &str =
    "SET NAMES latin1, time_zone = '+13:00', sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'";

#[derive(Clone, Copy, Debug)]
pub(super) enum Library {
    Sqlx,
}

pub(super) const LIBRARIES: [Library; 1] = [Library::Sqlx];

/// A fresh database with the table `processed_events`.
pub(super) struct Database {
    pub(super) name: String,
}

impl Database {
    pub(super) async fn new() -> Self {
        let db = Self { name: shared().create_database().await.unwrap() };
        db.client().await.migrate().await.unwrap();
        db
    }

    pub(super) async fn all() -> [Self; 1] {
        [Self::new().await]
    }

    pub(super) fn has_row_locks(&self) -> bool {
        true
    }

    pub(super) fn begin(&self) -> &'static str {
        "BEGIN"
    }

    pub(super) async fn connect(&self, _: Library) -> Client {
        self.client().await
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(&shared().url(&self.name)).await
    }
}

/// One session. Its pool has a single connection, which `tx` holds during a transaction.
pub(super) struct Client {
    pub(super) pool: MySqlPool,
    pub(super) consumer: &'static str,
    tx: Option<MySqlTransaction<'static>>,
}

/// Awaits `$call` in the open transaction, or else on the bare connection.
macro_rules! on_connection {
    ($client:expr, |$connection:ident| $call:expr) => {{
        let mut idle;
        let $connection = if let Some(tx) = &mut $client.tx {
            &mut **tx
        } else {
            idle = $client.pool.acquire().await.unwrap();
            &mut *idle
        };
        $call.await
    }};
}

/// Awaits `$call` in the open transaction, or else in one of its own.
macro_rules! in_transaction {
    ($client:expr, |$tx:ident| $call:expr) => {{
        if let Some($tx) = &mut $client.tx {
            return $call.await;
        }
        let mut own = $client.pool.begin().await?;
        let $tx = &mut own;
        let value = $call.await?;
        own.commit().await?;
        Ok(value)
    }};
}

impl Client {
    pub(super) async fn connect(url: &str) -> Self {
        let pool =
            MySqlPoolOptions::new().max_connections(1).connect(&format!("{url}?ssl-mode=disabled")).await;
        Self { pool: pool.unwrap(), consumer: "billing", tx: None }
    }

    pub(super) async fn execute(&mut self, sql: &str) -> Result<(), ProcessedError> {
        on_connection!(self, |connection| connection.execute(AssertSqlSafe(sql)))?;
        Ok(())
    }

    pub(super) async fn begin(&mut self, sql: &str) -> Result<(), ProcessedError> {
        self.tx = Some(self.pool.begin_with(AssertSqlSafe(sql)).await?);
        Ok(())
    }

    /// Runs `COMMIT` or `ROLLBACK`.
    pub(super) async fn end(&mut self, sql: &str) -> Result<(), ProcessedError> {
        self.execute(sql).await?;
        Ok(self.tx.take().unwrap().rollback().await?)
    }

    pub(super) async fn number(&mut self, sql: &str) -> i64 {
        on_connection!(self, |connection| number(connection, sql)).unwrap()
    }

    pub(super) async fn migrate(&mut self) -> Result<(), ProcessedError> {
        on_connection!(self, |connection| ProcessedEvents::default().migrate(connection))
    }

    pub(super) async fn once(&mut self, id: &str) -> Result<Outcome, ProcessedError> {
        in_transaction!(self, |tx| processed_events::once(tx, self.consumer, id))
    }

    pub(super) async fn first_of(&mut self, ids: &[String]) -> Result<Vec<Outcome>, ProcessedError> {
        in_transaction!(self, |tx| processed_events::first_of(tx, self.consumer, ids))
    }

    pub(super) async fn purge(&mut self, older_than: Duration, batch: u32) -> Result<u64, ProcessedError> {
        on_connection!(self, |connection| ProcessedEvents::default().purge(connection, older_than, batch))
    }

    pub(super) async fn migrate_guard(&mut self) -> Result<(), ProcessedError> {
        on_connection!(self, |connection| SeqGuard::for_consumer(self.consumer)?.migrate(connection))
    }

    pub(super) async fn advance(&mut self, id: &str, seq: i64) -> Result<Arrival, ProcessedError> {
        in_transaction!(self, |tx| SeqGuard::for_consumer(self.consumer)?.advance(tx, "Order", id, seq))
    }

    /// Waits until at least `sessions` sessions in this database are blocked on a row lock.
    pub(super) async fn until_waiting(&mut self, sessions: i64) {
        const WAITING: &str = "SELECT count(*) FROM information_schema.innodb_trx
            JOIN information_schema.processlist ON id = trx_mysql_thread_id
            WHERE db = DATABASE() AND trx_state = 'LOCK WAIT'";
        // InnoDB refreshes that table only after nothing has read it for 100 ms, so all tests take turns and pause first.
        static READER: Mutex<()> = Mutex::const_new(());
        let poll = async {
            loop {
                let _turn = READER.lock().await;
                sleep(Duration::from_millis(110)).await;
                if self.number(WAITING).await >= sessions {
                    return;
                }
            }
        };
        timeout(HANG_TIMEOUT, poll).await.expect("too few sessions were blocked on a lock");
    }
}
