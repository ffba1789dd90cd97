//! Tracks the checks that a broker applies to many messages, such as a Kafka topic's record validation or a
//! RabbitMQ exchange's bindings. If no message passes such a check, its configuration is the likely cause.

use std::collections::{HashMap, HashSet};

use tokio::time::Instant;

use super::MAX_TRACKED_TARGETS;
use crate::interface::Report;

/// The checks that at least one message of a batch has passed.
#[derive(Default)]
pub(super) struct PassedInBatch(HashSet<u64>);

impl PassedInBatch {
    pub(super) fn of(reports: &[Report]) -> Self {
        Self(reports.iter().filter_map(|report| check_id(report, true)).collect())
    }

    /// Returns whether the message failed a check that no message of the batch passed.
    pub(super) fn rejects_all(&self, report: &Report) -> bool {
        check_id(report, false).is_some_and(|id| !self.0.contains(&id))
    }
}

/// The send time of the last message that passed each check.
#[derive(Debug, Default)]
pub(super) struct LastPassed(HashMap<u64, Instant>);

impl LastPassed {
    pub(super) fn record<'r>(&mut self, reports: impl Iterator<Item = &'r Report>) {
        if self.0.len() >= MAX_TRACKED_TARGETS {
            self.0.clear();
        }
        for report in reports {
            if let Some(id) = check_id(report, true) {
                let last = self.0.entry(id).or_insert(report.sent);
                *last = report.sent.max(*last);
            }
        }
    }

    /// Returns whether the message failed a check that another message has passed after `time`.
    pub(super) fn passed_since(&self, report: &Report, time: Instant) -> bool {
        check_id(report, false).and_then(|id| self.0.get(&id)).is_some_and(|last| *last > time)
    }
}

fn check_id(report: &Report, passed: bool) -> Option<u64> {
    report.check.filter(|check| check.passed == passed).map(|check| check.id)
}
