//! Compares the ages of rows that have failed, lost a lease or snoozed with the reference model.
//!
//! The model knows in which operation something happened, and when each operation began and ended. That gives
//! bounds for every age, which hold however slowly the test runs.

use std::time::{Duration, SystemTime};

use outbox_store::OutstandingRow;
use outbox_store::stored_error::SNOOZED;

use super::case::Case;
use super::reference::{Ages, Entry, QUEUES, State};

/// SQLite truncates its times to milliseconds, and the conversion from a Julian day can lose another.
const ROUNDING: Duration = Duration::from_millis(2);

fn is_running(entry: &Entry) -> bool {
    matches!(entry.state, State::InFlight(_))
}

impl Case<'_> {
    /// Ends an operation, and asserts that the store reports the model's oldest ages.
    pub(super) async fn compare_ages(&mut self) {
        self.model.operation_starts.push(SystemTime::now());
        for entry in self.model.rows.values_mut() {
            if entry.state.is_done() || entry.state == State::Failed {
                entry.ages = Ages::default();
            }
        }
        let snoozed = format!(
            "SELECT CAST(seq AS text) FROM outbox_tasks WHERE held_since IS NOT NULL OR last_error = '{SNOOZED}'"
        );
        let snoozed = self.h.texts(&snoozed).await;
        for queue in QUEUES {
            let admin = self.relays[0].store.admin();
            let work = admin.outstanding(queue, &[]).await.expect("outstanding work");
            let (mut failing, mut polling, mut running_polls) = (Vec::new(), Vec::new(), Vec::new());
            for (seq, entry) in self.model.rows.iter().filter(|(_, entry)| entry.queue == queue) {
                let is_snoozed = snoozed.contains(&seq.to_string());
                if !is_snoozed || self.has_jobs && entry.lost_count > 0 {
                    let end = if is_running(entry) { entry.ages.last_claim } else { self.model.operation() };
                    failing.extend(entry.ages.first_failure.map(|first| (first, end)));
                }
                if is_snoozed && self.has_jobs {
                    let polls = if is_running(entry) { &mut running_polls } else { &mut polling };
                    polls.extend(entry.ages.first_and_last_snooze);
                }
            }
            self.assert_oldest("failing", work.retried, &failing, &[]);
            // Whether a running job is still polling depends on how long it has run.
            self.assert_oldest("polling", work.polling, &polling, &running_polls);
        }
        self.model.operation_starts.push(SystemTime::now());
    }

    /// Each pair has the operations in which the age of one row begins and ends.
    fn assert_oldest(
        &self,
        kind: &str,
        found: Option<OutstandingRow>,
        required: &[(usize, usize)],
        optional: &[(usize, usize)],
    ) {
        let start = |index| self.model.operation_starts.get(index).copied().unwrap_or_else(SystemTime::now);
        let between = |from: usize, to: usize| start(to).duration_since(start(from)).unwrap_or_default();
        let min = required.iter().map(|&(from, to)| between(from + 1, to)).max().unwrap_or_default();
        let all = required.iter().chain(optional);
        let max = all.clone().map(|&(from, to)| between(from, to + 1)).max().unwrap_or_default();
        let found = found.unwrap_or_default();
        assert!(
            (required.len() as u64..=all.count() as u64).contains(&found.count)
                && (min.saturating_sub(ROUNDING)..=max + ROUNDING).contains(&found.age),
            "expected {} {kind} rows, the oldest for {min:?} to {max:?}, but found {found:?}",
            required.len()
        );
    }
}
