//! An in-process relay whose sink records the time of each acknowledgement.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use async_trait::async_trait;
use outbox_sinks::{Answer, Message, Sink};
use outbox_store::Store;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::engine::{Database, Server};
use crate::in_process;

const ACK_TIMEOUT: Duration = Duration::from_secs(30);

struct TimingSink {
    ack_times: mpsc::UnboundedSender<Instant>,
}

#[async_trait]
impl Sink for TimingSink {
    fn kind(&self) -> &'static str {
        "probe"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        batch
            .iter()
            .map(|_| {
                let _ = self.ack_times.send(Instant::now());
                Answer::Acked { receipt: None }
            })
            .collect()
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("ready".to_owned())
    }

    async fn close(&self) {}
}

/// A running relay with its own database, used to measure delivery latency.
pub(crate) struct TimedRelay {
    pub(crate) database: Database,
    store: Arc<dyn Store>,
    acks: mpsc::UnboundedReceiver<Instant>,
    shutdown: CancellationToken,
    relay: JoinHandle<Result<()>>,
}

impl TimedRelay {
    pub(crate) async fn start(server: &Server, batch: u32) -> Result<Self> {
        let database = server.fresh_database().await?;
        let store = in_process::open(server.engine(), &database).await?;
        let (ack_times, acks) = mpsc::unbounded_channel();
        let relay = in_process::relay(&store, batch, ACK_TIMEOUT, Arc::new(TimingSink { ack_times }))?;
        let shutdown = CancellationToken::new();
        let relay = tokio::spawn(relay.run(shutdown.clone()));
        Ok(Self { database, store, acks, shutdown, relay })
    }

    /// Waits for the next acknowledgement and returns how many milliseconds after `committed` it occurred.
    pub(crate) async fn latency_ms(&mut self, committed: Instant) -> Result<f64> {
        let ack = timeout(ACK_TIMEOUT, self.acks.recv()).await?.context("the relay stopped unexpectedly")?;
        Ok(ack.saturating_duration_since(committed).as_secs_f64() * 1000.0)
    }

    pub(crate) async fn stop(self) -> Result<()> {
        self.shutdown.cancel();
        self.relay.await??;
        self.store.close().await;
        Ok(())
    }
}
