//! The status of a relay's queues and sinks. Each heartbeat stores it as JSON for the CLI and the web
//! console.

use std::collections::BTreeMap;

use outbox_store::QueueStats;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

/// The number of minutes of history in a report.
pub(crate) const MINUTES: usize = 60;

/// The JSON document in `outbox_relays.report`. Missing and unknown fields are tolerated, so that different
/// relay versions can read each other's reports.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct RelayReport {
    pub(crate) queues: BTreeMap<String, QueueReport>,
    pub(crate) sinks: BTreeMap<String, SinkReport>,
    /// The names of the loops that have stopped making progress.
    pub(crate) stalled: Vec<String>,
}

/// The recent activity of one queue that the relay serves.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct QueueReport {
    pub(crate) sink: String,
    /// The number of events delivered since the relay started.
    pub(crate) delivered: u64,
    /// Per-minute statistics, oldest first.
    pub(crate) minutes: Vec<Minute>,
    /// The time of the last entry in `minutes`, in minutes since the Unix epoch.
    pub(crate) until: i64,
}

/// A queue's statistics for one minute. The fields are the delivered count, the failed count, the backlog at
/// the end of the minute, and the age of the oldest event in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Minute(pub(crate) u64, pub(crate) u64, pub(crate) u64, pub(crate) u64);

/// The status of one sink.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct SinkReport {
    /// The sink's `type`, such as `kafka`.
    pub(crate) kind: String,
    /// The latest error, if the sink is unavailable.
    pub(crate) error: Option<String>,
    /// When the sink's availability last changed.
    #[serde(with = "time::serde::timestamp::option")]
    pub(crate) since: Option<OffsetDateTime>,
    /// The start and end of the last outage, as Unix timestamps.
    pub(crate) last_outage: Option<(i64, i64)>,
    /// The p50 and p99 send latency in seconds, over the last 30 to 60 minutes.
    pub(crate) within: Option<(f64, f64)>,
}

impl QueueReport {
    /// Adds the delivered and failed counts to `minute`, and updates its backlog from `stats`.
    pub(crate) fn record(&mut self, minute: i64, delivered: u64, failed: u64, stats: Option<&QueueStats>) {
        self.delivered += delivered;
        let passed = usize::try_from(minute - self.until).unwrap_or(0);
        if self.minutes.is_empty() {
            self.minutes.push(Minute::default());
        } else {
            let last = self.minutes.last().copied().unwrap_or_default();
            // New minutes start with no deliveries and the last known backlog.
            let next = Minute(0, 0, last.2, last.3);
            self.minutes.extend(std::iter::repeat_n(next, passed.min(MINUTES)));
        }
        self.until = self.until.max(minute);
        let excess = self.minutes.len().saturating_sub(MINUTES);
        self.minutes.drain(..excess);
        if let Some(Minute(total_delivered, total_failed, waiting, age)) = self.minutes.last_mut() {
            (*total_delivered, *total_failed) = (*total_delivered + delivered, *total_failed + failed);
            if let Some(stats) = stats {
                *waiting = stats.pending + stats.processing;
                *age = stats.oldest_pending_age.map_or(0, |age| age.as_secs());
            }
        }
    }

    /// Returns the per-minute statistics for the hour that ends at `now`, oldest first. Minutes without data
    /// are all zeros.
    pub(crate) fn hour(&self, now: i64) -> [Minute; MINUTES] {
        let mut hour = [Minute::default(); MINUTES];
        for (minute, back) in self.minutes.iter().rev().zip(0..) {
            let age = usize::try_from(now - (self.until - back)).ok();
            if let Some(age) = age.filter(|age| *age < MINUTES) {
                hour[MINUTES - 1 - age] = *minute;
            }
        }
        hour
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(pending: u64) -> QueueStats {
        QueueStats { pending, ..QueueStats::default() }
    }

    #[test]
    fn counts_are_summed_per_minute_for_the_last_hour() {
        let mut queue = QueueReport::default();
        queue.record(100, 5, 1, Some(&stats(7)));
        queue.record(100, 2, 0, None);
        queue.record(103, 1, 0, Some(&stats(4)));
        assert_eq!(
            queue.minutes,
            [Minute(7, 1, 7, 0), Minute(0, 0, 7, 0), Minute(0, 0, 7, 0), Minute(1, 0, 4, 0)]
        );
        assert_eq!(queue.delivered, 8);
        let hour = queue.hour(104);
        assert_eq!(
            (hour[59], hour[58], hour[55], hour[54]),
            (Minute::default(), Minute(1, 0, 4, 0), Minute(7, 1, 7, 0), Minute::default())
        );
        assert_eq!(queue.hour(102)[59], Minute(0, 0, 7, 0), "an earlier minute");
        queue.record(1000, 1, 0, None);
        assert_eq!((queue.minutes.len(), queue.until), (MINUTES, 1000));
    }

    #[test]
    fn a_report_of_another_version_is_read() {
        let text = r#"{"queues": {"a": {"sink": "x", "new": 1}}, "more": []}"#;
        let report: RelayReport = serde_json::from_str(text).unwrap();
        assert_eq!(report.queues["a"].sink, "x");
    }
}
