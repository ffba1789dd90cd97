//! Starts and stops the worker API's HTTP server.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use outbox_runtime::http_server::{self, ClaimSlots, Limits};
use outbox_runtime::process::rejected_tokens::RejectedTokens;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use super::auth::BearerTokens;
use super::routes::{self, Api};
use crate::pipeline::Relay;

/// How long clients have to read their last responses after the relay has stopped.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the token file is read for `/readyz`, which must not depend on requests from workers.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A running server.
pub(crate) struct WorkerApi(AbortOnDropHandle<()>);

impl WorkerApi {
    /// Accepts requests for `queues` until `shutdown` is cancelled. If the server fails, it cancels `shutdown`.
    pub(crate) fn start<'a>(
        (listener, tokens): (TcpListener, Option<BearerTokens>),
        relay: &Relay,
        queues: impl ExactSizeIterator<Item = &'a String>,
        shutdown: CancellationToken,
    ) -> anyhow::Result<Self> {
        let (address, limits) = (listener.local_addr()?, Limits::worker_api());
        info!(%address, "serving the worker API");
        RejectedTokens::register_metric();
        let api = Arc::new(Api::new(tokens, relay, ClaimSlots::new(&limits, queues)));
        Ok(Self(AbortOnDropHandle::new(tokio::spawn(async move {
            let _stop = shutdown.clone().drop_guard();
            let server =
                http_server::serve(listener, routes::router(Arc::clone(&api)), limits, shutdown.clone());
            tokio::join!(server, shutdown.run_until_cancelled(check_tokens(&api)));
        }))))
    }

    /// Waits briefly for the last responses to be sent. Call this after the relay has stopped.
    pub(crate) async fn finish(self) -> anyhow::Result<()> {
        timeout(FLUSH_TIMEOUT, self.0).await.unwrap_or(Ok(())).context("the worker API task failed")
    }
}

async fn check_tokens(api: &Api) {
    while let Some(tokens) = &api.tokens {
        api.health.set_worker_api(tokens.health());
        sleep(TOKEN_CHECK_INTERVAL).await;
    }
}
