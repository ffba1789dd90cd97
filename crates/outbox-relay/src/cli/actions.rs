//! `outbox actions`: shows the audit log and undoes actions.

use super::change::admin;
use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::config::ResolvedConfig;
use crate::operate::format::{number, timestamp};
use crate::operate::job_tables::policy_change;
use crate::operate::view::{Configured, View};
use crate::operate::{bulk, undo};

/// Runs `outbox actions`.
pub(super) async fn list(settings: &ResolvedConfig, limit: u32, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let actions = admin(&*store)?.actions(limit).await?;
    store.close().await;
    match format {
        Format::Json => out::json(&actions),
        Format::Table => {
            let rows: Vec<[String; 7]> = actions
                .into_iter()
                .map(|action| {
                    let undone = action.undone_at.map(timestamp).unwrap_or_default();
                    let (no, events) = (action.no.to_string(), number(action.events));
                    let policy = policy_change(&action).map(|(queue, policy)| format!("{queue}: {policy}"));
                    let filter = policy.unwrap_or(action.filter);
                    [no, timestamp(action.at), action.who, action.what, events, filter, undone]
                })
                .collect();
            out::table(["ID", "TIME", "USER", "ACTION", "EVENTS", "FILTER", "UNDONE AT"], &rows)
        }
    }
}

/// Runs `outbox actions undo`.
pub(super) async fn undo(settings: &ResolvedConfig, no: i64) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let view = View::of(&*store, Configured::of(settings)).await?;
    let (done, summary) = undo::undo(admin(&*store)?, &view, no, &bulk::operator_name(), out::note).await?;
    store.close().await;
    out::single_line(summary)?;
    if let Some(note) = undo::skipped_note(&done) {
        out::note(note);
    }
    Ok(())
}
