//! A connection pool that lends each connection to one batch at a time.
//!
//! A connection that is not explicitly returned is closed, which discards its buffered writes. A batch
//! therefore leaves no sends queued when it is cancelled or reaches its deadline.

use std::ops::Deref;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::interface::{ErrorKind, Report, SendResult};
use crate::shared::error::Unreachable;
use crate::shared::sending::reconnect::Backoff;
use crate::shared::tls::hints::tls_hint;

/// The maximum number of idle connections to keep.
const MAX_IDLE_CONNECTIONS: usize = 64;

/// The timeout for checking that an idle connection still works.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The default timeout for one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a batch that already has a connection waits for an additional one.
const EXTRA_CONNECTION_TIMEOUT: Duration = Duration::from_millis(200);

/// The start of the error message for a connection attempt that timed out.
const CONNECT_TIMEOUT_PREFIX: &str = "no connection within";

/// The URL scheme to suggest when the client and the server appear to disagree about using TLS.
pub(crate) enum OtherScheme {
    /// The TLS scheme, for a sink that is configured without TLS.
    Tls(&'static str),
    /// The plaintext scheme, for a sink that is configured with TLS.
    Plain(&'static str),
}

/// Opens and checks the connections of a sink.
#[async_trait]
pub(crate) trait Connector: Send + Sync {
    /// The connection type. Dropping a connection must close it immediately.
    type Connection: Send;

    /// Returns the server's address, without credentials.
    fn address(&self) -> String;

    /// Returns the timeout for one connection attempt.
    fn timeout(&self) -> Duration {
        CONNECT_TIMEOUT
    }

    /// Returns the URL scheme with the opposite TLS setting, for hints in error messages.
    fn other_scheme(&self) -> Option<OtherScheme> {
        None
    }

    /// Opens a connection. The pool drops the future on timeout.
    ///
    /// # Errors
    /// Returns a one-line description of the cause if connecting fails.
    async fn connect(&self) -> Result<Self::Connection, Unreachable>;

    /// Returns whether a connection still works after being unused for `idle`.
    async fn is_alive(&self, connection: &mut Self::Connection, idle: Duration) -> bool;
}

/// A pool of connections to one server.
pub(crate) struct Pool<C: Connector> {
    pub(crate) connector: C,
    state: Mutex<State<C::Connection>>,
}

struct State<T> {
    idle: Vec<(T, Instant)>,
    backoff: Backoff,
    /// The error of the last connection attempt, if it failed.
    error: Option<Unreachable>,
}

/// A connection borrowed by one batch. Dropping it closes the connection.
pub(crate) struct Pooled<'p, C: Connector> {
    pool: &'p Pool<C>,
    connection: C::Connection,
}

impl<C: Connector> Pool<C> {
    pub(crate) fn new(connector: C) -> Self {
        let state = State { idle: Vec::new(), backoff: Backoff::default(), error: None };
        Self { connector, state: Mutex::new(state) }
    }

    fn state<R>(&self, change: impl FnOnce(&mut State<C::Connection>) -> R) -> R {
        change(&mut self.state.lock())
    }

    /// Returns the server's address, without credentials.
    pub(crate) fn address(&self) -> String {
        self.connector.address()
    }

    /// Removes and returns all idle connections, so that the caller can close them.
    pub(crate) fn take_idle(&self) -> Vec<C::Connection> {
        let idle = self.state(|state| std::mem::take(&mut state.idle));
        idle.into_iter().map(|(connection, _)| connection).collect()
    }

