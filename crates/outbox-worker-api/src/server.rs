//! Starts and stops the worker API's HTTP server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use outbox_runtime::http_server::{self, ClaimSlots, Limits};
use outbox_runtime::status::rejected_tokens::RejectedTokens;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use crate::auth::BearerTokens;
use crate::routes::{self, Api, ApiState};

/// How long clients have to read their last responses after the relay has stopped.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the token file is read for `/readyz`, which must not depend on requests from workers.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A running server.
pub struct WorkerApi {
    /// The address at which the server listens.
    pub address: SocketAddr,
    task: AbortOnDropHandle<()>,
    stop: CancellationToken,
}

impl WorkerApi {
    /// Accepts requests for `queues` until [`Self::finish`]. If the server fails, it cancels `shutdown`.
    /// `on_token_check` regularly receives the token file's error, if it has one.
    ///
    /// # Errors
    /// Fails if the listener has no address.
    pub fn start<'a>(
        (listener, tokens): (TcpListener, BearerTokens),
        relay: ApiState,
        queues: impl ExactSizeIterator<Item = &'a String>,
        on_token_check: impl Fn(Option<String>) + Send + 'static,
        shutdown: CancellationToken,
    ) -> anyhow::Result<Self> {
        let (address, limits) = (listener.local_addr()?, Limits::worker_api());
        info!(%address, "serving the worker API");
        RejectedTokens::register_metric();
        let api = Arc::new(Api::new(tokens, relay, ClaimSlots::new(&limits, queues)));
        let stop = CancellationToken::new();
        let server = http_server::serve(listener, routes::router(Arc::clone(&api)), limits, stop.clone());
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let _shutdown = shutdown.drop_guard_ref();
            tokio::join!(server, shutdown.run_until_cancelled(check_tokens(&api, on_token_check)));
        }));
        Ok(Self { address, task, stop })
    }

    /// Stops the server, and waits briefly for the last responses to be sent. Call this after the relay has stopped.
    ///
    /// # Errors
    /// Fails if the server has panicked.
    pub async fn finish(self) -> anyhow::Result<()> {
        self.stop.cancel();
        timeout(FLUSH_TIMEOUT, self.task).await.unwrap_or(Ok(())).context("the worker API task failed")
    }
}

async fn check_tokens(api: &Api, on_token_check: impl Fn(Option<String>)) {
    loop {
        on_token_check(api.tokens.error());
        sleep(TOKEN_CHECK_INTERVAL).await;
    }
}
