//! Starts the health and metrics server of `outbox run` and `outbox work`.

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::health::Health;
use crate::{http, metrics};

/// Starts serving health checks and metrics. If the server fails, it cancels `shutdown`.
pub(crate) fn serve(
    listener: TcpListener,
    store_name: Option<&str>,
    health: Arc<Health>,
    shutdown: &CancellationToken,
) -> anyhow::Result<tokio::task::JoinHandle<anyhow::Result<()>>> {
    let recorder = http::install_recorder_for(store_name)?;
    // Export the metrics now, so that they are visible while the relay waits for the database.
    metrics::describe();
    metrics::store_up(false);
    let shutdown = shutdown.clone();
    Ok(tokio::spawn(async move {
        let _stop = shutdown.clone().drop_guard();
        http::serve(listener, health, recorder, shutdown).await
    }))
}
