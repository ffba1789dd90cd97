//! Runs a relay with a custom sink until it receives SIGTERM or you press Ctrl-C.

// docs: begin
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use outbox_relay::Relay;
use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_relay::sink::{CheckSummary, CustomSink, ErrorKind, Message, SendError, into_sink};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{QueuePolicy, Store};
use tokio::signal::ctrl_c;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

struct Printer;

impl CustomSink for Printer {
    async fn send(&self, message: &Message<'_>) -> Result<Option<String>, SendError> {
        let body = String::from_utf8_lossy(message.body.as_deref().unwrap_or_default());
        // Replace this write with a call to your own system.
        writeln!(io::stdout(), "{}: {body}", message.event.aggregate_id)
            .map_err(|error| SendError::new(ErrorKind::Sink, error.to_string()))?;
        Ok(None)
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        Ok(CheckSummary::new("prints to standard output"))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = SqliteOptions { create: true, ..SqliteOptions::new("app.db", "relay-1") };
    let store = Arc::new(SqliteStore::open(options).await?);
    store.migrate().await?;

    let relay = Relay::builder("relay-1", store)
        .sink("printer", into_sink("printer", Printer)?, Envelope::Raw)
        .queue(QueueSettings {
            policy: Arc::new(QueuePolicy::named("default")),
            sink: "printer".to_owned(),
            destination: None,
            // Keep this well below the policy's lease, which is 60 seconds by default.
            publish_timeout: Duration::from_secs(20),
            retry: Backoff::default(),
        })
        .build()?;

    let shutdown = CancellationToken::new();
    let trigger = shutdown.clone();
    let mut sigterm = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        tokio::select! { _ = sigterm.recv() => {}, _ = ctrl_c() => {} }
        trigger.cancel();
    });
    Ok(relay.run(shutdown).await?)
}
// docs: end
