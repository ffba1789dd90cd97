//! `outbox actions`: what was done by hand, and how it is taken back.

use super::change::operate;
use super::out::{self, Format};
use super::{Failure, database};
use crate::config::ResolvedConfig;
use crate::operate::view::{Configured, View};
use crate::operate::words::{moment, number};
use crate::operate::{by_hand, undo};

/// `outbox actions`
pub(super) async fn list(settings: &ResolvedConfig, limit: u32, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let actions = operate(&*store)?.actions(limit).await?;
    store.close().await;
    match format {
        Format::Json => out::json(&actions),
        Format::Table => {
            let rows: Vec<[String; 7]> = actions
                .into_iter()
                .map(|action| {
                    let undone = action
                        .undone_at
                        .map(|at| format!("taken back at {}", moment(at)))
                        .unwrap_or_default();
                    let (no, events) = (action.no.to_string(), number(action.events));
                    [no, moment(action.at), action.who, action.what, events, action.filter, undone]
                })
                .collect();
            out::table(["NO", "AT", "WHO", "WHAT", "EVENTS", "TO WHAT", ""], &rows)
        }
    }
}

/// `outbox actions undo`
pub(super) async fn undo(settings: &ResolvedConfig, no: i64) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let view = View::of(&*store, Configured::of(settings)).await?;
    let done = undo::undo(operate(&*store)?, &view, no, &by_hand::who(), out::note).await?;
    store.close().await;
    out::line(format_args!("{} as they were before", number(done.events)))?;
    if done.left > 0 {
        out::note(format_args!(
            "{} could not be undone: they have since been delivered, deleted or changed by a later action",
            number(done.left)
        ));
    }
    Ok(())
}
