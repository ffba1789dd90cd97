//! Updates the gauges and the readiness status by polling queue statistics and running sink health checks.
//! Also warns about events in queues that this relay does not serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::process::{Gauges, POLL_INTERVAL};
use outbox_runtime::status::{SinkReport, SourceStatus};
use outbox_store::{LogLimit, QueueStats};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::health::SinkError;
use crate::metrics;
use crate::pipeline::availability::bound_sink::BoundSink;
use crate::pipeline::state::Shared;
use crate::pipeline::store_backoff;

/// The timeout for one sink's health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to repeat the warning that events are waiting in a queue that this relay does not serve.
const UNSERVED_WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

pub(super) const NAME: &str = "monitor";
const COUNTING: &str = "counting rows";

/// Polls the store and the sinks until the relay stops.
pub(super) async fn run(shared: Arc<Shared>, served: BTreeSet<String>, source: Option<Arc<SourceStatus>>) {
    let mut gauges = Gauges::new(served.clone(), Some(outbox_admin::adoption::is_broken)).with_source(source);
    let mut unserved = UnservedQueues { served, ..UnservedQueues::default() };
    let allowance = POLL_INTERVAL * 2 + shared.store.longest_call() * 3 + CHECK_TIMEOUT * 2;
    while !shared.stop.is_cancelled() {
        shared.health.record_progress(NAME, allowance);
        let pause = match gauges.poll(shared.store.as_ref()).await {
            Ok(polled) => {
                store_backoff::succeeded(&shared.health, COUNTING, "");
                unserved.record(&gauges);
                *shared.polled.lock() = polled;
                POLL_INTERVAL
            }
            Err(error) => store_backoff::failed(&shared.health, COUNTING, "", &error).pause,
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
    let checked = timeout_at(deadline + CHECK_TIMEOUT / 10, sink.sink.check_health(deadline)).await;
    let found = match checked {
        Ok(found) => found.map_err(|error| SinkError { message: error.error, kind: Some(error.about) }),
        Err(_) => Err(SinkError {
            message: format!("no response within {} s", CHECK_TIMEOUT.as_secs()),
            kind: None,
        }),
    };
    shared.health.sink_checked(&sink.name, found);
    if sink.sink.kind() == SinkReport::ENDPOINTS {
        metrics::sink_up(&sink.name, sink.sink.network_fault().is_none() && sink.breaker.is_closed());
    }
}

/// Reports the queues that this relay does not serve. Job queues are omitted, because they need no relay.
#[derive(Default)]
struct UnservedQueues {
    /// The queues that this relay delivers to a sink.
    served: BTreeSet<String>,
    /// The unserved queues of the last poll.
    seen: BTreeSet<String>,
    logs: BTreeMap<String, LogLimit>,
}

impl UnservedQueues {
    fn record(&mut self, gauges: &Gauges) {
        let mut gone = std::mem::take(&mut self.seen);
        for queue in gauges.exported() {
            if !self.served.contains(&queue.queue) && !gauges.is_job_queue(&queue.queue) {
                gone.remove(&queue.queue);
                self.seen.insert(queue.queue.clone());
                self.record_queue(queue);
            }
        }
        for queue in gone {
            metrics::remove_unserved(&queue);
            self.logs.remove(&queue);
        }
    }

    fn record_queue(&mut self, stats: &QueueStats) {
        metrics::unserved(&stats.queue, stats.pending);
        if stats.pending == 0 {
            self.logs.remove(&stats.queue);
        } else if self.logs.entry(stats.queue.clone()).or_default().is_due_every(UNSERVED_WARNING_INTERVAL) {
            warn!(
                queue = stats.queue,
                rows = stats.pending,
                "events are waiting in a queue that this relay does not serve; add it under [queues] on this or another relay"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;
    use outbox_runtime::process::without_removed_series;

    use super::*;

    /// Records each list of queues as one poll of a relay that serves `served`. Returns the recorder's text.
    fn record(polls: impl IntoIterator<Item = Vec<String>>) -> String {
        let served = BTreeSet::from(["served".to_owned()]);
        let mut gauges = Gauges::new(served.clone(), None);
        let mut unserved = UnservedQueues { served, ..UnservedQueues::default() };
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, || {
            for queues in polls {
                let stats = |queue| QueueStats { queue, pending: 3, ..QueueStats::default() };
                gauges.record(&queues.into_iter().map(stats).collect::<Vec<_>>());
                unserved.record(&gauges);
            }
        });
        recorder.handle().render()
    }

    fn values(text: &str, series: &str) -> Vec<f64> {
        let lines = text.lines().filter(|line| line.contains(series));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
    }

    fn names(range: std::ops::Range<u32>) -> Vec<String> {
        range.map(|number| format!("q{number}")).collect()
    }

    #[test]
    fn the_series_of_a_queue_disappear_and_return_with_it() {
        let recorded = record([names(0..2), names(1..2)]);
        assert_eq!(values(&recorded, "\"q0\""), [0.0; 7], "an application's own recorder sees zeros");
        let exported = without_removed_series(&recorded);
        assert!(!exported.contains("q0"), "{exported}");
        assert_eq!(values(&exported, "\"q1\"").len(), 7);

        let exported = without_removed_series(&record([names(0..2), names(1..2), names(0..2)]));
        assert_eq!(values(&exported, "\"q0\"").len(), 7);
    }

    #[test]
    fn unconfigured_queues_beyond_the_limit_are_added_up() {
        let exported = record([[names(0..300), vec!["served".to_owned()]].concat()]);
        assert_eq!(values(&exported, "outbox_pending{").len(), 102);
        assert_eq!(values(&exported, "outbox_pending{queue=\"served\"}"), [3.0]);
        assert_eq!(values(&exported, "outbox_unserved{queue=\"(other)\"}"), [600.0]);
    }

    #[test]
    fn short_lived_queues_do_not_fill_the_recorder() {
        let recorded = record((0..15).map(|poll| names(poll * 100..(poll + 1) * 100)));
        assert_eq!(values(&recorded, "outbox_pending{").len(), 1001);
        assert_eq!(values(&without_removed_series(&recorded), "outbox_pending{"), [300.0]);
    }
}