    /// Returns a working idle connection or opens a new one. If the previous connection attempt failed, waits
    /// for the backoff delay before connecting.
    ///
    /// # Errors
    /// Returns an error if connecting fails or the deadline passes.
    pub(crate) async fn get(&self, deadline: Instant) -> Result<Pooled<'_, C>, Unreachable> {
        while let Some((mut connection, since)) = self.state(|state| state.idle.pop()) {
            let answer_by = deadline.min(Instant::now() + LIVENESS_TIMEOUT);
            let alive = self.connector.is_alive(&mut connection, since.elapsed());
            if let Ok(true) = timeout_at(answer_by, alive).await {
                return Ok(Pooled { pool: self, connection });
            }
        }
        if let Some(at) = self.state(|state| state.backoff.not_before()) {
            if at >= deadline {
                sleep_until(deadline).await;
                return Err(self.deadline_error());
            }
            sleep_until(at).await;
        }
        let timeout = self.connector.timeout();
        let connect_by = deadline.min(Instant::now() + timeout);
        let connected = match timeout_at(connect_by, self.connector.connect()).await {
            Ok(connected) => connected,
            Err(_) => Err(format!("{CONNECT_TIMEOUT_PREFIX} {timeout:?}").into()),
        };
        let connected =
            connected.map_err(|error| error.map_message(|error| format!("{error}{}", self.hint(error))));
        self.state(|state| match &connected {
            Ok(_) => {
                state.backoff.succeeded();
                state.error = None;
            }
            Err(error) => {
                state.backoff.failed();
                state.error = Some(error.clone());
            }
        });
        match connected {
            Ok(connection) => Ok(Pooled { pool: self, connection }),
            Err(_) if Instant::now() >= deadline => Err(self.deadline_error()),
            Err(error) => Err(error.map_message(|error| format!("{}: {error}", self.address()))),
        }
    }

    /// Checks connectivity by acquiring a connection, which then stays in the pool for the next batch.
    ///
    /// # Errors
    /// Returns an error if connecting fails or the deadline passes.
    pub(crate) async fn reach(&self, deadline: Instant) -> Result<(), Unreachable> {
        self.get(deadline).await?.release();
        Ok(())
    }

    /// Returns a TLS hint to append to a connection error, or an empty string.
    ///
    /// A TLS server resets the connection of a plaintext client. A plaintext server may wait for more input
    /// from a TLS client, which causes a timeout.
    fn hint(&self, error: &str) -> String {
        match self.connector.other_scheme() {
            Some(OtherScheme::Tls(scheme)) if error.contains("reset by peer") => {
                format!("; if the server uses TLS on this port, `url` must begin with {scheme}")
            }
            Some(OtherScheme::Plain(scheme)) if error.contains(CONNECT_TIMEOUT_PREFIX) => {
                format!("; if the server does not use TLS on this port, `url` must begin with {scheme}")
            }
            _ => tls_hint(error).to_owned(),
        }
    }

    /// Returns an additional connection for a batch, or `None` if one is not available quickly.
    pub(crate) async fn get_extra(&self, deadline: Instant) -> Option<Pooled<'_, C>> {
        if self.state(|state| state.idle.is_empty() && state.backoff.not_before().is_some()) {
            return None;
        }
        self.get(deadline.min(Instant::now() + EXTRA_CONNECTION_TIMEOUT)).await.ok()
    }

    fn deadline_error(&self) -> Unreachable {
        let timeout = format!("{}: no connection before the deadline", self.address());
        match self.state(|state| state.error.clone()) {
            Some(error) => error.map_message(|error| format!("{timeout}; last error: {error}")),
            None => timeout.into(),
        }
    }
}

impl<C: Connector> Pooled<'_, C> {
    /// Releases the connection at the end of a batch.
    ///
    /// The connection is reused if no responses are pending and no send timed out or failed with a
    /// sink-wide error. Otherwise it is closed, along with all idle connections. Reconnecting resolves the
    /// host name again, which may lead to a healthy server. The old connections could stay attached to a
    /// server that still responds but was demoted or isolated from its cluster.
    pub(crate) fn end(self, reports: &[Report], no_pending_responses: bool) {
        let is_sink_failure = |report: &Report| match &report.seen {
            SendResult::Refused(error) => matches!(error.about, ErrorKind::Sink | ErrorKind::Authentication),
            SendResult::Silent { .. } => true,
            SendResult::Accepted { .. } | SendResult::Unsent => false,
        };
        if no_pending_responses && !reports.iter().any(is_sink_failure) {
            self.release();
        } else {
            drop(self.pool.take_idle());
        }
    }

    /// Returns the connection to the pool. The connection must have no pending responses.
    pub(crate) fn release(self) {
        self.pool.state(|state| {
            if state.idle.len() < MAX_IDLE_CONNECTIONS {
                state.idle.push((self.connection, Instant::now()));
            }
        });
    }
}

