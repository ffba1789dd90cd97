//! Runs a relay with a custom sink until you press Ctrl-C.

// docs: begin
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_relay::Relay;
use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_sinks::{Answer, Cause, Message, Refusal, Sink};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{QueuePolicy, Store};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

struct Printer;

#[async_trait]
impl Sink for Printer {
    fn kind(&self) -> &'static str {
        "printer"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer> {
        let mut answers = Vec::new();
        for message in batch.iter().take_while(|_| Instant::now() < deadline) {
            let body = String::from_utf8_lossy(message.body.as_deref().unwrap_or_default());
            // Replace this write with a call to your own system.
            if let Err(error) = writeln!(io::stdout(), "{}: {body}", message.event.aggregate_id) {
                let (cause, error) = (Cause::Sink, error.to_string());
                answers.push(Answer::Refused(Refusal { cause, error, retry_after: None, silent: false }));
                // Stop here, so that no later event overtakes the failed one.
                break;
            }
            answers.push(Answer::Acked { receipt: None });
        }
        answers.resize(batch.len(), Answer::Unsent);
        answers
    }

    async fn check(&self, _deadline: Instant) -> Result<String, String> {
        Ok("prints to standard output".to_owned())
    }

    async fn close(&self) {}
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = SqliteOptions { create: true, ..SqliteOptions::new("app.db", "relay-1") };
    let store = Arc::new(SqliteStore::open(options).await?);
    store.migrate().await?;

    let relay = Relay::builder("relay-1", store)
        .sink("printer", Arc::new(Printer), Envelope::Raw)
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
    tokio::spawn(async move {
        let _ = tokio::signal::ctrl_c().await;
        trigger.cancel();
    });
    Ok(relay.run(shutdown).await?)
}
// docs: end
