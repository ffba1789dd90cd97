//! The page of one operator action, with its progress or result, and buttons to resume, abort or undo it.

use std::collections::BTreeMap;

use axum::extract::{Path, Query};
use axum::http::StatusCode;
use outbox_admin::action_kind::{ActionKind, ScheduleAction};
use outbox_admin::actions::outcome::{skipped, undone_action};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, sentence};
use outbox_store::{Action, ActionState, ChangeKind};

use super::endpoint_repair::backfill_page;
use crate::pages::audit::{self, Entry};
use crate::pages::fields::url;
use crate::pages::queue;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, PageError, PageResult, context};

pub(crate) async fn page(
    console: ConsoleRequest,
    Path(no): Path<String>,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let no: i64 = no.parse().map_err(|_| console.not_found())?;
    let view = console.unlocked_view().await?;
    let found = audit::find(&console, no, 1).await.map_err(|error| console.error_page(error))?;
    let Some(action) = found.first().filter(|action| action.no == no) else {
        let banner = Banner::new("look", "Action not found.", "The audit log has no entry with this ID.");
        return Err(console.error_page(PageError::Request(StatusCode::NOT_FOUND, banner)));
    };
    let entry =
        audit::entries(&console, &view, &found).await.map_err(|error| console.error_page(error))?.remove(0);
    let banner = banner(action, &entry);
    Ok(console.page(
        "done.html",
        "",
        &CommandLine::new("actions"),
        &banner,
        &view,
        context! { entry, links => links(action, &entry), next => params.get("next").and_then(|next| backfill_page(next)) },
    ))
}

/// Returns labelled links to what the action was about.
fn links(action: &Action, entry: &Entry) -> Vec<(String, String)> {
    let named = |option| entry.command.iter().flat_map(move |command| command.values(option));
    let queues = named("queue").chain(named("to")).map(|name| (format!("Queue {name}"), queue::path(name)));
    let endpoints =
        named("endpoint").map(|id| (format!("Endpoint {id}"), url("/endpoints", &[("id", id.to_owned())])));
    let schedule = matches!(ActionKind::of(action), ActionKind::Schedule(_)).then(|| {
        (format!("Schedule {}", action.filter), url("/schedule", &[("name", action.filter.clone())]))
    });
    let undone = undone_action(action).map(|no| (format!("Action {no}"), audit::path(no)));
    queues.chain(endpoints).chain(schedule).chain(undone).collect()
}

fn banner(action: &Action, entry: &Entry) -> Banner {
    let (title, text) = match action.state {
        ActionState::Running => {
            (format!("Running: {}.", entry.title), "You can leave this page while the action runs.")
        }
        _ if action.undone_at.is_some() => {
            (format!("Undone: {}.", entry.title), "The audit log lists the undo as a separate action.")
        }
        ActionState::Done => (sentence(&entry.title), result(action)),
        _ => {
            let text = match action.can_resume {
                true => {
                    "Resume the action to change the remaining events, or abort it to leave them as they are."
                }
                false if action.events == 0 => "Nothing was changed.",
                false => "The remaining events were not changed.",
            };
            (format!("{}: {}.", entry.state, entry.title), text)
        }
    };
    let mut banner = Banner::new(entry.icon, title, entry.words.reword(text));
    if let Some(skipped) = skipped(action) {
        // The usual text describes a complete success.
        if action.state == ActionState::Done && action.undone_at.is_none() {
            banner.lines.clear();
        }
        banner.lines.push(entry.words.reword(&sentence(&capitalized(&skipped))));
    }
    banner.lines.extend(action.error.as_ref().map(|error| format!("Error: {error}")));
    banner
}

/// Describes the consequence of a completed action.
fn result(action: &Action) -> &'static str {
    match ActionKind::of(action) {
        ActionKind::Limit => "The queue's page shows the limits that are in force now.",
        ActionKind::Schedule(ScheduleAction::Run) => "The schedule's page shows the result of the run.",
        ActionKind::ForgetTenant => "The store has no record of this tenant any more.",
        _ if action.events == 0 => "No events were changed.",
        ActionKind::Change(ChangeKind::Discard | ChangeKind::Cancel) if action.events == 1 => {
            "This event will not be delivered."
        }
        ActionKind::Change(ChangeKind::Discard | ChangeKind::Cancel) => "These events will not be delivered.",
        ActionKind::Change(ChangeKind::Restore) => {
            "Discarded events are back in the failed list. Cancelled events are queued for delivery."
        }
        _ => "You can follow the queue's progress on the overview.",
    }
}
