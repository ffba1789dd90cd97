//! Tells a queue's claim loop that runs have ended, and whether that may have made a job claimable.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::Event;
use outbox_store::jobs::JobToken;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The ack of a job that is no longer remembered only costs a claim.
const MAX_REMEMBERED_JOBS: usize = 64;

#[derive(Default)]
pub(super) struct Runs {
    ended: Notify,
    /// The latest jobs without a key. No job waits for these, and a token does not show that.
    keyless_jobs: Mutex<VecDeque<JobToken>>,
    may_have_freed_job: AtomicBool,
}

impl Runs {
    pub(super) fn record_start(&self, token: JobToken, event: &Event) {
        if event.aggregate_type == KEYLESS_JOB_TYPE && !event.is_hold {
            let mut jobs = self.keyless_jobs.lock();
            jobs.truncate(MAX_REMEMBERED_JOBS - 1);
            jobs.push_front(token);
        }
    }

    pub(super) fn record_ack(&self, token: JobToken) {
        if self.keyless_jobs.lock().contains(&token) {
            // A job may have waited for the slot, under `max_in_flight`.
            self.ended.notify_one();
        } else {
            self.record_end();
        }
    }

    /// Records the end of a run that may have requeued its job or unblocked its key.
    pub(super) fn record_end(&self) {
        self.may_have_freed_job.store(true, Ordering::SeqCst);
        self.ended.notify_one();
    }

    /// Records that a claim starts, which sees the runs that have ended so far.
    pub(super) fn start_claim(&self) {
        self.ended.notified().now_or_never();
        self.may_have_freed_job.store(false, Ordering::SeqCst);
    }

    /// Returns whether a run that has ended since [`Self::start_claim`] may have added a claimable job to an empty queue.
    pub(super) fn may_have_freed_job(&self) -> bool {
        self.may_have_freed_job.load(Ordering::SeqCst)
    }

    /// Waits until a run has ended.
    pub(super) async fn ended(&self) {
        self.ended.notified().await;
    }
}
