use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use outbox_store::StoreError;
use parking_lot::{Mutex, MutexGuard};
use sqlx::{Connection, PgConnection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{error::Elapsed, timeout};

use crate::error::{ConnectionState, connection_state, store_error, timed_out};
use crate::server::{CONNECT_TIMEOUT, Server};

/// Longest time for an idle connection to show that it is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A few connections of one kind, reused.
///
/// Not sqlx's pool, because whether a connection may be used again is decided here by one rule: only when its last
/// statement has been answered. One whose statement timed out or was cancelled is closed, so that nothing is left running
/// on it that the next user would wait for or commit. And giving one back costs no round trip.
pub(crate) struct Pool {
    server: Arc<Server>,
    idle: Mutex<Vec<PgConnection>>,
    permits: Arc<Semaphore>,
    deadline: Duration,
    /// Whether an idle connection has to show that it is alive before it is used.
    probed: bool,
    disconnects: AtomicU64,
}

impl Pool {
    /// At most `most` connections, whose statements are given up after `deadline`.
    pub(crate) fn new(server: Arc<Server>, max_connections: u32, deadline: Duration) -> Self {
        let max_connections = usize::try_from(max_connections.max(1)).unwrap_or(1);
        let (idle, permits) = (Mutex::new(Vec::new()), Arc::new(Semaphore::new(max_connections)));
        Self { server, idle, permits, deadline, probed: false, disconnects: AtomicU64::new(0) }
    }

    /// The same for statements that may take long, where a round trip more does not matter: on a link that has gone
    /// silent a statement would be waited for as long as the longest may take.
    pub(crate) fn probed(self) -> Self {
        Self { probed: true, ..self }
    }

    /// Longest time to wait for a statement's answer. The server's own timeout comes first.
    pub(crate) fn deadline(&self) -> Duration {
        self.deadline + Duration::from_secs(5)
    }

    /// Whether the database's encoding is UTF8. Known once a connection has been taken.
    pub(crate) fn is_utf8(&self) -> bool {
        self.server.is_utf8()
    }

    /// How often connections were lost. After each time the server may have crashed, and undone what it had not flushed.
    pub(crate) fn disconnects(&self) -> u64 {
        self.disconnects.load(Ordering::Acquire)
    }

    /// What has happened to one connection has happened to the idle ones too.
    fn record_disconnect(&self) {
        // First: who finds no idle connection any more is to know why.
        self.disconnects.fetch_add(1, Ordering::Release);
        self.idle().clear();
    }

    /// Longest time from asking for a connection to the answer, or to giving up.
    pub(crate) fn longest_call(&self) -> Duration {
        self.deadline + PROBE_TIMEOUT + CONNECT_TIMEOUT + self.deadline()
    }

    /// A connection for one statement.
    pub(crate) async fn acquire(&self) -> Result<PooledConnection<'_>, StoreError> {
        let permit = timeout(self.deadline, Arc::clone(&self.permits).acquire_owned())
            .await
            .map_err(|_| timed_out("waiting for a free connection"))?
            .map_err(|_| StoreError::Unavailable("the store is closed".into()))?;
        let connection = match self.pop_idle().await {
            Some(connection) => connection,
            None => self.server.connect(self.deadline).await?,
        };
        Ok(PooledConnection { connection, _permit: permit, pool: self })
    }

    async fn pop_idle(&self) -> Option<PgConnection> {
        let mut connection = self.idle().pop()?;
        if self.probed && !matches!(timeout(PROBE_TIMEOUT, connection.ping()).await, Ok(Ok(()))) {
            self.record_disconnect();
            return None;
        }
        Some(connection)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<PgConnection>> {
        self.idle.lock()
    }

    /// Closes the idle ones and gives out no more; those in use are closed when they come back.
    pub(crate) async fn close(&self) {
        self.permits.close();
        let idle = std::mem::take(&mut *self.idle());
        for connection in idle {
            // It is going away in any case.
            let _ = timeout(Duration::from_secs(1), connection.close()).await;
        }
    }
}

/// A connection in use. Dropped without [`Taken::answered`] it is closed: its statement may still be running.
pub(crate) struct PooledConnection<'a> {
    connection: PgConnection,
    _permit: OwnedSemaphorePermit,
    pool: &'a Pool,
}

impl PooledConnection<'_> {
    /// Longest time to wait for the statement's answer.
    pub(crate) fn deadline(&self) -> Duration {
        self.pool.deadline()
    }

    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        &mut self.connection
    }

    /// Takes the statement's answer, and the connection back where the answer shows that it is sound.
    pub(crate) fn finish<T>(
        self,
        response: Result<Result<T, sqlx::Error>, Elapsed>,
    ) -> Result<T, StoreError> {
        let Ok(response) = response else {
            // The server's own timeout comes first: it is the link that is dead.
            self.pool.record_disconnect();
            return Err(timed_out("a statement"));
        };
        let state = response.as_ref().err().map_or(ConnectionState::Reusable, connection_state);
        if state == ConnectionState::Lost {
            self.pool.record_disconnect();
        }
        if state == ConnectionState::Reusable && !self.pool.permits.is_closed() {
            self.pool.idle().push(self.connection);
        }
        response.map_err(store_error)
    }
}
