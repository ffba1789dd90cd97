//! The result page of an operator action, with its Undo button.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::context;
use outbox_store::Action;

use super::home::failed_count;
use super::render::{Banner, PageResult};
use super::state::Console;
use crate::command::CommandLine;
use crate::operate::outcome::{shortfall, summary};

/// How many recent audit log entries to search when looking up an action by its id.
const MAX_SEARCHED_ACTIONS: u32 = 200;

pub(super) async fn page(State(console): State<Arc<Console>>, Path(no): Path<i64>) -> PageResult {
    let error_page = |error: outbox_store::StoreError| console.error_page(error.into());
    let actions =
        console.admin().map_err(error_page)?.actions(MAX_SEARCHED_ACTIONS).await.map_err(error_page)?;
    let Some(action) = actions.into_iter().find(|action| action.no == no && action.what != "policy") else {
        return Ok(redirect_to_audit_log());
    };
    let text = match action.what.as_str() {
        "discard" | "cancel" if action.events == 1 => "This event will not be delivered.",
        "discard" | "cancel" => "These events will not be delivered.",
        "restore" => {
            "Discarded events are back in the failed list. Cancelled events are queued for delivery."
        }
        _ => "You can follow the queue's progress on the overview.",
    };
    let banner = match shortfall(&action) {
        Some(problem) => Banner::new("warn", format!("{}.", summary(&action)), problem),
        None => Banner::new("ok", format!("{}.", summary(&action)), text),
    };
    let question = undo_fields(&action).filter(|_| console.settings.actions && action.undone_at.is_none());
    let question = question.map(|fields| context! { fields, button => "Undo", back => "/", is_undo => true });
    let command = question.as_ref().map(|_| CommandLine::new("actions undo").operand(no));
    let failed = failed_count(&console).await?;
    let values = context! { question, command };
    Ok(console.page("message.html", "", &CommandLine::new("actions"), &banner, failed, values))
}

/// Redirects to the result page of action `no`.
pub(super) fn redirect_to_result(no: i64) -> Response {
    Redirect::to(&format!("/done/{no}")).into_response()
}

/// Redirects to the audit log.
pub(super) fn redirect_to_audit_log() -> Response {
    Redirect::to("/relays#a").into_response()
}

/// Returns the form fields that undo an action, or `None` if it cannot be undone.
pub(super) fn undo_fields(action: &Action) -> Option<Vec<(&'static str, String)>> {
    let can_undo = ["discard", "cancel", "move"].contains(&action.what.as_str()) && action.events > 0;
    can_undo.then(|| vec![("what", "undo".to_owned()), ("action", action.no.to_string())])
}

/// Reconstructs the command line of an audit log entry.
pub(super) fn past_command(action: &Action) -> CommandLine {
    let command = CommandLine::for_action(&action.what);
    match (action.what.as_str(), action.filter.strip_prefix("undo ")) {
        ("pause" | "resume", _) => command.operand(&action.filter),
        (_, Some(no)) => CommandLine::new("actions undo").operand(no),
        (_, None) => command.with_recorded(&action.filter),
    }
}
