//! What a relay says of its queues and sinks, in the database, for commands and pages anywhere.

use std::collections::BTreeMap;

use outbox_store::QueueStats;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

/// Minutes that are remembered.
pub(crate) const MINUTES: usize = 60;

/// The text of `outbox_relays.report`. What an older or newer relay leaves out or adds does not matter.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct RelayReport {
    pub(crate) queues: BTreeMap<String, QueueReport>,
    pub(crate) sinks: BTreeMap<String, SinkReport>,
    /// Loops without progress.
    pub(crate) stalled: Vec<String>,
}

/// One queue that the relay serves.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct QueueReport {
    pub(crate) sink: String,
    /// Since the relay started.
    pub(crate) delivered: u64,
    /// Each of the last minutes that the relay has seen, the latest last.
    pub(crate) minutes: Vec<Minute>,
    /// The minute that the last one is, counted from 1970.
    pub(crate) until: i64,
}

/// What became of a queue in one minute: delivered, failed, waiting at its end, and the oldest one's age in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Minute(pub(crate) u64, pub(crate) u64, pub(crate) u64, pub(crate) u64);

/// One sink.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct SinkReport {
    /// Its type.
    pub(crate) kind: String,
    /// Why it cannot be used.
    pub(crate) error: Option<String>,
    /// Since when it is as it is.
    #[serde(with = "time::serde::timestamp::option")]
    pub(crate) since: Option<OffsetDateTime>,
    /// From when until when it could not be used the last time.
    pub(crate) last_outage: Option<(i64, i64)>,
    /// In how many seconds half of the last hour's sends were done, and 99 %.
    pub(crate) within: Option<(f64, f64)>,
}

impl QueueReport {
    /// Notes what was delivered and failed since the last time, and how the queue stands.
    pub(crate) fn note(&mut self, minute: i64, delivered: u64, failed: u64, stats: Option<&QueueStats>) {
        self.delivered += delivered;
        let passed = usize::try_from(minute - self.until).unwrap_or(0);
        if self.minutes.is_empty() {
            self.minutes.push(Minute::default());
        } else {
            let level = self.minutes.last().copied().unwrap_or_default();
            // A minute without a note was as the one before, with nothing going out.
            let next = Minute(0, 0, level.2, level.3);
            self.minutes.extend(std::iter::repeat_n(next, passed.min(MINUTES)));
        }
        self.until = self.until.max(minute);
        let beyond = self.minutes.len().saturating_sub(MINUTES);
        self.minutes.drain(..beyond);
        if let Some(Minute(out, given_up, waiting, age)) = self.minutes.last_mut() {
            (*out, *given_up) = (*out + delivered, *given_up + failed);
            if let Some(stats) = stats {
                *waiting = stats.pending + stats.processing;
                *age = stats.oldest_pending_age.map_or(0, |age| age.as_secs());
            }
        }
    }

    /// The minutes up to this one, as many as are remembered; those that nobody has seen are empty.
    pub(crate) fn hour(&self, now: i64) -> [Minute; MINUTES] {
        let mut hour = [Minute::default(); MINUTES];
        for (minute, back) in self.minutes.iter().rev().zip(0..) {
            let place = usize::try_from(now - (self.until - back)).ok();
            if let Some(place) = place.filter(|place| *place < MINUTES) {
                hour[MINUTES - 1 - place] = *minute;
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
    fn minutes_are_added_up_and_move_on() {
        let mut queue = QueueReport::default();
        queue.note(100, 5, 1, Some(&stats(7)));
        queue.note(100, 2, 0, None);
        queue.note(103, 1, 0, Some(&stats(4)));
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
        queue.note(1000, 1, 0, None);
        assert_eq!((queue.minutes.len(), queue.until), (MINUTES, 1000));
    }

    #[test]
    fn a_report_of_another_version_is_read() {
        let text = r#"{"queues": {"a": {"sink": "x", "new": 1}}, "more": []}"#;
        let report: RelayReport = serde_json::from_str(text).unwrap();
        assert_eq!(report.queues["a"].sink, "x");
    }
}
