//! `outbox pause`, `resume` and `forget`: the commands that change whole queues.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use outbox_admin::actions::bulk;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::events;
use outbox_admin::status::view::View;
use outbox_store::{QueuePolicy, Store, turn_of_claims};
use serde_json::json;

use super::change::{admin, require_known_queue};
use super::change_args::QueueArgs;
use super::failure::Failure;
use super::out::{self, Format};
use super::{announce, database};
use crate::config::ResolvedConfig;

/// Maximum number of events deleted per transaction.
const PURGE_BATCH_SIZE: u32 = 500;

/// Runs `outbox pause` and `outbox resume`.
pub(super) async fn set_paused(
    settings: &ResolvedConfig,
    args: &QueueArgs,
    paused: bool,
) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue.as_str());
    announce::database(settings);
    require_known_queue(&*store, settings, Some(queue)).await?;
    store.register_queues(&[queue]).await?;
    store.set_paused(queue, paused).await?;
    let what = if paused { "pause" } else { "resume" };
    let action = admin(&*store)?.begin_action(&bulk::operator_name(), what, queue).await?;
    store.close().await;
    match args.format {
        Format::Json => out::json(&json!({ "queue": queue, "paused": paused, "action": action })),
        Format::Table => out::single_line(format_args!("{queue} {what}d")),
    }
}

/// Runs `outbox forget`.
pub(super) async fn forget(settings: &ResolvedConfig, args: &QueueArgs) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue.as_str());
    announce::database(settings);
    let view = View::of(&*store, settings.configured()).await?;
    view.require_unlocked()?;
    let stats = view.queue(queue);
    let is_empty = stats.is_none_or(|stats| stats.pending + stats.processing + stats.failed == 0);
    // Retention takes care of a queue that is still in use, and its events may be needed for a replay.
    let is_in_use = settings.queue_names().contains(&queue) || view.serving(queue).next().is_some();
    // The pause is stored with the queue, so the relays would start to deliver.
    if is_in_use && stats.is_some_and(|stats| stats.paused) {
        return Err(anyhow!(
            "cannot remove queue {queue:?}: it is paused and still in use, and removing it would end the pause. First remove it from the configuration, or run `{}`",
            CommandLine::new("resume").operand(queue)
        )
        .into());
    }
    if is_in_use && view.limits.iter().any(|limited| limited.queue == queue) {
        return Err(anyhow!(
            "cannot remove queue {queue:?}: it is still in use, and removing it would lift its limits. First remove it from the configuration, and stop its relays and workers"
        )
        .into());
    }
    let deleted = if is_empty && !is_in_use { delete_settled(&*store, queue).await? } else { 0 };
    // An earlier release may have removed the queue and left its events.
    if stats.is_some() || deleted == 0 {
        require_known_queue(&*store, settings, Some(queue)).await?;
        if !admin(&*store)?.forget_queue(queue).await? {
            return Err(not_empty(queue));
        }
    }
    admin(&*store)?.begin_action(&bulk::operator_name(), "forget", queue).await?;
    store.close().await;
    if is_in_use {
        out::warning(format_args!(
            "queue {queue:?} is still in use, so its events are kept and a relay will register it again. Until then, searches find its events only with --queue."
        ));
    }
    if args.format == Format::Json {
        return out::json(&json!({ "queue": queue, "deleted_events": deleted }));
    }
    if deleted > 0 {
        out::note(format_args!(
            "Deleted {} that had been delivered, discarded or cancelled.",
            events(deleted)
        ));
    }
    out::single_line(format_args!("{queue} removed"))
}

fn not_empty(queue: &str) -> Failure {
    let [move_events, cancel, discard] =
        ["move", "cancel", "failed discard"].map(|command| CommandLine::new(command).option("queue", queue));
    let move_events = move_events.option("to", "QUEUE");
    anyhow!(
        "cannot remove queue {queue:?}: it has waiting or failed events. First move them to another queue (`{move_events}`), or cancel the waiting events (`{cancel}`) and discard the failed events (`{discard}`)"
    )
    .into()
}

/// Deletes the queue's delivered, discarded and cancelled events, which no sweeper would delete. Returns their number.
async fn delete_settled(store: &dyn Store, queue: &str) -> Result<u64, Failure> {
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
