//! Knows whether a queue's [suspects](poison) may be waiting only because another suspect was running.

use std::collections::VecDeque;

use outbox_store::jobs::{JobToken, poison};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A worker defers a suspect as soon as it gets it, so the latest ones are enough.
const MAX_REMEMBERED_SUSPECTS: usize = 64;

#[derive(Default)]
pub(super) struct Deferrals {
    /// The latest claimed suspects. A token does not show that its job is one.
    suspects: Mutex<VecDeque<JobToken>>,
    /// The time by which every deferred suspect is due.
    due_at: Mutex<Option<Instant>>,
}

impl Deferrals {
    pub(super) fn record_suspect(&self, token: JobToken) {
        let mut suspects = self.suspects.lock();
        suspects.truncate(MAX_REMEMBERED_SUSPECTS - 1);
        suspects.push_front(token);
    }

    /// Records a snooze that the job has not requested.
    pub(super) fn record_snooze(&self, token: JobToken) {
        if self.suspects.lock().contains(&token) {
            self.record_deferral();
        }
    }

    /// Records that a suspect may just have been deferred.
    pub(super) fn record_deferral(&self) {
        *self.due_at.lock() = Some(Instant::now() + poison::MAX_DEFERRAL);
    }

    /// Returns whether a claim that started at this time can have missed a deferred suspect.
    pub(super) fn were_pending_at(&self, time: Instant) -> bool {
        *self.due_at.lock() > Some(time)
    }
}
