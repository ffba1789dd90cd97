//! A small connection pool that never reuses a connection with an unfinished statement.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use outbox_store::StoreError;
use parking_lot::{Mutex, MutexGuard};
use sqlx::{Connection, PgConnection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{error::Elapsed, timeout};

use crate::error::{ConnectionState, connection_state, store_error, timed_out};
use crate::server::Server;

/// How long to wait for an idle connection to respond to a ping.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A pool of connections that share one statement timeout.
///
/// Unlike sqlx's pool, this one reuses a connection only if its last statement received a response. If the
/// statement timed out or was cancelled, the connection is closed, so the next user cannot end up waiting for
/// or committing unfinished work. Returning a connection also needs no round trip.
pub(crate) struct Pool {
    server: Arc<Server>,
    idle: Mutex<Vec<PgConnection>>,
    permits: Arc<Semaphore>,
    deadline: Duration,
    /// Whether to ping an idle connection before reusing it.
    probed: bool,
    disconnects: AtomicU64,
}

impl Pool {
    /// Creates an empty pool whose statements time out after `deadline`.
    pub(crate) fn new(server: Arc<Server>, max_connections: u32, deadline: Duration) -> Self {
        let max_connections = usize::try_from(max_connections.max(1)).unwrap_or(1);
        let (idle, permits) = (Mutex::new(Vec::new()), Arc::new(Semaphore::new(max_connections)));
        Self { server, idle, permits, deadline, probed: false, disconnects: AtomicU64::new(0) }
    }

    /// Makes the pool ping idle connections before reusing them.
    ///
    /// The extra round trip is worthwhile for slow statements. Without the ping, a dead connection would be
    /// detected only when the long statement timeout expires.
    pub(crate) fn probed(self) -> Self {
        Self { probed: true, ..self }
    }

    /// Returns the client-side timeout of a statement. The server's timeout is shorter, so that it normally
    /// fires first.
    pub(crate) fn deadline(&self) -> Duration {
        self.deadline + Duration::from_secs(5)
    }

    /// Returns whether the database's encoding is UTF8. Valid only after a connection has been acquired.
    pub(crate) fn is_utf8(&self) -> bool {
        self.server.is_utf8()
    }

    /// Returns how many times a connection was lost. Each time, the server may have crashed and lost commits
    /// that were not yet flushed.
    pub(crate) fn disconnects(&self) -> u64 {
        self.disconnects.load(Ordering::Acquire)
    }

    /// Records a lost connection and drops the idle ones, which are probably broken too.
    fn record_disconnect(&self) {
        // Increment the count before clearing the pool, so that a caller that finds the pool empty also sees
        // the new count.
        self.disconnects.fetch_add(1, Ordering::Release);
        self.idle().clear();
    }

    /// Returns the worst-case time to acquire a connection and run one statement.
    pub(crate) fn longest_call(&self) -> Duration {
        self.deadline + PROBE_TIMEOUT + self.server.longest_login() + self.deadline()
    }

    /// Acquires a connection for one statement.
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

    /// Closes the pool and its idle connections. Connections in use are closed when they are returned.
    pub(crate) async fn close(&self) {
        self.permits.close();
        let idle = std::mem::take(&mut *self.idle());
        for connection in idle {
            // Ignore errors, because the connection is dropped either way.
            let _ = timeout(Duration::from_secs(1), connection.close()).await;
        }
    }
}

/// A connection acquired from a [`Pool`]. If this value is dropped without a call to
/// [`PooledConnection::finish`], the connection is closed, because its statement may still be running.
pub(crate) struct PooledConnection<'a> {
    connection: PgConnection,
    _permit: OwnedSemaphorePermit,
    pool: &'a Pool,
}

impl PooledConnection<'_> {
    /// Returns the client-side timeout of the statement.
    pub(crate) fn deadline(&self) -> Duration {
        self.pool.deadline()
    }

    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        &mut self.connection
    }

    /// Converts the statement's result, and returns the connection to the pool if it is still usable.
    pub(crate) fn finish<T>(
        self,
        response: Result<Result<T, sqlx::Error>, Elapsed>,
    ) -> Result<T, StoreError> {
        let Ok(response) = response else {
            // The server's timeout is shorter than the client's, so a working connection would have returned
            // an error by now. Treat this connection as lost.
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
