//! Counts the threads of the application's runtime that are lost to handlers that could not be stopped.

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::AbortHandle;

/// The tasks that were still blocking a thread when the runner gave up on them.
#[derive(Default)]
pub(super) struct BlockedThreads(Mutex<Vec<AbortHandle>>);

impl BlockedThreads {
    pub(super) fn add(&self, task: AbortHandle) {
        self.0.lock().push(task);
    }

    /// Returns whether the runtime has no thread left for jobs.
    ///
    /// This is never true of a single-threaded runtime. Its application could receive an error only after the handler
    /// has returned, and then the worker can continue.
    pub(super) fn exhaust(&self, runtime: &Handle) -> bool {
        let mut tasks = self.0.lock();
        tasks.retain(|task| !task.is_finished());
        runtime.runtime_flavor() == RuntimeFlavor::MultiThread
            && tasks.len() >= runtime.metrics().num_workers()
    }
}
