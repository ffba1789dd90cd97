//! Explains why a worker that is about to start may get no jobs.

use outbox_store::Store;

use crate::command_line::CommandLine;
use crate::status::view::{Configured, with_timeout};
use outbox_runtime::hints::closest;

/// A likely mistake in the choice of a worker's queue.
pub enum QueueWarning {
    /// The queue is paused. This command resumes it.
    Paused { fix: String },
    /// The queue is new, and a queue with a similar name exists.
    SimilarName { similar: String },
}

/// Checks the queue. A database error is ignored, because the worker reports it when it starts.
pub async fn check(store: &dyn Store, configured: &Configured, queue: &str) -> Option<QueueWarning> {
    let stats = with_timeout(store.stats()).await.ok()?;
    if stats.iter().any(|stats| stats.queue == queue && stats.paused) {
        return Some(QueueWarning::Paused { fix: CommandLine::new("resume").operand(queue).to_string() });
    }
    let known: Vec<&str> =
        stats.iter().map(|stats| &stats.queue).chain(&configured.queues).map(String::as_str).collect();
    if known.contains(&queue) {
        return None;
    }
    let other_case = known.iter().copied().find(|name| name.eq_ignore_ascii_case(queue));
    Some(QueueWarning::SimilarName { similar: other_case.or_else(|| closest(queue, &known))?.to_owned() })
}
