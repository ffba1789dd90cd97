//! The error that prevents a worker from starting, or stops it.

use outbox_runtime::jobs::runner::RunError;
use outbox_store::StoreError;

/// An error from connecting or running a [`Worker`](crate::Worker). A failed job never causes this error.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct WorkerError(pub(crate) Cause);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("cannot open the worker's database: {0}")]
    Connect(#[source] StoreError),
    #[error("invalid worker settings: {}", .0.join("; "))]
    Settings(Vec<String>),
    #[error(transparent)]
    Run(RunError),
}