impl<C: Connector> Deref for Pooled<'_, C> {
    type Target = C::Connection;

    fn deref(&self) -> &C::Connection {
        &self.connection
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// A connector with numbered connections. The first `refusals` attempts fail, and odd-numbered
    /// connections break while idle.
    #[derive(Default)]
    struct FakeConnector {
        attempts: AtomicU32,
        refusals: u32,
    }

    #[async_trait]
    impl Connector for FakeConnector {
        type Connection = u32;

        fn address(&self) -> String {
            "h:1".to_owned()
        }

        async fn connect(&self) -> Result<u32, Unreachable> {
            let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
            if attempt < self.refusals {
                Err(Unreachable::authentication("refused".to_owned()))
            } else {
                Ok(attempt)
            }
        }

        async fn is_alive(&self, connection: &mut u32, idle: Duration) -> bool {
            idle.is_zero() || (*connection).is_multiple_of(2)
        }
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(20)
    }

    async fn pooled(pool: &Pool<FakeConnector>) -> Pooled<'_, FakeConnector> {
        pool.get(soon()).await.unwrap_or_else(|error| panic!("{error}"))
    }

    #[tokio::test(start_paused = true)]
    async fn only_returned_live_connections_are_reused() {
        let pool = Pool::new(FakeConnector::default());
        pooled(&pool).await.release();
        {
            let (zero, one) = (pooled(&pool).await, pooled(&pool).await);
            assert_eq!((*zero, *one), (0, 1));
            one.release();
        }
        assert_eq!(*pooled(&pool).await, 1, "connection 1 was returned, and connection 0 was dropped");
        pooled(&pool).await.release();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(*pooled(&pool).await, 2, "connection 2 passes the liveness check");
        pooled(&pool).await.release();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(*pooled(&pool).await, 4, "connection 3 fails the liveness check");
    }

    #[tokio::test(start_paused = true)]
    async fn a_sink_failure_closes_all_idle_connections() {
        let pool = Pool::new(FakeConnector::default());
        let reports = |result| [Report::new(result, Instant::now())];
        let (refused, ended) =
            (|kind| reports(SendResult::refused(kind, "READONLY")), reports(SendResult::Unsent));
        pooled(&pool).await.end(&refused(ErrorKind::Place), true);
        let (zero, one) = (pooled(&pool).await, pooled(&pool).await);
        assert_eq!((*zero, *one), (0, 1));
        zero.end(&ended, true);
        one.end(&refused(ErrorKind::Sink), true);
        let two = pooled(&pool).await;
        assert_eq!(*two, 2, "both the failed and the idle connection are closed");
        two.end(&ended, false);
        assert_eq!(*pooled(&pool).await, 3, "a connection with pending responses is closed");
    }

    #[tokio::test(start_paused = true)]
    async fn reconnecting_waits_for_the_backoff() {
        let pool = Pool::new(FakeConnector { refusals: 1, ..FakeConnector::default() });
        let error = pool.get(soon()).await.err().unwrap();
        assert_eq!((error.kind, &*error), (ErrorKind::Authentication, "h:1: refused"));
        let began = Instant::now();
        let error = pool.get(began + Duration::from_millis(10)).await.err().unwrap();
        assert!(error.contains("before the deadline; last error: refused"), "{error}");
        assert_eq!(error.kind, ErrorKind::Authentication, "the backoff must not hide the kind");
        assert_eq!(pool.connector.attempts.load(Ordering::Relaxed), 1);
        assert!(pool.get(soon()).await.is_ok());
        assert!(began.elapsed() >= Duration::from_millis(50));
    }

    #[tokio::test(start_paused = true)]
    async fn an_extra_connection_is_not_awaited_during_backoff() {
        let pool = Pool::new(FakeConnector { refusals: 1, ..FakeConnector::default() });
        let began = Instant::now();
        assert!(pool.get_extra(soon()).await.is_none(), "the first attempt fails");
        assert!(pool.get_extra(soon()).await.is_none(), "the backoff has not expired");
        assert_eq!((pool.connector.attempts.load(Ordering::Relaxed), began.elapsed()), (1, Duration::ZERO));
        pooled(&pool).await.release();
        assert_eq!(pool.get_extra(soon()).await.as_deref(), Some(&1), "an idle connection is reused");
    }
}
