//! An application's transaction that cancels and reschedules rows.
//!
//! `Reference::assert_first_of_key` then checks that a row which was brought forward passes no earlier one, and
//! `Leases::claimable` that later jobs pass a postponed one.

use std::time::{Duration, SystemTime};

use outbox_schema::RunAt;
use outbox_tests::contract::Writer;
use rand::RngExt;
use rand::seq::IteratorRandom;

use super::case::{Case, HOUR};
use super::reference::{Entry, State, UNIQUE_PREFIX};
use super::unique::LONG_DELAY;

#[derive(Clone, Copy, Debug)]
enum JobChange {
    Cancel,
    BringForward,
    Postpone,
}

/// An open transaction, and the rows that it has changed.
pub(super) struct JobChanges {
    transaction: Box<dyn Writer>,
    changed: Vec<(i64, JobChange)>,
}

impl Case<'_> {
    /// Sometimes changes random rows, most of which are waiting. Sets `locked_keys` if a claim can run before the transaction ends.
    pub(super) async fn begin_job_changes(&mut self) -> Option<JobChanges> {
        // Few rows hold their key with a retry or a snooze, and not for long.
        let is_in_backoff = |entry: &Entry| entry.state == State::Waiting && !entry.delay_left;
        let has_backoff = self.model.rows.values().any(is_in_backoff);
        if !self.changes_jobs || self.rng.random_bool(if has_backoff { 0.5 } else { 0.8 }) {
            return None;
        }
        let tries_only_backoffs = has_backoff && self.rng.random();
        let is_waiting = |state| matches!(state, State::Pending | State::Waiting);
        let (count, tries_any_row) = (self.rng.random_range(1..5), self.rng.random_bool(0.2));
        let rows = self.h.rows().await.into_iter();
        let rows = rows.filter(|row| tries_any_row || is_waiting(self.model.rows[&row.seq].state));
        let rows = rows.filter(|row| !tries_only_backoffs || is_in_backoff(&self.model.rows[&row.seq]));
        let rows = rows.sample(&mut self.rng, count);
        let (mut transaction, mut changed) = (self.h.begin().await, Vec::new());
        for row in &rows {
            let (id, now, is_time) = (row.id, SystemTime::now(), self.rng.random());
            let run_at = |time, delay| if is_time { RunAt::Time(time) } else { RunAt::Delay(delay) };
            let (change, is_changed) = match self.rng.random_range(0..5) {
                0 => (JobChange::Cancel, transaction.cancel_job(id).await),
                1 | 2 => {
                    let past = run_at(now - HOUR, Duration::ZERO);
                    (JobChange::BringForward, transaction.reschedule_job(id, past).await)
                }
                _ => {
                    let future = run_at(now + LONG_DELAY, LONG_DELAY);
                    (JobChange::Postpone, transaction.reschedule_job(id, future).await)
                }
            };
            self.log_step(format!("the application tries {change:?} on row {}", row.seq));
            assert_eq!(is_changed, is_waiting(self.model.rows[&row.seq].state), "{row:?}");
            changed.extend(is_changed.then_some((row.seq, change)));
        }
        // The model expects a claim to merge unique jobs, which it cannot do while they are locked.
        if self.h.concurrent_writers() && !rows.iter().any(|row| row.key.starts_with(UNIQUE_PREFIX)) {
            self.locked_keys = changed.iter().map(|(seq, _)| self.model.rows[seq].key.clone()).collect();
        }
        Some(JobChanges { transaction, changed })
    }

    pub(super) async fn end_job_changes(&mut self, JobChanges { transaction, changed }: JobChanges) {
        self.locked_keys.clear();
        if self.rng.random_bool(0.2) {
            self.log_step("the application rolls back".to_owned());
            transaction.rollback().await;
        } else {
            self.log_step("the application commits".to_owned());
            transaction.commit().await;
            for (seq, change) in changed {
                let entry = self.model.entry(seq);
                assert!(
                    matches!(entry.state, State::Pending | State::Waiting),
                    "the locked row {seq} was claimed"
                );
                match change {
                    JobChange::Cancel => entry.state = State::Cancelled,
                    JobChange::BringForward => entry.reschedule(false),
                    JobChange::Postpone => entry.reschedule(true),
                }
                entry.out_of_order = true;
                self.requests.reorder([&entry.key].into_iter());
            }
        }
        self.compare().await;
    }
}
