//! Ends the pauses that a receiver has requested, for example with `Retry-After`, when an operator retries.
//!
//! A pause exists only in a relay's memory, and a retry may change no row. Each relay therefore reads the
//! audit log, but only while it has a pause.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox_admin::action_kind::ActionKind;
use outbox_admin::command_line::CommandLine;
use outbox_store::{Action, ActionState, AdminStore, ChangeKind, Store, StoreError};
use time::OffsetDateTime;
use tracing::{debug, info};

use super::bound_sink::BoundSink;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of the latest audit log entries that each poll reads.
const MAX_SEARCHED_ACTIONS: u32 = 100;

/// Applies retries to the sinks until the future is dropped.
pub(crate) async fn watch_retries(store: &dyn Store, sinks: Vec<&BoundSink>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for sink in &sinks {
            sink.apply_retries(store).await;
        }
    }
}

impl BoundSink {
    /// Ends the pauses that began before a retry of one of the sink's queues.
    pub(crate) async fn apply_retries(&self, store: &dyn Store) {
        if let Some(since) = self.pauses().iter().map(|pause| pause.since).min()
            && let Err(error) = self.apply_retries_since(store.admin(), since).await
        {
            debug!(sink = self.name, %error, "cannot search the audit log for retries");
        }
    }

    async fn apply_retries_since(
        &self,
        admin: &dyn AdminStore,
        since: OffsetDateTime,
    ) -> Result<(), StoreError> {
        let actions = admin.actions(MAX_SEARCHED_ACTIONS).await?;
        let Some(oldest) = actions.last() else { return Ok(()) };
        self.seen_actions.lock().retain(|no| *no >= oldest.no);
        let queues = self.queues.lock().clone();
        for action in &actions {
            if action.at < since || self.seen_actions.lock().contains(&action.no) {
                continue;
            }
            let applies = match retries_any(action, &queues) {
                Some(applies) => applies,
                None if action.events == 0 => continue,
                None => admin.events_of(action.no).await?.iter().any(|(_, queue)| queues.contains(queue)),
            };
            if applies {
                self.end_pauses(action);
            } else if action.state == ActionState::Done {
                self.seen_actions.lock().insert(action.no);
            }
        }
        Ok(())
    }

    /// Applies a retry only once. After the clock has stepped back, it would seem newer than every pause.
    fn end_pauses(&self, retry: &Action) {
        // Keep the lock, so that a batch cannot skip this retry and then still find its destination paused.
        let mut seen = self.seen_actions.lock();
        if seen.insert(retry.no) {
            self.breaker.end_pause(retry.at);
            self.failures.lock().destinations.end_pauses(retry.at);
            info!(sink = self.name, action = retry.no, "pause ended by an operator's retry");
        }
    }
}

/// Returns whether `action` is a retry whose filter covers one of `queues`, or `None` if that depends on the
/// events that it names.
fn retries_any(action: &Action, queues: &BTreeSet<String>) -> Option<bool> {
    let is_retry =
        matches!(ActionKind::of(action), ActionKind::Change(ChangeKind::Retry | ChangeKind::RetryNow));
    let filter = CommandLine::new("retry").with_recorded(&action.filter);
    let [queue, id, endpoint] = ["queue", "id", "endpoint"].map(|name| filter.values(name).next());
    match (queue, id) {
        // The pauses of customers' endpoints are in the database, where the retry itself ends them.
        _ if !is_retry || endpoint.is_some() => Some(false),
        (Some(queue), _) => Some(queues.contains(queue)),
        (None, Some(_)) => None,
        (None, None) => Some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retry_that_covers_a_queue_of_the_sink_applies() {
        let queues = BTreeSet::from(["a".to_owned(), "b c".to_owned()]);
        for (what, filter, expected) in [
            ("retry", "--all", Some(true)),
            ("retry-now", "--error 429", Some(true)),
            ("retry-now", "--queue 'b c' --type Paid", Some(true)),
            ("retry", "--queue other", Some(false)),
            ("retry", "--endpoint acme", Some(false)),
            ("retry-now", "--id 1", None),
            ("replay", "--queue a", Some(false)),
            ("policy", "a", Some(false)),
        ] {
            let action =
                Action::new(1, OffsetDateTime::UNIX_EPOCH, String::new(), what.into(), filter.into());
            assert_eq!(retries_any(&action, &queues), expected, "{what} {filter}");
        }
    }
}
