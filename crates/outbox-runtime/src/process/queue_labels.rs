//! Limits the values of the `queue` label. Applications can write any queue name, so the names in the database
//! are not bounded by the configuration.

use std::collections::BTreeSet;

use outbox_store::QueueStats;

/// The maximum number of unconfigured queues that are exported by name at the same time.
const MAX_CURRENT_NAMES: usize = 100;

/// The maximum number of unconfigured queues that a process ever exports by name. The recorder keeps a series
/// in memory even after it is no longer exported.
const MAX_TOTAL_NAMES: usize = 1000;

/// The label for the sum of the remaining queues.
pub(super) const OTHER: &str = "(other)";

/// The last value of a gauge whose queue no longer exists.
///
/// The `metrics` crate cannot remove a series. Negative zero is zero to an application's own recorder, and lets
/// [`without_removed_series`] recognise the series.
pub const REMOVED: f64 = -0.0;

/// Drops the series of queues that no longer exist from text in the Prometheus exposition format.
#[must_use]
pub fn without_removed_series(exposition: &str) -> String {
    let is_removed =
        |line: &str| line.starts_with("outbox_") && (line.ends_with("} -0\n") || line.ends_with("} NaN\n"));
    exposition.split_inclusive('\n').filter(|line| !is_removed(line)).collect()
}

/// Chooses the unconfigured queues that are exported by name.
#[derive(Default)]
pub(super) struct QueueLabels {
    current: BTreeSet<String>,
    ever: BTreeSet<String>,
}

impl QueueLabels {
    /// Returns the statistics to export. A queue keeps its label for as long as it exists.
    pub(super) fn limit(
        &mut self,
        stats: &[QueueStats],
        is_configured: impl Fn(&str) -> bool,
    ) -> Vec<QueueStats> {
        let unconfigured: BTreeSet<&str> =
            stats.iter().map(|stats| stats.queue.as_str()).filter(|queue| !is_configured(queue)).collect();
        self.current.retain(|queue| unconfigured.contains(queue.as_str()));
        let (mut exported, mut other) = (Vec::new(), None);
        for stats in stats {
            if is_configured(&stats.queue) || self.admit(&stats.queue) {
                exported.push(stats.clone());
                continue;
            }
            let sum =
                other.get_or_insert_with(|| QueueStats { queue: OTHER.to_owned(), ..QueueStats::default() });
            sum.pending += stats.pending;
            sum.processing += stats.processing;
            sum.failed += stats.failed;
            sum.blocked_keys += stats.blocked_keys;
            sum.oldest_pending_age = sum.oldest_pending_age.max(stats.oldest_pending_age);
        }
        exported.extend(other);
        exported
    }

    /// Returns whether the queue has its own label, and assigns one if the limits allow it.
    fn admit(&mut self, queue: &str) -> bool {
        if self.current.contains(queue) {
            return true;
        }
        let has_room = self.current.len() < MAX_CURRENT_NAMES
            && (self.ever.len() < MAX_TOTAL_NAMES || self.ever.contains(queue));
        if has_room {
            self.current.insert(queue.to_owned());
            self.ever.insert(queue.to_owned());
        }
        has_room
    }
}
