//! Lets another task request a whole sweep from a running sweeper, so that two sweepers do not compete for the same rows.

use tokio::sync::{mpsc, oneshot};

use crate::report::SweepReport;

pub(crate) type Request = oneshot::Sender<SweepReport>;

/// A handle to a running sweeper.
pub struct SweepRequests(pub(crate) mpsc::UnboundedSender<Request>);

impl SweepRequests {
    /// Works like [`crate::Sweeper::sweep_once`]. The report is empty if the sweeper has stopped.
    pub async fn sweep_once(&self) -> SweepReport {
        let (request, report) = oneshot::channel();
        drop(self.0.send(request));
        report.await.unwrap_or_default()
    }
}
