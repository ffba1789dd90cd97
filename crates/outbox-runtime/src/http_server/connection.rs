//! Serves one connection, and closes it if its client takes too long.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{ConnectInfo, Request};
use futures_util::{StreamExt, stream};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::limits::Limits;

/// TCP keepalive detects a client whose machine has disappeared, and keeps firewalls from dropping a long poll.
const KEEPALIVE_DELAY: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Tracks whether a connection is waiting for its client, or for the server's handler.
pub(super) struct IdleTimer(watch::Sender<Option<Idle>>);

#[derive(Clone, Copy)]
struct Idle {
    since: Instant,
    timeout: Duration,
}

impl IdleTimer {
    pub(super) fn started(timeout: Duration) -> Self {
        Self(watch::Sender::new(Some(Idle { since: Instant::now(), timeout })))
    }

    /// Returns when the connection began to wait for its client, or `None` while a request is being handled.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        self.0.borrow().map(|idle| idle.since)
    }

    fn start(&self, timeout: Duration) {
        self.0.send_replace(Some(Idle { since: Instant::now(), timeout }));
    }

    fn stop(&self) {
        self.0.send_replace(None);
    }

    async fn expired(&self) {
        let mut state = self.0.subscribe();
        loop {
            let deadline = state.borrow_and_update().map(|idle| idle.since + idle.timeout);
            match deadline {
                Some(deadline) if timeout_at(deadline, state.changed()).await.is_err() => return,
                Some(_) => {}
                None => drop(state.changed().await),
            }
        }
    }
}

/// Serves requests until either side closes the connection. After `shutdown`, only the current request is finished.
pub(super) async fn serve(
    (socket, peer): (TcpStream, SocketAddr),
    router: Router,
    limits: Limits,
    timer: Arc<IdleTimer>,
    shutdown: CancellationToken,
) {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_DELAY).with_interval(KEEPALIVE_INTERVAL);
    if let Err(error) =
        socket.set_nodelay(true).and_then(|()| SockRef::from(&socket).set_tcp_keepalive(&keepalive))
    {
        debug!(%error, "cannot set the options of a TCP connection");
    }
    let (router, request_timer) = (TowerToHyperService::new(router), Arc::clone(&timer));
    let service = service_fn(move |request: Request<Incoming>| {
        let timer = Arc::clone(&request_timer);
        let mut request = request.map(|body| timed(Body::new(body), &timer, limits.body_timeout));
        request.extensions_mut().insert(ConnectInfo(peer));
        let response = router.call(request);
        async move { response.await.inspect(|_| timer.start(limits.idle_timeout)) }
    });
    // hyper's own timeout cannot tell a new connection from one that is kept alive.
    let connection =
        http1::Builder::new().header_read_timeout(None).serve_connection(TokioIo::new(socket), service);
    let requests = async {
        tokio::pin!(connection);
        if shutdown.run_until_cancelled(connection.as_mut()).await.is_none() {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    };
    tokio::select! {
        biased;
        () = requests => {}
        () = timer.expired() => debug!(listener = limits.name, %peer, "closed a connection that timed out"),
    }
}

/// Keeps the timer running until the handler has read the whole body.
fn timed(body: Body, timer: &Arc<IdleTimer>, timeout: Duration) -> Body {
    if body.is_end_stream() {
        timer.stop();
        return body;
    }
    timer.start(timeout);
    let timer = Arc::clone(timer);
    let end = stream::poll_fn(move |_| {
        timer.stop();
        std::task::Poll::Ready(None)
    });
    Body::from_stream(body.into_data_stream().chain(end))
}
