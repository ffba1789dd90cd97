//! Generates events and times their delivery for the `sink` and `http` benchmarks.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::{Answer, Message, Sink, SinkSpec};
use outbox_store::{Event, Payload};
use tokio::task::JoinSet;

use crate::report::Report;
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
        Self { events: Arc::clone(events), size: work.batch as usize, next: Arc::default() }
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

pub(super) async fn time_sink(
    sink: &Arc<dyn Sink>,
    events: &Arc<Vec<Event>>,
    work: &Workload,
    destination: &str,
) -> Result<Duration> {
    let start = Instant::now();
    let batches = Batches::new(events, work);
    let mut tasks = JoinSet::new();
    for _ in 0..BATCHES_IN_FLIGHT {
        let (sink, batches, destination) = (Arc::clone(sink), batches.clone(), destination.to_owned());
        tasks.spawn(async move {
            while let Some(batch) = batches.next() {
                publish(&*sink, batch, &destination).await?;
            }
            anyhow::Ok(())
        });
    }
    for ended in tasks.join_all().await {
        ended?;
    }
    Ok(start.elapsed())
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

/// The throughput of the client library and of the sink, with one value per run.
#[derive(Default)]
pub(super) struct Runs {
    baseline: Vec<f64>,
    sink: Vec<f64>,
}

impl Runs {
    pub(super) fn add(&mut self, work: &Workload, baseline: Duration, sink: Duration) {
        self.baseline.push(f64::from(work.rows) / baseline.as_secs_f64());
        self.sink.push(f64::from(work.rows) / sink.as_secs_f64());
    }

    pub(super) fn report(&self, name: &str, work: &Workload) -> Report {
        let mut report = Report::new(format!(
            "{name}: {} messages of {} B over {} keys, batch {}, {} runs",
            work.rows, work.payload, work.keys, work.batch, work.runs
        ));
        report.line("client library", "messages/s", self.baseline.clone());
        report.line("sink", "messages/s", self.sink.clone());
        report.ratio("sink / client", &self.sink, &self.baseline);
        report
    }
}
