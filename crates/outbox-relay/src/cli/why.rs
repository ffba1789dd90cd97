//! `outbox why`: explains why events are not being delivered.

use anyhow::anyhow;
use outbox_store::StoreError;
use uuid::Uuid;

use super::change::{admin, require_known_queue};
use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::config::ResolvedConfig;
use crate::operate::explain::EventDetails;
use crate::operate::reason::{Reason, Severity};
use crate::operate::reasons::reasons;
use crate::operate::view::{Configured, View};

/// Runs `outbox why`.
pub(super) async fn why(
    settings: &ResolvedConfig,
    what: Option<String>,
    format: Format,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let view = View::of(&*store, Configured::of(settings)).await?;
    if let Some(id) = what.as_deref().and_then(|what| Uuid::parse_str(what).ok()).filter(|_| !view.is_locked)
    {
        let Some(details) = EventDetails::of(admin(&*store)?, &view, id).await? else {
            return Err(
                anyhow!("event {id} not found: it was never committed, or it has been deleted").into()
            );
        };
        store.close().await;
        let explanation = details.why(&view);
        return match format {
            Format::Json => out::json(&explanation),
            Format::Table => print(&explanation.title, &explanation.text, explanation.command.as_deref()),
        };
    }
    if !view.is_locked {
        require_known_queue(&*store, settings, what.as_deref()).await?;
    }
    store.close().await;
    let mut found = reasons(&view);
    if let Some(queue) = &what {
        found.retain(|reason| reason.queue.as_ref().is_none_or(|of| of == queue));
    }
    match format {
        Format::Json => out::json(&found),
        Format::Table if found.is_empty() => out::line("No delivery problems found."),
        Format::Table if found.iter().all(|reason| reason.severity == Severity::Notice) => {
            found.iter().try_for_each(print_reason)?;
            out::line("No other delivery problems found.")
        }
        Format::Table => found.iter().try_for_each(print_reason),
    }
}

fn print_reason(reason: &Reason) -> Result<(), Failure> {
    print(&reason.title, &reason.text, reason.command.as_deref())
}

fn print(title: &str, text: &str, command: Option<&str>) -> Result<(), Failure> {
    out::single_line(title)?;
    out::single_line(format_args!("  {text}"))?;
    command.map_or(Ok(()), |command| out::single_line(format_args!("  $ {command}")))
}

/// Returns a snapshot of the outbox's status and the delivery problems found in it. Used by `outbox check`.
pub(super) async fn diagnose(
    store: &dyn outbox_store::Store,
    settings: &ResolvedConfig,
) -> Result<(View, Vec<Reason>), StoreError> {
    let view = View::of(store, Configured::of(settings)).await?;
    let found = reasons(&view);
    Ok((view, found))
}
