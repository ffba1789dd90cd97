//! Starts and stops the worker API's HTTP server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use axum::serve::ListenerExt;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};

use super::auth::BearerTokens;
use super::routes;
use crate::pipeline::DispatcherHandle;

/// How long clients have to read their last responses after the relay has stopped.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The limit on open files that the server tries to get. Under the common default of 1,024, waiting claims
/// would leave no descriptors for heartbeats or database connections.
const OPEN_FILE_LIMIT: u64 = 10_240;

/// A running server.
pub(crate) struct WorkerApi(AbortOnDropHandle<io::Result<()>>);

impl WorkerApi {
    /// Accepts requests until `shutdown` is cancelled. If the server fails, it cancels `shutdown`.
    pub(crate) fn start(
        listener: TcpListener,
        tokens: Option<BearerTokens>,
        relay: DispatcherHandle,
        shutdown: CancellationToken,
    ) -> anyhow::Result<Self> {
        raise_open_file_limit();
        let address = listener.local_addr()?;
        info!(%address, "serving the worker API");
        let listener = listener.tap_io(|connection| {
            if let Err(error) = connection.set_nodelay(true) {
                debug!(%error, "cannot set TCP_NODELAY");
            }
        });
        let service = routes::router(tokens, relay).into_make_service_with_connect_info::<SocketAddr>();
        Ok(Self(AbortOnDropHandle::new(tokio::spawn(async move {
            let _stop = shutdown.clone().drop_guard();
            axum::serve(listener, service).with_graceful_shutdown(shutdown.cancelled_owned()).await
        }))))
    }

    /// Waits briefly for the last responses to be sent. Call this after the relay has stopped.
    pub(crate) async fn finish(self) -> anyhow::Result<()> {
        let Ok(joined) = timeout(FLUSH_TIMEOUT, self.0).await else { return Ok(()) };
        joined.context("the worker API task failed")?.context("the worker API's listener failed")
    }
}

fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = OPEN_FILE_LIMIT.min(maximum.unwrap_or(u64::MAX));
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        debug!(%error, "cannot raise the limit on open files");
    }
}
