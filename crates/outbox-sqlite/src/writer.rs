use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_store::{ExponentialBackoff, StoreError};
use rand::Rng;
use rusqlite::{Connection, Transaction, TransactionBehavior};
use tokio::sync::Mutex;

use crate::connection;
use crate::error::{Error, is_busy};
use crate::file_identity::FileIdentity;
use crate::options::Synchronous;
use crate::wal::Wal;

/// Waits for a write lock that others hold.
const LOCK_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(1), longest: Duration::from_millis(20) };

/// The shortest pause between two write transactions while an application writes too. It is once to twice as long as the
/// last transaction took where that is longer: an application that found the lock taken looks again ever more rarely,
/// and would miss short pauses between long transactions again and again. How long is left to chance, because SQLite's
/// own waiting has a beat of 25 and 100 ms, which must not be ours too.
const MIN_PAUSE: Duration = Duration::from_millis(3);
/// So many times as long where the relay itself had to wait: others write without a break, and each of its transactions has several
/// of them wait.
const CONTENTION_FACTOR: f64 = 2.5;
/// The longest one.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// An application that has not committed for so long is not writing.
const OTHER_WRITERS_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The one connection that writes.
///
/// Work runs on a blocking thread and to its end, whatever becomes of the future that waits for it: a cancelled call
/// cannot leave a transaction open.
#[derive(Clone)]
pub(crate) struct Writer {
    inner: Arc<Mutex<WriteConnection>>,
}

/// The writing connection, as the one who holds it uses it.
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

    /// Runs `work` alone on the connection.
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

    /// Runs `work` in a transaction as durable as the options say.
    pub(crate) async fn transaction<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&Transaction<'_>) -> Result<T, Error> + Send + 'static,
    {
        self.run(move |writer| writer.transaction(writer.synchronous, work)).await
    }

    /// A number that changes when another connection commits, and not when this one does; `None` while this one is at
    /// work. Costs about a microsecond.
    pub(crate) fn data_version(&self) -> Option<Result<i64, Error>> {
        let writer = self.inner.try_lock().ok()?;
        Some(writer.conn().and_then(data_version))
    }

    pub(crate) async fn close(&self) {
        let mut writer = self.inner.lock().await;
        if let Some(conn) = writer.conn.take() {
            connection::close(conn, &writer.identity);
        }
    }
}

/// Runs blocking `work` on a thread for it.
pub(crate) async fn spawn<T, F>(work: F) -> Result<T, StoreError>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, Error> + Send + 'static,
{
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => Ok(result?),
        Err(error) => Err(StoreError::Failed(error.into())),
    }
}

impl WriteConnection {
    pub(crate) fn conn(&self) -> Result<&Connection, Error> {
        self.conn.as_ref().ok_or_else(|| Error::unavailable("the store is closed"))
    }

    /// Runs `work` between BEGIN IMMEDIATE and COMMIT; an error rolls everything back.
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

pub(crate) fn data_version(conn: &Connection) -> Result<i64, Error> {
    Ok(conn.prepare_cached("PRAGMA data_version")?.query_row([], |row| row.get(0))?)
}

/// Tries until the lock is free or the time is up. SQLite's own waiting has no jitter, so that two who wait keep
/// meeting, and it counts nothing.
pub(crate) fn retry_while_busy<T>(
    busy_timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, rusqlite::Error>,
) -> Result<T, Error> {
    let started = Instant::now();
    let mut retries = 0;
    loop {
        match attempt() {
            Err(error) if is_busy(&error) && started.elapsed() < busy_timeout => {
                metrics::counter!("outbox_lock_retries_total").increment(1);
                retries += 1;
                std::thread::sleep(LOCK_BACKOFF.pause(retries, rand::random()));
            }
            result => return Ok(result?),
        }
    }
}

/// Leaves room for others who write.
#[derive(Default)]
struct WritePacer {
    version: Option<i64>,
    last_external_commit: Option<Instant>,
    /// Others had the lock when it was last asked for.
    is_contended: bool,
    last_began: Option<Instant>,
    last_ended: Option<Instant>,
}

impl WritePacer {
    /// How long to wait before the next transaction: `stretch` times as long as the last one took.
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
    fn it_pauses_only_while_others_commit() {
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
