//! Accepts connections, and keeps their number within the listener's limit.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use outbox_store::LogLimit;
use tokio::net::TcpListener;
use tokio::task::{self, AbortHandle, JoinError, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::connection::{self, IdleTimer};
use super::limits::Limits;

/// A connection is not closed for a newer one until it has been idle this long, so that its request can arrive.
const MIN_IDLE_TIME: Duration = Duration::from_millis(100);

/// How often a full listener looks for an idle connection, and how soon a failed accept is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Serves `router` until `shutdown` is cancelled and the requests in progress have ended. Dropping the future closes all
/// connections. Handlers can extract the client's address as `ConnectInfo<SocketAddr>`.
pub async fn serve(listener: TcpListener, router: Router, limits: Limits, shutdown: CancellationToken) {
    let mut connections = Connections::default();
    let (mut full_log, mut error_log) = (LogLimit::default(), LogLimit::default());
    let accepting = async {
        loop {
            let accepted = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error)
                    if matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset) =>
                {
                    continue;
                }
                // The process has probably run out of file descriptors.
                Err(error) => {
                    if error_log.is_due() {
                        warn!(listener = limits.name, %error, "cannot accept a connection; retrying");
                    }
                    connections.make_room().await;
                    continue;
                }
            };
            while connections.count() >= limits.connections {
                if full_log.is_due() {
                    let (listener, limit) = (limits.name, limits.connections);
                    warn!(listener, limit, "connection limit reached; closing the longest-idle connections");
                }
                connections.make_room().await;
            }
            let timer = Arc::new(IdleTimer::started(limits.header_timeout));
            let task =
                connection::serve(accepted, router.clone(), limits, Arc::clone(&timer), shutdown.clone());
            let task = connections.tasks.spawn(task);
            connections.timers.insert(task.id(), (task, timer));
        }
    };
    shutdown.run_until_cancelled(accepting).await;
    drop(listener);
    while connections.tasks.join_next().await.is_some() {}
}

#[derive(Default)]
struct Connections {
    tasks: JoinSet<()>,
    timers: HashMap<task::Id, (AbortHandle, Arc<IdleTimer>)>,
}

impl Connections {
    fn count(&mut self) -> usize {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.forget(ended);
        }
        self.tasks.len()
    }

    /// Closes the longest-idle connection, if there is one, and waits briefly for any connection to end.
    async fn make_room(&mut self) {
        let idle = self.timers.values().filter_map(|(task, timer)| Some((timer.idle_since()?, task)));
        if let Some((since, task)) = idle.min_by_key(|(since, _)| *since)
            && since.elapsed() >= MIN_IDLE_TIME
        {
            task.abort();
        }
        match timeout(RETRY_INTERVAL, self.tasks.join_next_with_id()).await {
            Ok(Some(ended)) => self.forget(ended),
            Ok(None) => tokio::time::sleep(RETRY_INTERVAL).await,
            Err(_) => {}
        }
    }

    fn forget(&mut self, ended: Result<(task::Id, ()), JoinError>) {
        self.timers.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
    }
}
