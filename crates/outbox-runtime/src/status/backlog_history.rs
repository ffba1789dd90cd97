//! The size of each queue's backlog in each minute of the last hour.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The number of minutes of history in a report.
pub const MINUTES: usize = 60;

/// The backlogs that one process has seen. Minutes are counted from the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct BacklogHistory {
    /// The minutes in which the process has surveyed the queues.
    minutes: BTreeSet<i64>,
    /// The sizes by queue and minute. A size that is unknown is `None`, and a size of zero has no entry.
    sizes: BTreeMap<String, BTreeMap<i64, Option<u64>>>,
}

impl BacklogHistory {
    /// Records the sizes of all queues that have a backlog, and drops what is more than an hour older.
    pub(crate) fn record(&mut self, minute: i64, sizes: impl Iterator<Item = (String, Option<u64>)>) {
        self.minutes.insert(minute);
        for (queue, size) in sizes {
            let largest = self.sizes.entry(queue).or_default().entry(minute).or_default();
            *largest = size.max(*largest);
        }
        let is_recent = |at: &i64| minute.abs_diff(*at) < MINUTES as u64;
        self.minutes.retain(is_recent);
        self.sizes.values_mut().for_each(|sizes| sizes.retain(|at, _| is_recent(at)));
        self.sizes.retain(|_, sizes| !sizes.is_empty());
    }

    /// Returns the largest size that the process saw in a minute, or `None` if it has none.
    pub fn size(&self, queue: &str, minute: i64) -> Option<u64> {
        let recorded = self.sizes.get(queue).and_then(|sizes| sizes.get(&minute));
        recorded.copied().unwrap_or_else(|| self.minutes.contains(&minute).then_some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_without_a_survey_or_a_count_are_gaps() {
        let mut history = BacklogHistory::default();
        for (minute, size) in [(100, Some(9)), (100, None), (100, Some(4)), (102, None)] {
            history.record(minute, [("mail".to_owned(), size)].into_iter());
        }
        history.record(103, std::iter::empty());
        let mut history: BacklogHistory =
            serde_json::from_str(&serde_json::json!(history).to_string()).unwrap();
        assert_eq!(
            [100, 101, 102, 103].map(|minute| history.size("mail", minute)),
            [Some(9), None, None, Some(0)]
        );
        assert_eq!([100, 101].map(|minute| history.size("other", minute)), [Some(0), None]);

        history.record(162, std::iter::empty());
        assert_eq!((history.minutes, history.sizes.len()), (BTreeSet::from([103, 162]), 0));
    }
}
