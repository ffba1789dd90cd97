//! Tracks a batch while it is being sent.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use crate::interface::{Message, Report};

/// The deadline of a batch and the messages accepted so far, shared between the relay and the sink.
///
/// No new send may start after the deadline or after [`Progress::stop`]. Sends that are already in flight are
/// awaited until the deadline.
#[derive(Clone, Debug)]
pub struct Progress {
    deadline: Instant,
    is_ordered: bool,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    stopped: AtomicBool,
    on_stop: Notify,
    accepted: Mutex<Vec<Accepted>>,
    /// The event id, report and end of each message that has ended without being accepted.
    failures: Mutex<Vec<(Uuid, Report, Instant)>>,
    on_result: Notify,
}

#[derive(Debug)]
struct Accepted {
    index: usize,
    report: Report,
    latency: Duration,
}

impl Progress {
    /// Creates the tracker for a batch with the given deadline.
    #[must_use]
    pub fn new(deadline: Instant) -> Self {
        Self { deadline, is_ordered: true, shared: Arc::default() }
    }

    /// Sets whether messages with the same key must be sent in order, which is the default.
    #[doc(hidden)]
    #[must_use]
    pub fn ordered(self, is_ordered: bool) -> Self {
        Self { is_ordered, ..self }
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.is_ordered
    }

    /// Returns the time at which the sink must stop waiting for responses.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Signals the sink to start no more sends.
    pub fn stop(&self) {
        self.shared.stopped.store(true, Ordering::Release);
        self.shared.on_stop.notify_waiters();
    }

    /// Waits until [`Progress::stop`] has been called.
    pub(crate) async fn stopped(&self) {
        let on_stop = self.shared.on_stop.notified();
        if !self.shared.stopped.load(Ordering::Acquire) {
            on_stop.await;
        }
    }

    /// Returns whether the batch was stopped or its deadline has passed.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.shared.stopped.load(Ordering::Acquire) || Instant::now() >= self.deadline
    }

    /// Records that the message at `index` was accepted. This cannot be undone.
    ///
    /// The relay can then mark the event as delivered without waiting for slower messages in the same batch.
    pub fn accepted(&self, index: usize, report: Report) {
        let latency = report.sent.elapsed();
        self.reports().push(Accepted { index, report, latency });
        self.shared.on_result.notify_one();
    }

    /// Records the final report of a message that was not accepted. Later messages with its key stay unsent.
    pub(crate) fn failed(&self, message: &Message<'_>, report: &Report) {
        self.shared.failures.lock().push((message.event.id, report.clone(), Instant::now()));
        self.shared.on_result.notify_one();
    }

    /// Returns the event id and report of each message that has failed so far, except for the first `skip`.
    #[doc(hidden)]
    #[must_use]
    pub fn failures(&self, skip: usize) -> Vec<(Uuid, Report)> {
        self.shared.failures.lock().iter().skip(skip).map(|(id, report, _)| (*id, report.clone())).collect()
    }

    /// Returns when each message of `batch` got its result, if the sink reported that before the batch ended.
    #[doc(hidden)]
    #[must_use]
    pub fn end_times(&self, batch: &[Message<'_>]) -> Vec<Option<Instant>> {
        let failed: HashMap<_, _> =
            self.shared.failures.lock().iter().map(|(id, _, at)| (*id, *at)).collect();
        let mut times: Vec<_> = batch.iter().map(|message| failed.get(&message.event.id).copied()).collect();
        for Accepted { index, report, latency } in self.reports().iter() {
            times[*index] = Some(report.sent + *latency);
        }
        times
    }

    /// Returns the number of messages that were accepted or have failed so far.
    #[doc(hidden)]
    #[must_use]
    pub fn results(&self) -> usize {
        self.count() + self.shared.failures.lock().len()
    }

    /// Waits until there are more than `count` results. Only one task may wait at a time.
    #[doc(hidden)]
    pub async fn more_results_than(&self, count: usize) {
        while self.results() <= count {
            self.shared.on_result.notified().await;
        }
    }

    /// Returns the index and response time of each accepted message, except for the first `skip` of them.
    #[doc(hidden)]
    #[must_use]
    pub fn latencies(&self, skip: usize) -> Vec<(usize, Duration)> {
        self.reports().iter().skip(skip).map(|accepted| (accepted.index, accepted.latency)).collect()
    }

    /// Returns the accepted messages that are safe to mark as delivered, with their indices in `batch`.
    ///
    /// A message is included only if all earlier messages with its key were accepted too. Otherwise it may
    /// have to be sent again.
    #[must_use]
    pub fn so_far(&self, batch: &[Message<'_>]) -> Vec<(usize, Report)> {
        let mut reports: Vec<Option<Report>> = vec![None; batch.len()];
        for Accepted { index, report, .. } in self.reports().iter() {
            reports[*index] = Some(report.clone());
        }
        let mut stopped = HashSet::new();
        let all_before = |(index, report): (usize, Option<Report>)| {
            let event = batch[index].event;
            let key = event.key();
            if report.is_none() && self.is_ordered {
                stopped.insert(key);
            }
            report.filter(|_| !stopped.contains(&key)).map(|report| (index, report))
        };
        reports.into_iter().enumerate().filter_map(all_before).collect()
    }

    /// Returns the number of messages accepted so far.
    #[must_use]
    pub fn count(&self) -> usize {
        self.reports().len()
    }

    fn reports(&self) -> MutexGuard<'_, Vec<Accepted>> {
        self.shared.accepted.lock()
    }
}
