//! Updates the gauges and the readiness status by polling queue statistics and running sink health checks.
//! Also warns about events in queues that this relay does not serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::QueueStats;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::health::ComponentHealth;
use crate::metrics;
use crate::pipeline::availability::bound_sink::BoundSink;
use crate::pipeline::state::Shared;
use crate::pipeline::store_backoff::StoreBackoff;

/// The time between polls. A metrics scrape returns the results of the last poll.
const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// The timeout for one sink's health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to repeat the warning that events are waiting in a queue that this relay does not serve.
const UNSERVED_WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

pub(super) const NAME: &str = "monitor";

/// Polls the store and the sinks until the relay stops.
pub(super) async fn run(shared: Arc<Shared>, served: BTreeSet<String>) {
    let mut backoff = StoreBackoff::default();
    let mut queues =
        QueueGauges { served, seen: BTreeSet::new(), warned_at: BTreeMap::new(), oldest: BTreeMap::new() };
    let allowance = POLL_INTERVAL * 2 + shared.store.longest_call() * 2 + CHECK_TIMEOUT * 2;
    while !shared.stop.is_cancelled() {
        shared.health.record_progress(NAME, allowance);
        let pause = match shared.store.stats().await {
            Ok(stats) => {
                backoff.succeeded(&shared.health);
                queues.record(&stats);
                *shared.stats.lock() = stats;
                POLL_INTERVAL
            }
            Err(error) => {
                queues.advance_ages();
                backoff.failed(&shared.health, "", "counting rows", &error)
            }
        };
        metrics::store_up(shared.health.snapshot().store.up);
        if let Some(admin) = shared.store.operate()
            && let Ok(relays) = admin.relays().await
        {
            metrics::relays(relays.iter().filter(|relay| relay.is_alive()).count());
        }
        futures_util::future::join_all(shared.sinks.values().map(|sink| check(&shared, sink))).await;
        tokio::select! {
            () = shared.stop.cancelled() => {}
            () = tokio::time::sleep(pause.max(Duration::from_secs(1))) => {}
        }
    }
}

async fn check(shared: &Shared, sink: &BoundSink) {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    let checked = timeout_at(deadline + CHECK_TIMEOUT / 10, sink.sink.check(deadline)).await;
    let checked =
        checked.unwrap_or_else(|_| Err(format!("no response within {} s", CHECK_TIMEOUT.as_secs())));
    let found = checked.map_or_else(ComponentHealth::down, ComponentHealth::up);
    shared.health.sink_checked(&sink.name, found);
}

/// Updates the per-queue gauges, and keeps the state needed between polls.
struct QueueGauges {
    /// The queues that this relay is configured to serve.
    served: BTreeSet<String>,
    /// The queues returned by the last poll.
    seen: BTreeSet<String>,
    /// The time of the last warning for each queue that this relay does not serve.
    warned_at: BTreeMap<String, Instant>,
    /// When each queue's oldest event started waiting, as of the last poll.
    oldest: BTreeMap<String, Instant>,
}

impl QueueGauges {
    fn record(&mut self, stats: &[QueueStats]) {
        let seen: BTreeSet<String> = stats.iter().map(|queue| queue.queue.clone()).collect();
        // A queue without rows can disappear from the statistics. Reset its gauges so that they do not go
        // stale.
        let gone: Vec<String> = self.seen.difference(&seen).cloned().collect();
        for queue in gone {
            self.record_queue(&QueueStats { queue, ..QueueStats::default() });
        }
        for queue in stats {
            self.record_queue(queue);
        }
        self.seen = seen;
        let last_seq = stats.iter().map(|queue| queue.last_seq).max().unwrap_or_default();
        metrics::enqueued(u64::try_from(last_seq).unwrap_or_default());
    }

    /// Updates each queue's oldest-event age gauge from the local clock. This is used during a database
    /// outage, when events keep getting older but cannot be queried.
    fn advance_ages(&self) {
        for (queue, since) in &self.oldest {
            metrics::oldest_age(queue, since.elapsed());
        }
    }

    fn record_queue(&mut self, stats: &QueueStats) {
        metrics::queue_gauges(stats);
        match stats.oldest_pending_age.and_then(|age| Instant::now().checked_sub(age)) {
            Some(since) => self.oldest.insert(stats.queue.clone(), since),
            None => self.oldest.remove(&stats.queue),
        };
        if self.served.contains(&stats.queue) {
            return;
        }
        metrics::unserved(&stats.queue, stats.pending);
        if stats.pending == 0 {
            self.warned_at.remove(&stats.queue);
            return;
        }
        let now = Instant::now();
        if self
            .warned_at
            .get(&stats.queue)
            .is_none_or(|at| now.duration_since(*at) >= UNSERVED_WARNING_INTERVAL)
        {
            warn!(
                queue = stats.queue,
                rows = stats.pending,
                "events are waiting in a queue that this relay does not serve; add it under [queues] on this or another relay"
            );
            self.warned_at.insert(stats.queue.clone(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn gauges_are_reset_when_a_queue_disappears() {
        let stats = |queue: &str| QueueStats {
            queue: queue.to_owned(),
            pending: 3,
            processing: 3,
            failed: 3,
            blocked_keys: 3,
            oldest_pending_age: Some(Duration::from_secs(3)),
            last_seq: 3,
            paused: false,
        };
        let mut queues = QueueGauges {
            served: BTreeSet::new(),
            seen: BTreeSet::new(),
            warned_at: BTreeMap::new(),
            oldest: BTreeMap::new(),
        };
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, || {
            queues.record(&[stats("gone"), stats("left")]);
            queues.record(&[stats("left")]);
        });
        let rendered = recorder.handle().render();
        for (queue, value) in [("gone", "0"), ("left", "3")] {
            let of_queue = format!("{{queue=\"{queue}\"}} ");
            let counts = rendered.lines().filter(|line| !line.starts_with("outbox_queue_paused"));
            let gauges: Vec<&str> = counts.filter_map(|line| line.split(&of_queue).nth(1)).collect();
            assert_eq!(gauges, [value; 6], "{queue} in {rendered}");
        }
    }
}
