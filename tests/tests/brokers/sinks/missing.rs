//! Tests a queue with one existing and one missing destination.
//!
//! The relay logs a warning about the missing destination and keeps delivering to the existing one. The
//! failures do not count toward `max_retries`. Once the missing destination is created, its events arrive in
//! order.

use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use uuid::Uuid;

use super::{Broker, relay_config};

const EVENTS_PER_DESTINATION: i64 = 40;

/// Runs the scenario with events that alternate between the two destinations.
pub(crate) async fn run(broker: &dyn Broker, engine: Engine) -> Result<()> {
    let suffix = Uuid::now_v7().simple().to_string();
    let good = broker.destination(&format!("good-{suffix}"));
    let bad = broker.destination(&format!("missing-{suffix}"));
    broker.create(&good).await?;
    let retry = "retry = { initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }\nbatch = 20";
    let mut fixture = Fixture::new(engine, relay_config(broker, &good, retry)).await?;
    let events: Vec<NewEvent> = (0..EVENTS_PER_DESTINATION)
        .flat_map(|n| {
            let good = NewEvent::new("Order", format!("good{}", n % 4)).json_text(format!("{{\"n\": {n}}}"));
            let blocked =
                NewEvent::new("Order", format!("bad{}", n % 4)).json_text(format!("{{\"n\": {n}}}"));
            [good, blocked.destination(&bad)]
        })
        .collect();
    fixture.enqueue(events).await?;
    let mut relay = fixture.relay("relay")?;
    let timeout = Duration::from_secs(60);
    fixture
        .until(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'",
            EVENTS_PER_DESTINATION,
            timeout,
        )
        .await?;
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 4, timeout).await?;
    ensure!(
        fixture.count("PUBLISHED").await? == EVENTS_PER_DESTINATION,
        "an event was published to a missing destination"
    );
    ensure!(fixture.count("FAILED").await? == 0, "an event became a dead letter");
    ensure!(
        fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0,
        "an event's retry_count increased"
    );
    let warning = relay.wait_for_log(&bad, timeout).await?;
    ensure!(warning.contains("WARN"), "{warning}");

    broker.create(&bad).await?;
    fixture
        .until(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'",
            2 * EVENTS_PER_DESTINATION,
            timeout,
        )
        .await?;
    for (destination, keys) in [(&good, "good"), (&bad, "bad")] {
        let received = broker.consume(destination).await?;
        ensure!(
            received.len() == EVENTS_PER_DESTINATION as usize,
            "{destination} has {} messages",
            received.len()
        );
        for key in (0..4).map(|n| format!("{keys}{n}")) {
            let of_key =
                received.iter().filter(|message| message.headers.get("outbox-aggregate-id") == Some(&key));
            let seqs = of_key
                .map(|message| Ok(message.headers["outbox-seq"].parse()?))
                .collect::<Result<Vec<i64>>>()?;
            ensure!(seqs.is_sorted() && seqs.len() == EVENTS_PER_DESTINATION as usize / 4, "{key}: {seqs:?}");
        }
    }
    relay.terminate();
    ensure!(relay.wait(Duration::from_secs(20))?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}
