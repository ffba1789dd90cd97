//! Updates the gauges and the readiness status by polling queue statistics and running sink health checks.
//! Also warns about events in queues that this relay does not serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::QueueStats;
use outbox_worker::internal::status::{Gauges, POLL_INTERVAL};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::health::SinkError;
use crate::metrics;
use crate::pipeline::availability::bound_sink::BoundSink;
use crate::pipeline::state::Shared;
use crate::pipeline::store_backoff::StoreBackoff;

/// The timeout for one sink's health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to repeat the warning that events are waiting in a queue that this relay does not serve.
const UNSERVED_WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

pub(super) const NAME: &str = "monitor";

/// Polls the store and the sinks until the relay stops.
pub(super) async fn run(shared: Arc<Shared>, served: BTreeSet<String>) {
    let mut backoff = StoreBackoff::default();
    let mut gauges = Gauges::default();
    let mut unserved = UnservedQueues { served, ..UnservedQueues::default() };
    let allowance = POLL_INTERVAL * 2 + shared.store.longest_call() * 3 + CHECK_TIMEOUT * 2;
    while !shared.stop.is_cancelled() {
        shared.health.record_progress(NAME, allowance);
        let pause = match gauges.poll(shared.store.as_ref()).await {
            Ok(stats) => {
                backoff.succeeded(&shared.health);
                unserved.record(&stats, &gauges);
                *shared.stats.lock() = stats;
                POLL_INTERVAL
            }
            Err(error) => backoff.failed(&shared.health, "", "counting rows", &error),
        };
        metrics::store_up(shared.health.snapshot().store.up);
        futures_util::future::join_all(shared.sinks.values().map(|sink| check(&shared, sink))).await;
        tokio::select! {
            () = shared.stop.cancelled() => {}
            () = tokio::time::sleep(pause.max(Duration::from_secs(1))) => {}
        }
    }
}

async fn check(shared: &Shared, sink: &BoundSink) {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    let checked = timeout_at(deadline + CHECK_TIMEOUT / 10, sink.sink.check_with_kind(deadline)).await;
    let found = match checked {
        Ok(found) => found.map_err(|error| SinkError { message: error.error, kind: Some(error.about) }),
        Err(_) => Err(SinkError {
            message: format!("no response within {} s", CHECK_TIMEOUT.as_secs()),
            kind: None,
        }),
    };
    shared.health.sink_checked(&sink.name, found);
}

/// Reports the queues that this relay does not serve. Job queues are omitted, because they need no relay.
#[derive(Default)]
struct UnservedQueues {
    /// The queues that this relay delivers to a sink.
    served: BTreeSet<String>,
    /// The unserved queues of the last poll.
    seen: BTreeSet<String>,
    /// The time of the last warning for each queue.
    warned_at: BTreeMap<String, Instant>,
}

impl UnservedQueues {
    fn record(&mut self, stats: &[QueueStats], gauges: &Gauges) {
        let mut gone = std::mem::take(&mut self.seen);
        for queue in stats {
            if !self.served.contains(&queue.queue) && !gauges.is_job_queue(&queue.queue) {
                gone.remove(&queue.queue);
                self.seen.insert(queue.queue.clone());
                self.record_queue(queue);
            }
        }
        for queue in gone {
            self.record_queue(&QueueStats { queue, ..QueueStats::default() });
        }
    }

    fn record_queue(&mut self, stats: &QueueStats) {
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
        let (mut gauges, mut unserved) = (Gauges::default(), UnservedQueues::default());
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, || {
            for poll in [vec![stats("gone"), stats("left")], vec![stats("left")]] {
                gauges.record(&poll);
                unserved.record(&poll, &gauges);
            }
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
