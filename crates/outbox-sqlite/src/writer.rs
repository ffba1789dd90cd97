//! Runs write transactions on a single connection, and paces them so that applications can get the write
//! lock.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_store::{ExponentialBackoff, StoreError};
use rand::RngExt;
use rusqlite::{Connection, Transaction, TransactionBehavior};
use tokio::sync::Mutex;

use crate::connection;
use crate::error::{Error, is_busy};
use crate::file_identity::FileIdentity;
use crate::options::Synchronous;
use crate::wal::Wal;

/// The backoff between attempts to acquire the write lock.
const LOCK_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(1), longest: Duration::from_millis(20) };

/// The minimum pause between two write transactions while an application is also writing.
///
/// A pause normally lasts one to two times as long as the previous transaction. The longer an application
/// waits for the lock, the less often it retries, so it would miss a short pause after a long transaction.
/// The length of each pause is random to avoid synchronizing with SQLite's busy handler, which retries at
/// intervals of 25 and 100 ms.
const MIN_PAUSE: Duration = Duration::from_millis(3);
/// Multiplies the pause if the relay itself had to wait for the lock. Such a wait suggests that other
/// connections are writing continuously, so several of them need the lock after each relay transaction.
const CONTENTION_FACTOR: f64 = 2.5;
/// The maximum pause between two write transactions.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// If no other connection has committed for this long, the relay no longer pauses between transactions.
const OTHER_WRITERS_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A shared handle to the store's only write connection.
///
/// Work runs to completion on a blocking thread, even if the calling future is dropped. A cancelled call
/// therefore cannot leave a transaction open.
#[derive(Clone)]
pub(crate) struct Writer {
    inner: Arc<Mutex<WriteConnection>>,
}

/// The write connection and its state, guarded by the mutex in [`Writer`].
pub(crate) struct WriteConnection {
    conn: Option<Connection>,
    busy_timeout: Duration,
    synchronous: Synchronous,
    pacer: WritePacer,
    identity: Arc<FileIdentity>,
    wal: Wal,
}

impl Writer {
    pub(crate) fn new(
        conn: Connection,
        busy_timeout: Duration,
        synchronous: Synchronous,
        identity: Arc<FileIdentity>,
    ) -> Self {
        let writer = WriteConnection {
            conn: Some(conn),
            busy_timeout,
            synchronous,
            pacer: WritePacer::default(),
            identity,
            wal: Wal::default(),
        };
        Self { inner: Arc::new(Mutex::new(writer)) }
    }

    /// Runs `work` with exclusive access to the connection.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&mut WriteConnection) -> Result<T, Error> + Send + 'static,
    {
        let mut writer = Arc::clone(&self.inner).lock_owned().await;
        let pause = writer.pacer.pause(Instant::now(), rand::rng().random_range(1.0..=2.0));
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        spawn(move || work(&mut writer)).await
    }

    /// Runs `work` in a write transaction with the configured `synchronous` setting.
    pub(crate) async fn transaction<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&Transaction<'_>) -> Result<T, Error> + Send + 'static,
    {
        self.run(move |writer| writer.transaction(writer.synchronous, work)).await
    }

    /// Returns whether any connection has committed since `seen`, or the database has become unusable. This takes
    /// a few microseconds once the connection is free.
    pub(crate) async fn has_changed_since(&self, seen: Revision) -> bool {
        let writer = self.inner.lock().await;
        writer.identity.check().and(writer.conn()).and_then(revision).ok() != Some(seen)
    }

    pub(crate) async fn close(&self) {
        let mut writer = self.inner.lock().await;
        if let Some(conn) = writer.conn.take() {
            connection::close(conn, &writer.identity);
        }
    }
}

/// Runs `work` on tokio's blocking thread pool.
pub(crate) async fn spawn<T, F>(work: F) -> Result<T, StoreError>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, Error> + Send + 'static,
{
    // Erase the types, or Tokio's task code would be compiled again for each caller.
    type Output = Result<Box<dyn Any + Send>, Error>;
    let work: Box<dyn FnOnce() -> Output + Send> = Box::new(|| Ok(Box::new(work()?)));
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => Ok(*result?.downcast().expect("the closure returns a `T`")),
        Err(error) => Err(StoreError::Failed(error.into())),
    }
}

impl WriteConnection {
    pub(crate) fn conn(&self) -> Result<&Connection, Error> {
        self.conn.as_ref().ok_or_else(|| Error::unavailable("the store is closed"))
    }

    /// Runs `work` between `BEGIN IMMEDIATE` and `COMMIT`, and rolls back if it fails.
    pub(crate) fn transaction<T>(
        &mut self,
        synchronous: Synchronous,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.identity.check()?;
        let conn = self.conn.as_ref().ok_or_else(|| Error::unavailable("the store is closed"))?;
        let requested_at = Instant::now();
        let transaction = retry_while_busy(self.busy_timeout, || {
            Transaction::new_unchecked(conn, TransactionBehavior::Immediate)
        })?;
        self.pacer.began(data_version(&transaction)?, Instant::now(), requested_at);
        let changes = conn.total_changes();
        let result = work(&transaction).and_then(|value| Ok(transaction.commit().map(|()| value)?));
        self.pacer.ended(Instant::now());
        if synchronous == Synchronous::Full && result.is_ok() && conn.total_changes() != changes {
            self.wal.flush(&self.identity)?;
        }
        result
    }
}

/// Identifies a state of the database. Only revisions from the same connection can be compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Revision {
    data_version: i64,
    own_changes: u64,
}

