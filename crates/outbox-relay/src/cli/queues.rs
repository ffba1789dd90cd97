//! `outbox pause`, `resume` and `forget`: the commands that change whole queues.

use super::change::{admin, require_known_queue};
use super::failure::Failure;
use super::{database, out};
use crate::config::ResolvedConfig;
use crate::operate::bulk;

/// Runs `outbox pause` and `outbox resume`.
pub(super) async fn set_paused(settings: &ResolvedConfig, queue: &str, paused: bool) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    require_known_queue(&*store, settings, Some(queue)).await?;
    store.register_queues(&[queue]).await?;
    store.set_paused(queue, paused).await?;
    let what = if paused { "pause" } else { "resume" };
    admin(&*store)?.begin_action(&bulk::operator_name(), what, queue).await?;
    store.close().await;
    out::single_line(format_args!("{queue} {what}d"))
}

/// Runs `outbox forget`.
pub(super) async fn forget(settings: &ResolvedConfig, queue: &str) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    require_known_queue(&*store, settings, Some(queue)).await?;
    let is_forgotten = admin(&*store)?.forget_queue(queue).await?;
    store.close().await;
    if is_forgotten {
        return out::single_line(format_args!("{queue} removed"));
    }
    Err(anyhow::anyhow!(
        "cannot remove queue {queue:?}: it has waiting or failed events. First move them to another queue (`outbox move`), or cancel the waiting events (`outbox cancel`) and discard the failed events (`outbox failed discard`)"
    )
    .into())
}
