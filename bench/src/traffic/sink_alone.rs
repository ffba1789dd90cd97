//! Sends a backlog through a broker's sink without a relay or database.
//!
//! A broker responds more slowly under load than when it is idle. No scheduler can avoid that delay, but the
//! simulation does not include it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_store::Payload;

use super::Ordering;
use super::receiver::Receiver;
use super::workloads::Event;
use crate::sinks::harness::{publish, sink};

const CONSUMER_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends all events as one batch, and returns how long each of them took to reach the consumer.
pub(super) async fn waits(
    events: &[Event],
    ordering: Ordering,
    receiver: &Receiver,
) -> Result<Vec<Duration>> {
    let row = |(number, event): (usize, &Event)| outbox_store::Event {
        payload: Payload::Json(format!(r#"{{"number": {number}}}"#).into()),
        ..outbox_store::Event::bare(
            number as i64,
            if ordering == Ordering::Key { event.key.to_string() } else { number.to_string() },
        )
    };
    let rows: Vec<_> = events.iter().enumerate().map(row).collect();
    let destination = receiver.destination.as_deref().context("the sink has no destination")?;
    let sink = sink(receiver.sink.clone())?;
    // Connect first. The receiver ignores an event without a number.
    publish(&*sink, &[outbox_store::Event::bare(-1, "warm-up")], destination).await?;
    let start = Instant::now();
    publish(&*sink, &rows, destination).await?;
    sink.close().await;
    let deadline = Instant::now() + CONSUMER_TIMEOUT;
    while receiver.arrivals.after(0).len() < rows.len() {
        ensure!(Instant::now() < deadline, "the consumer did not receive every event from the sink alone");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(receiver.arrivals.after(0).into_iter().map(|(_, at)| at - start).collect())
}
