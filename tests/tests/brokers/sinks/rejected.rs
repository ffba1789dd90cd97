//! Tests that no later event of a key passes one that the broker rejects, with default settings.

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};

use super::Broker;

const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

/// Returns an event of the key under test, with a payload of about this size.
pub(crate) fn event(bytes: usize) -> NewEvent {
    NewEvent::new("Order", "ordered").json_text(format!("\"{}\"", "x".repeat(bytes)))
}

/// Delivers a backlog in which the broker rejects the fourth of seven events of a key. `destination` must exist.
pub(crate) async fn run(broker: &dyn Broker, destination: &str, rejected: NewEvent) -> Result<()> {
    let config = format!(
        "[queues.default]\nsink = \"broker\"\ndestination = \"{destination}\"\n[sinks.broker]\n{}",
        broker.sink()
    );
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    let other = NewEvent::new("Order", "other").json_text("{}");
    let good = || [10; 3].map(event);
    fixture.enqueue(good().into_iter().chain([rejected]).chain(good()).chain([other]).collect()).await?;
    let received = async || -> Result<Vec<String>> {
        let messages = broker.consume(destination).await?.into_iter();
        let of_key = messages.filter(|message| message.headers["outbox-aggregate-id"] == "ordered");
        Ok(of_key.map(|message| message.headers["outbox-seq"].clone()).collect())
    };

    let relay = fixture.relay("relay")?;
    let failed = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED'";
    fixture.until(failed, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.until(PUBLISHED, 4, HANG_TIMEOUT).await?;
    // A later claim has passed the waiting events when this one is delivered.
    fixture.insert("last", 1).await?;
    fixture.until(PUBLISHED, 5, HANG_TIMEOUT).await?;
    let seqs = received().await?;
    ensure!(seqs == ["1", "2", "3"], "the broker has {seqs:?}");

    fixture.outbox(&["failed", "discard", "--all"])?;
    fixture.until(PUBLISHED, 8, HANG_TIMEOUT).await?;
    // Reading removes the messages from some brokers.
    let seqs = received().await?;
    ensure!(seqs.ends_with(&["5", "6", "7"].map(str::to_owned)), "the broker has {seqs:?}");
    Ok(())
}
