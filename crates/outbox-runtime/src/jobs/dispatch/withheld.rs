//! Records the outcomes of claimed jobs that no worker gets. Until then, such a job occupies its key.

use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use tokio::sync::oneshot;

use super::reporter::{Reporter, Statuses};
use super::state::DispatchError;

pub(super) struct WithheldJobs {
    reporter: Reporter,
    writes: Vec<((JobToken, JobReport), oneshot::Receiver<Statuses>)>,
    /// The outcomes whose write has failed, or has found the job locked.
    unrecorded: Vec<(JobToken, JobReport)>,
}

impl WithheldJobs {
    pub(super) fn new(reporter: Reporter) -> Self {
        Self { reporter, writes: Vec::new(), unrecorded: Vec::new() }
    }

    /// Starts to write an outcome.
    pub(super) fn record(&mut self, token: JobToken, report: JobReport) {
        self.writes.push(((token, report.clone()), self.reporter.submit(vec![(token, report)])));
    }

    /// Waits for the writes in progress, and returns the error of any that failed.
    pub(super) async fn flush(&mut self) -> Result<(), DispatchError> {
        let mut result = Ok(());
        for (outcome, statuses) in std::mem::take(&mut self.writes) {
            match statuses.await.unwrap_or(Err(DispatchError::Stopped)) {
                Ok(statuses) if statuses != [JobStatus::Busy] => continue,
                Ok(_) => {}
                Err(error) => result = Err(error),
            }
            self.unrecorded.push(outcome);
        }
        result
    }

    /// Writes the unrecorded outcomes again. Returns whether there were any.
    pub(super) async fn retry(&mut self) -> Result<bool, DispatchError> {
        let unrecorded = std::mem::take(&mut self.unrecorded);
        let has_any = !unrecorded.is_empty();
        for (token, report) in unrecorded {
            self.record(token, report);
        }
        self.flush().await.map(|()| has_any)
    }
}
