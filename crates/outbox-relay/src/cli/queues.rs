//! `outbox pause`, `resume` and `forget`: the commands that change whole queues.

use outbox_admin::access::unless_blocked;
use outbox_admin::actions::bulk;
use outbox_admin::actions::queues::{self, Forgotten};
use outbox_admin::queue_kinds::QueueKinds;
use serde_json::json;

use super::change_args::QueueArgs;
use super::failure::Failure;
use super::out::{self, Format};
use super::{announce, database};
use crate::config::ResolvedConfig;

/// Runs `outbox pause` and `outbox resume`.
pub(super) async fn set_paused(
    settings: &ResolvedConfig,
    args: &QueueArgs,
    paused: bool,
) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue());
    announce::database(settings);
    let (configured, who) = (settings.configured(), bulk::operator_name());
    let action = queues::set_paused(&*store, &configured, queue, paused, &who).await?;
    store.close().await;
    match args.format {
        Format::Json => out::json(&json!({ "queue": queue, "paused": paused, "action": action })),
        Format::Table => {
            out::single_line(format_args!("{queue} {}", if paused { "paused" } else { "resumed" }))
        }
    }
}

/// Runs `outbox forget`.
pub(super) async fn forget(settings: &ResolvedConfig, args: &QueueArgs) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue());
    announce::database(settings);
    let kinds = unless_blocked(&*store, QueueKinds::load(&*store, settings.configured())).await?;
    let words = kinds.words_for_queue(Some(queue));
    let Forgotten { deleted, is_in_use } =
        queues::forget(&*store, settings.configured(), queue, &bulk::operator_name()).await?;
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
        let deleted = words.count(deleted);
        out::note(
            words.reword(&format!("Deleted {deleted} that had been delivered, discarded or cancelled.")),
        );
    }
    out::single_line(format_args!("{queue} removed"))
}
