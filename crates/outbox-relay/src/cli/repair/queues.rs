//! `outbox pause` and `outbox resume`.

use outbox_admin::actions::{bulk, queues};
use serde_json::json;

use super::change_args::QueueArgs;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

/// Runs `outbox pause` and `outbox resume`.
pub(crate) async fn set_paused(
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
