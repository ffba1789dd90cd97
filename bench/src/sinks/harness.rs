//! Generates events, and publishes them without a database.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::{Answer, Message, Sink, SinkSpec};
use outbox_store::{Event, Payload};

use crate::workload::Workload;

/// The number of concurrent batches, matching what the relay uses per queue.
pub(super) const BATCHES_IN_FLIGHT: usize = 2;

/// Generates the events for a run.
pub(super) fn events(work: &Workload) -> Arc<Vec<Event>> {
    Arc::new((0..work.rows).map(|n| event(work, n)).collect())
}

pub(super) fn event(work: &Workload, n: u32) -> Event {
    let pad = "x".repeat(work.pad() as usize);
    Event {
        payload: Payload::Json(format!("{{\"n\":{n},\"pad\":\"{pad}\"}}").into()),
        ..Event::bare(i64::from(n), format!("k{}", n % work.keys))
    }
}

pub(crate) fn sink(options: serde_json::Value) -> Result<Arc<dyn Sink>> {
    let spec: SinkSpec = serde_json::from_value(options)?;
    spec.build("bench").map_err(anyhow::Error::msg)
}

/// Hands out consecutive batches of events to concurrent senders. Clones share one cursor, so each batch is
/// sent only once.
#[derive(Clone)]
pub(super) struct Batches {
    events: Arc<Vec<Event>>,
    size: usize,
    next: Arc<AtomicUsize>,
}

impl Batches {
    pub(super) fn new(events: &Arc<Vec<Event>>, work: &Workload) -> Self {
        Self { events: Arc::clone(events), size: work.baseline_batch() as usize, next: Arc::default() }
    }

    pub(super) fn next(&self) -> Option<&[Event]> {
        let from = self.next.fetch_add(1, Ordering::Relaxed) * self.size;
        let to = (from + self.size).min(self.events.len());
        self.events.get(from..to).filter(|batch| !batch.is_empty())
    }

    /// Runs [`BATCHES_IN_FLIGHT`] copies of `sender` concurrently, and returns the time until all have
    /// finished.
    pub(super) async fn send(self, sender: impl AsyncFn(Self) -> Result<()>) -> Result<Duration> {
        let start = Instant::now();
        try_join_all((0..BATCHES_IN_FLIGHT).map(|_| sender(self.clone()))).await?;
        Ok(start.elapsed())
    }
}

pub(crate) async fn publish(sink: &dyn Sink, batch: &[Event], destination: &str) -> Result<()> {
    let message = |event| Message {
        event,
        queue: "default",
        destination: Some(Cow::Borrowed(destination)),
        headers: Vec::new(),
        body: event.payload.bytes().cloned(),
        claimed_at: event.created_at,
    };
    let messages: Vec<Message<'_>> = batch.iter().map(message).collect();
    let answers = sink.publish(&messages, tokio::time::Instant::now() + Duration::from_secs(60)).await;
    ensure!(answers.iter().all(Answer::is_acked), "the sink did not acknowledge every message");
    Ok(())
}
