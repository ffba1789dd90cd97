//! The relay-wide and per-queue state that the relay's tasks share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use outbox_runtime::jobs::dispatch::Dispatcher;
use outbox_runtime::process::Polled;
use outbox_store::{LogLimit, Store};
use outbox_tracing::Tracer;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

use super::availability::bound_sink::BoundSink;
use crate::health::Health;
use crate::route::DestinationTemplate;
use crate::settings::ResolvedQueue;

/// The state shared by all tasks of a relay.
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) sinks: BTreeMap<String, Arc<BoundSink>>,
    pub(crate) health: Arc<Health>,
    pub(crate) tracer: Option<Tracer>,
    /// The dispatcher, if the relay has job queues. It is set before the relay's tasks start.
    pub(crate) dispatcher: Arc<SetOnce<Arc<Dispatcher>>>,
    /// The results of the monitor's last poll.
    pub(crate) polled: Mutex<Polled>,
    /// Cancelled when shutdown begins. No new claims start after that.
    pub(crate) stop: CancellationToken,
    /// Cancelled near the end of the grace period. Unfinished sends are abandoned to leave time for settling.
    pub(crate) abort: CancellationToken,
}

/// The settings and runtime state of one queue.
pub(crate) struct Queue {
    pub(crate) settings: ResolvedQueue,
    /// The minimum time between two claims that each take all waiting events.
    pub(crate) claim_interval: Duration,
    pub(crate) template: Option<DestinationTemplate>,
    pub(crate) sink: Arc<BoundSink>,
    pub(crate) counts: DeliveryCounts,
    pub(crate) snooze_log: Mutex<SnoozeLog>,
    /// Wakes the claim loop when unsent events have returned their rate-limit tokens.
    pub(crate) tokens_returned: Notify,
}

impl Queue {
    pub(crate) fn new(
        settings: ResolvedQueue,
        sinks: &BTreeMap<String, Arc<BoundSink>>,
    ) -> Result<Arc<Self>, String> {
        let name = &settings.policy.name;
        let sink = sinks.get(&settings.sink).cloned().ok_or_else(|| {
            let known: Vec<_> = sinks.keys().map(String::as_str).collect();
            format!(
                "queues.{name}: sink \"{}\" is not defined; available sinks: {}",
                settings.sink,
                known.join(", ")
            )
        })?;
        let template = settings.template().map_err(|error| format!("queues.{name}.destination: {error}"))?;
        sink.queues.lock().insert(name.clone());
        Ok(Arc::new(Self {
            claim_interval: settings.claim_interval,
            settings,
            template,
            sink,
            counts: DeliveryCounts::default(),
            snooze_log: Mutex::default(),
            tokens_returned: Notify::new(),
        }))
    }

    pub(crate) fn name(&self) -> &str {
        &self.settings.policy.name
    }
}

/// The number of events that a queue has delivered and dead-lettered since the last heartbeat.
#[derive(Debug, Default)]
pub(crate) struct DeliveryCounts {
    delivered: AtomicU64,
    failed: AtomicU64,
}

impl DeliveryCounts {
    pub(crate) fn add(&self, delivered: u64, failed: u64) {
        self.delivered.fetch_add(delivered, Ordering::Relaxed);
        self.failed.fetch_add(failed, Ordering::Relaxed);
    }

    pub(crate) fn take(&self) -> (u64, u64) {
        (self.delivered.swap(0, Ordering::Relaxed), self.failed.swap(0, Ordering::Relaxed))
    }
}

/// Rate-limits the "destination unavailable; events snoozed" warning to once per minute.
#[derive(Debug, Default)]
pub(crate) struct SnoozeLog {
    limit: LogLimit,
    unlogged: usize,
}

impl SnoozeLog {
    /// Adds `events` to the count. If it is time to log again, returns the total since the last warning.
    pub(crate) fn add(&mut self, events: usize) -> Option<usize> {
        self.unlogged += events;
        self.limit.is_due().then(|| std::mem::take(&mut self.unlogged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn snoozed_events_are_logged_once_a_minute() {
        let mut snooze_log = SnoozeLog::default();
        assert_eq!([snooze_log.add(2), snooze_log.add(3), snooze_log.add(4)], [Some(2), None, None]);
        tokio::time::advance(Duration::from_mins(1)).await;
        assert_eq!(snooze_log.add(1), Some(8));
    }
}
