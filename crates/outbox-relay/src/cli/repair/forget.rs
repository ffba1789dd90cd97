//! `outbox forget`: removes a queue, or a tenant of a source.

use anyhow::Context;
use outbox_admin::access::{unless_blocked, unless_locked};
use outbox_admin::actions::queues::{self, Forgotten};
use outbox_admin::actions::{bulk, tenants};
use outbox_admin::queue_kinds::QueueKinds;
use outbox_admin::vocabulary::Vocabulary;
use serde_json::json;

use super::change_args::ForgetArgs;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

/// Runs `outbox forget`.
pub(crate) async fn forget(settings: &ResolvedConfig, args: &ForgetArgs) -> Result<(), Failure> {
    match &args.tenant {
        Some(name) => forget_tenant(settings, name, args.format).await,
        None => forget_queue(settings, args.queue.get().expect("clap requires the queue"), args.format).await,
    }
}

async fn forget_queue(settings: &ResolvedConfig, queue: &str, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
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
    if format == Format::Json {
        return out::json(&json!({ "queue": queue, "deleted_events": deleted }));
    }
    note_deleted(deleted, words);
    out::single_line(format_args!("{queue} removed"))
}

async fn forget_tenant(settings: &ResolvedConfig, name: &str, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let unknown = || {
        format!(
            "cannot remove tenant {name:?}: source.url has no pattern that shows whether its database still exists. Use the relay's configuration"
        )
    };
    let source = settings.source.as_ref().with_context(unknown)?;
    let databases = source.with_databases(async |catalog, names| {
        catalog.require_all_visible().await.map(|()| catalog.is_pattern().then_some(names))
    });
    let databases = databases.await.flatten().map_err(|error| source.error(&error))?.with_context(unknown)?;
    let who = bulk::operator_name();
    let deleted = unless_locked(store.admin(), tenants::forget(&*store, name, &databases, &who)).await?;
    store.close().await;
    if format == Format::Json {
        return out::json(&json!({ "tenant": name, "deleted_events": deleted }));
    }
    note_deleted(deleted, Vocabulary::Event);
    out::single_line(format_args!("tenant {name} removed"))
}

fn note_deleted(count: u64, words: Vocabulary) {
    if count > 0 {
        let deleted = words.count(count);
        out::note(
            words.reword(&format!("Deleted {deleted} that had been delivered, discarded or cancelled.")),
        );
    }
}
