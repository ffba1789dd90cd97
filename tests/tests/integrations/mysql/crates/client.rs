//! The MySQL counterpart of `store/processed/client.rs`, on which the shared driver tests run.

use std::time::Duration;

use outbox_tests::HANG_TIMEOUT;
use outbox_tests::mysql::{number, shared};
use processed_events::{Arrival, Outcome, ProcessedError, ProcessedEvents, SeqGuard};
use sqlx::{AssertSqlSafe, Executor, MySqlConnection};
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
        Client(shared().connect(&self.name).await.unwrap())
    }
}

pub(super) struct Client(pub(super) MySqlConnection);

impl Client {
    pub(super) async fn execute(&mut self, sql: &str) -> Result<(), ProcessedError> {
        self.0.execute(AssertSqlSafe(sql)).await?;
        Ok(())
    }

    pub(super) async fn number(&mut self, sql: &str) -> i64 {
        number(&mut self.0, sql).await.unwrap()
    }

    pub(super) async fn migrate(&mut self) -> Result<(), ProcessedError> {
        ProcessedEvents::default().migrate(&mut self.0).await
    }

    pub(super) async fn once(&mut self, id: &str) -> Result<Outcome, ProcessedError> {
        processed_events::once(&mut self.0, id).await
    }

    pub(super) async fn first_of(&mut self, ids: &[String]) -> Result<Vec<Outcome>, ProcessedError> {
        processed_events::first_of(&mut self.0, ids).await
    }

    pub(super) async fn purge(&mut self, older_than: Duration, batch: u32) -> Result<u64, ProcessedError> {
        ProcessedEvents::default().purge(&mut self.0, older_than, batch).await
    }

    pub(super) async fn migrate_guard(&mut self) -> Result<(), ProcessedError> {
        SeqGuard::default().migrate(&mut self.0).await
    }

    pub(super) async fn advance(&mut self, id: &str, seq: i64) -> Result<Arrival, ProcessedError> {
        SeqGuard::default().advance(&mut self.0, "Order", id, seq).await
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