pub(crate) fn revision(conn: &Connection) -> Result<Revision, Error> {
    Ok(Revision { data_version: data_version(conn)?, own_changes: conn.total_changes() })
}

/// Returns a number that changes when another connection commits.
pub(crate) fn data_version(conn: &Connection) -> Result<i64, Error> {
    Ok(conn.prepare_cached("PRAGMA data_version")?.query_row([], |row| row.get(0))?)
}

/// Retries `attempt` while the database is locked, for up to `busy_timeout`.
///
/// This replaces SQLite's busy handler, which does not count retries and has no jitter. Without jitter, two
/// waiting connections keep colliding. Like that handler, it adds up its pauses instead of reading the clock, so a
/// suspension of the process does not use up the timeout.
pub(crate) fn retry_while_busy<T>(
    busy_timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, rusqlite::Error>,
) -> Result<T, Error> {
    let (mut retries, mut waited) = (0, Duration::ZERO);
    loop {
        match attempt() {
            Err(error) if is_busy(&error) && waited < busy_timeout => {
                metrics::counter!("outbox_lock_retries_total").increment(1);
                retries += 1;
                let pause = LOCK_BACKOFF.pause(retries, rand::random());
                std::thread::sleep(pause);
                waited += pause;
            }
            result => return Ok(result?),
        }
    }
}

/// Computes the pauses between write transactions that let other connections get the lock.
#[derive(Default)]
struct WritePacer {
    version: Option<i64>,
    last_external_commit: Option<Instant>,
    /// Whether the last transaction had to wait for the lock.
    is_contended: bool,
    last_began: Option<Instant>,
    last_ended: Option<Instant>,
}

impl WritePacer {
    /// Returns the remaining time to wait before the next transaction. `stretch` is the jitter factor, which
    /// multiplies the duration of the last transaction.
    fn pause(&self, now: Instant, stretch: f64) -> Duration {
        let has_other_writers =
            self.last_external_commit.is_some_and(|at| now.duration_since(at) < OTHER_WRITERS_IDLE_TIMEOUT);
        match (self.last_began, self.last_ended) {
            (Some(began), Some(ended)) if has_other_writers => {
                let stretch = if self.is_contended { CONTENTION_FACTOR * stretch } else { stretch };
                let stretched = ended.duration_since(began).mul_f64(stretch);
                stretched.clamp(MIN_PAUSE, MAX_PAUSE).saturating_sub(now.duration_since(ended))
            }
            _ => Duration::ZERO,
        }
    }

    fn began(&mut self, version: i64, now: Instant, requested_at: Instant) {
        if self.version.is_some_and(|last| last != version) {
            self.last_external_commit = Some(now);
        }
        self.is_contended = now.duration_since(requested_at) >= LOCK_BACKOFF.first / 2;
        self.version = Some(version);
        self.last_began = Some(now);
    }

    fn ended(&mut self, now: Instant) {
        self.last_ended = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writer_pauses_only_while_other_connections_commit() {
        let start = Instant::now();
        let mut pacer = WritePacer::default();
        assert_eq!(pacer.pause(start, 1.0), Duration::ZERO);
        pacer.began(1, start, start);
        pacer.ended(start);
        pacer.began(1, start, start);
        pacer.ended(start);
        assert_eq!(pacer.pause(start, 1.0), Duration::ZERO, "no pause without other writers");
        pacer.began(2, start, start);
        pacer.ended(start);
        assert_eq!(pacer.pause(start, 1.0), MIN_PAUSE);
        let ms = Duration::from_millis;
        assert_eq!(pacer.pause(start + ms(1), 2.0), MIN_PAUSE - ms(1));
        assert_eq!(pacer.pause(start + MIN_PAUSE, 1.0), Duration::ZERO, "the pause has elapsed");
        pacer.ended(start + ms(20));
        assert_eq!(pacer.pause(start + ms(25), 1.0), ms(15), "the pause equals the transaction time");
        assert_eq!(pacer.pause(start + ms(25), 1.5), ms(25), "jitter lengthens the pause");
        pacer.is_contended = true;
        assert_eq!(pacer.pause(start + ms(25), 1.0), ms(45), "contention lengthens the pause");
        pacer.ended(start + ms(700));
        assert_eq!(pacer.pause(start + ms(700), 1.0), MAX_PAUSE);
        let later = start + OTHER_WRITERS_IDLE_TIMEOUT;
        pacer.began(2, later, later);
        pacer.ended(later);
        assert_eq!(pacer.pause(later, 1.0), Duration::ZERO, "no pause once other writers are idle");
    }

    #[test]
    fn only_writes_with_full_synchronous_flush_the_wal() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("o.db");
        let conn = Connection::open(&path).unwrap();
        conn.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t (a)").unwrap();
        let identity = Arc::new(FileIdentity::new(&path, conn.path()));
        let writer = Writer::new(conn, Duration::ZERO, Synchronous::Normal, identity);
        let mut writer = writer.inner.try_lock().unwrap();
        let flushes = [(Synchronous::Normal, "INSERT INTO t VALUES (1)"), (Synchronous::Full, "SELECT 1")];
        for (synchronous, sql) in flushes {
            writer.transaction(synchronous, |conn| Ok(conn.execute_batch(sql)?)).unwrap();
            assert!(!writer.wal.has_flushed(), "{synchronous:?}, {sql}");
        }
        writer.transaction(Synchronous::Full, |conn| Ok(conn.execute_batch("DELETE FROM t")?)).unwrap();
        assert!(writer.wal.has_flushed());
    }
}
