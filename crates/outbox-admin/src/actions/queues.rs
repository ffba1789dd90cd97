//! Pauses, resumes and removes whole queues.

use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use outbox_store::{QueuePolicy, Store, StoreError, turn_of_claims};

use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::status::view::{Configured, View};

/// Maximum number of events deleted per transaction.
pub(super) const PURGE_BATCH_SIZE: u32 = 500;

/// Rejects a queue that is neither configured nor in the database, because the name is probably a typo.
pub async fn require_known_queue(
    store: &dyn Store,
    configured: &Configured,
    queue: &str,
) -> anyhow::Result<()> {
    if configured.queues.iter().any(|name| name == queue) {
        return Ok(());
    }
    let stats = store.stats().await?;
    if stats.iter().any(|one| one.queue == queue) {
        return Ok(());
    }
    let known: Vec<&str> = stats.iter().map(|one| one.queue.as_str()).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Err(anyhow!("no queue {queue:?} in the database; known queues: {known}"))
}

/// Pauses or resumes a known queue on behalf of `who`. Returns the number of the entry in the audit log.
pub async fn set_paused(
    store: &dyn Store,
    configured: &Configured,
    queue: &str,
    paused: bool,
    who: &str,
) -> anyhow::Result<i64> {
    require_known_queue(store, configured, queue).await?;
    if !paused
        && let Some(hold) =
            store.admin().holds().await?.iter().find(|hold| hold.queue == queue && !hold.is_running)
    {
        bail!(
            "cannot resume queue {queue:?}: an unfinished move has paused it. First finish the move with `{}`",
            CommandLine::new("actions resume").operand(hold.action)
        );
    }
    store.register_queues(&[queue]).await?;
    store.set_paused(queue, paused).await?;
    let kind = if paused { ActionKind::Pause } else { ActionKind::Resume };
    Ok(store.admin().begin_action(who, kind.name(), queue).await?)
}

/// The result of removing a queue.
pub struct Forgotten {
    /// The number of delivered, discarded and cancelled events that were deleted.
    pub deleted: u64,
    /// Whether the queue is configured or served, so that a relay will register it again.
    pub is_in_use: bool,
}

/// Removes a queue that has no waiting or failed events, on behalf of `who`.
pub async fn forget(
    store: &dyn Store,
    configured: Configured,
    queue: &str,
    who: &str,
) -> anyhow::Result<Forgotten> {
    let view = View::of(store, configured).await?;
    view.require_unlocked()?;
    let stats = view.queue(queue);
    let is_empty = stats.is_none_or(|stats| stats.pending + stats.processing + stats.failed == 0);
    // Retention takes care of a queue that is still in use, and its events may be needed for a replay.
    let is_in_use =
        view.configured.queues.iter().any(|name| name == queue) || view.serving(queue).next().is_some();
    // The pause is stored with the queue, so the relays would start to deliver.
    if is_in_use && stats.is_some_and(|stats| stats.paused) {
        bail!(
            "cannot remove queue {queue:?}: it is paused and still in use, and removing it would end the pause. First remove it from the configuration, or run `{}`",
            CommandLine::new("resume").operand(queue)
        );
    }
    if is_in_use && view.survey.limits_of(queue).is_some() {
        bail!(
            "cannot remove queue {queue:?}: it is still in use, and removing it would lift its limits. First remove it from the configuration, and stop its relays and workers"
        );
    }
    let deleted = if is_empty && !is_in_use { delete_settled(store, queue).await? } else { 0 };
    // In a database of 0.1.0, `outbox forget` may have removed the queue and left its events.
    if stats.is_some() || deleted == 0 {
        require_known_queue(store, &view.configured, queue).await?;
        if !store.admin().forget_queue(queue).await? {
            return Err(not_empty(queue));
        }
    }
    store.admin().begin_action(who, ActionKind::Forget.name(), queue).await?;
    Ok(Forgotten { deleted, is_in_use })
}

fn not_empty(queue: &str) -> anyhow::Error {
    let [move_events, cancel, discard] =
        ["move", "cancel", "failed discard"].map(|command| CommandLine::new(command).option("queue", queue));
    let move_events = move_events.option("to", "QUEUE");
    anyhow!(
        "cannot remove queue {queue:?}: it has waiting or failed events. First move them to another queue (`{move_events}`), or cancel the waiting events (`{cancel}`) and discard the failed events (`{discard}`)"
    )
}

/// Deletes the queue's delivered, discarded and cancelled events, which no sweeper would delete. Returns their number.
async fn delete_settled(store: &dyn Store, queue: &str) -> Result<u64, StoreError> {
    let policy = QueuePolicy { keep_for: Duration::ZERO, failed_keep_for: None, ..QueuePolicy::named(queue) };
    let mut deleted = 0;
    loop {
        let started = Instant::now();
        let batch = store.purge(&policy, PURGE_BATCH_SIZE).await?;
        deleted += batch;
        if batch < PURGE_BATCH_SIZE.into() {
            return Ok(deleted);
        }
        tokio::time::sleep(turn_of_claims(started.elapsed(), rand::random())).await;
    }
}
