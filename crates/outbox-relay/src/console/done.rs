//! What was done by hand, and how it is taken back.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::context;
use outbox_store::Action;

use super::Console;
use super::draw::{Answer, Drawn};
use super::home::failed_count;
use crate::command::CommandLine;
use crate::operate::words::events;

/// Actions among which one is looked for that was just done.
const RECENT: u32 = 200;

pub(super) async fn page(State(console): State<Arc<Console>>, Path(no): Path<i64>) -> Drawn {
    let in_trouble = |error: outbox_store::StoreError| console.trouble(error.into());
    let actions = console.operate().map_err(in_trouble)?.actions(RECENT).await.map_err(in_trouble)?;
    let Some(action) = actions.into_iter().find(|action| action.no == no) else { return Ok(all()) };
    let text = match action.what.as_str() {
        "discard" | "cancel" => "They will not be sent.",
        "restore" => "What was cancelled waits again, and what was discarded has failed again.",
        _ => "They are on their way.",
    };
    let answer = Answer::new("ok", format!("Done: {}, {}.", action.what, events(action.events)), text);
    let question = undo_fields(&action).filter(|_| console.settings.actions && action.undone_at.is_none());
    let question =
        question.map(|fields| context! { fields, button => "Take it back", back => "/", leave => "Go on" });
    let command = question.as_ref().map(|_| CommandLine::new("actions undo").operand(no));
    let failed = failed_count(&console).await?;
    let values = context! { question, command };
    Ok(console.page("message.html", "", &CommandLine::new("actions"), &answer, failed, values))
}

/// The page of all that was done.
pub(super) fn all() -> Response {
    Redirect::to("/relays#a").into_response()
}

/// The fields by which an action is taken back, where it can be.
pub(super) fn undo_fields(action: &Action) -> Option<Vec<(&'static str, String)>> {
    let can_be = ["discard", "cancel", "move"].contains(&action.what.as_str()) && action.events > 0;
    can_be.then(|| vec![("what", "undo".to_owned()), ("action", action.no.to_string())])
}

/// The command that did it.
pub(super) fn past_command(action: &Action) -> CommandLine {
    let command = CommandLine::for_action(&action.what);
    match (action.what.as_str(), action.filter.strip_prefix("undo ")) {
        ("pause" | "resume", _) => command.operand(&action.filter),
        (_, Some(no)) => CommandLine::new("actions undo").operand(no),
        (_, None) => command.with_recorded(&action.filter),
    }
}
