//! Keeps a pool's unused connections, and counts the open connections of the process.

use std::time::Duration;

use parking_lot::Mutex;
use sqlx::{Connection, PgConnection};
use tokio::time::{Instant, timeout};

/// A connection is closed once it has been unused for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

static OPEN_COUNT: Mutex<u32> = Mutex::new(0);

/// Counts one connection in the gauge `outbox_store_connections` until it is dropped.
pub(crate) struct Counted(());

impl Counted {
    pub(crate) fn new() -> Self {
        Self::change_count(1);
        Self(())
    }

    fn change_count(change: i32) {
        let mut count = OPEN_COUNT.lock();
        *count = count.saturating_add_signed(change);
        metrics::gauge!("outbox_store_connections").set(*count);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        Self::change_count(-1);
    }
}

/// A connection that belongs to a pool.
pub(crate) struct OpenConnection {
    pub(crate) connection: PgConnection,
    _counted: Counted,
}

impl OpenConnection {
    pub(crate) fn new(connection: PgConnection) -> Self {
        Self { connection, _counted: Counted::new() }
    }

    /// Ends the session, so that the server does not log a lost connection.
    pub(crate) async fn close(self) {
        // Ignore errors, because the connection is dropped either way.
        let _ = timeout(CLOSE_TIMEOUT, self.connection.close()).await;
    }
}

/// A stack of unused connections. Reusing the newest one lets the others expire.
#[derive(Default)]
pub(crate) struct IdleConnections(Vec<(Instant, OpenConnection)>);

impl IdleConnections {
    pub(crate) fn push(&mut self, connection: OpenConnection) {
        self.0.push((Instant::now() + IDLE_TIMEOUT, connection));
    }

    pub(crate) fn pop(&mut self) -> Option<OpenConnection> {
        self.0.pop().map(|(_, connection)| connection)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the earliest time at which a connection can expire.
    pub(crate) fn next_expiry(&self) -> Instant {
        self.0.first().map_or_else(|| Instant::now() + IDLE_TIMEOUT, |(expiry, _)| *expiry)
    }

    pub(crate) fn take_expired(&mut self) -> Option<OpenConnection> {
        (self.next_expiry() <= Instant::now()).then(|| self.0.remove(0).1)
    }

    pub(crate) fn take_all(&mut self) -> Vec<OpenConnection> {
        self.0.drain(..).map(|(_, connection)| connection).collect()
    }
}
