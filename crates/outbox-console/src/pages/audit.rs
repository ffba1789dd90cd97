//! The audit log page, which lists operator actions page by page.

use std::collections::{BTreeMap, HashMap};

use axum::extract::Query;
use outbox_admin::action_kind::ActionKind;
use outbox_admin::actions::outcome::{can_undo, proposed_change, skipped, summary, undone_action};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, counted, events, number};
use outbox_admin::limit_text;
use outbox_admin::status::job_tables::policy_change;
use outbox_admin::status::view::View;
use outbox_store::{Action, ActionState, EventFilter};
use serde::Serialize;
use uuid::Uuid;

use super::fields::url;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, InvalidValue, PageError, PageResult, context};
use outbox_admin::vocabulary::Vocabulary;

/// The number of entries per page.
const PAGE_SIZE: u32 = 50;

/// The number of an action's ids that are looked up to tell whether it changed jobs.
const MAX_LOOKED_UP_IDS: usize = 20;

/// Returns the path of the page of action `no`.
pub(crate) fn path(no: i64) -> String {
    format!("/done/{no}")
}

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let error_page = |error| console.error_page(error);
    let invalid = |text| InvalidValue::new("the page position", text, "expected the id of an action").into();
    let before = params
        .get("before")
        .map(|no| no.parse::<i64>().map_err(|_| invalid(no)))
        .transpose()
        .map_err(error_page)?;
    let newest = before.map_or(i64::MAX, |no| no.saturating_sub(1));
    let mut actions = find(&console, newest, PAGE_SIZE + 1).await.map_err(error_page)?;
    let has_more = actions.len() > PAGE_SIZE as usize;
    actions.truncate(PAGE_SIZE as usize);
    let values = context! {
        entries => entries(&console, &view, &actions).await.map_err(error_page)?,
        newest => before.map(|_| "/audit"),
        older => actions.last().filter(|_| has_more).map(|last| format!("/audit?before={}", last.no)),
    };
    Ok(console.page("audit.html", "audit", &CommandLine::new("actions"), &banner(&actions), &view, values))
}

/// Returns up to `limit` entries with a number up to `newest`, newest first.
pub(crate) async fn find(
    console: &ConsoleRequest,
    newest: i64,
    limit: u32,
) -> Result<Vec<Action>, PageError> {
    Ok(console.store.admin().action_store().find_actions(newest, None, limit).await?)
}

/// Prepares audit log entries for display. The log does not record whether an action changed events or jobs, so the
/// words follow from the queue or the ids in its filter.
pub(crate) async fn entries(
    console: &ConsoleRequest,
    view: &View,
    actions: &[Action],
) -> Result<Vec<Entry>, PageError> {
    let mut filters = Vec::new();
    for action in actions {
        let undone = match undone_action(action) {
            Some(no) => console.store.admin().action_store().action(no).await?,
            None => None,
        };
        filters.push(past_command(undone.as_ref().unwrap_or(action)));
    }
    let ids_of = |filter: &CommandLine| -> Vec<Uuid> {
        filter.values("id").take(MAX_LOOKED_UP_IDS).filter_map(|id| id.parse().ok()).collect()
    };
    let (ids, mut queues) = (filters.iter().flat_map(ids_of).collect::<Vec<_>>(), HashMap::new());
    if !ids.is_empty() && !view.jobs.is_empty() {
        let found = console.store.admin().find(&EventFilter::ids(ids), 1, u32::MAX).await?;
        queues.extend(found.events.into_iter().map(|event| (event.id, event.queue)));
    }
    let entry = |(action, filter): (&Action, &CommandLine)| {
        let of_ids = ids_of(filter).into_iter().filter_map(|id| queues.get(&id)).map(String::as_str);
        Entry::of(action, Vocabulary::of(view, filter.values("queue").chain(of_ids).collect::<Vec<_>>()))
    };
    Ok(actions.iter().zip(&filters).map(entry).collect())
}

fn banner(actions: &[Action]) -> Banner {
    let text = "Actions from the console and the command line, newest first.";
    let mut banner =
        Banner::new("hand", "Audit log", if actions.is_empty() { "No actions are recorded." } else { text });
    let stopped = actions.iter().filter(|action| is_stopped(action)).count() as u64;
    if stopped > 0 {
        banner
            .lines
            .push(format!("{} on this page did not finish and can be resumed.", counted(stopped, "action")));
    }
    banner
}

/// Returns whether an action is unfinished and no process is working on it.
fn is_stopped(action: &Action) -> bool {
    action.can_resume && action.state != ActionState::Running
}

/// An audit log entry as the templates show it.
#[derive(Serialize)]
pub(crate) struct Entry {
    #[serde(skip)]
    pub(crate) words: Vocabulary,
    no: i64,
    at: i64,
    who: String,
    /// What the action did, or for an unfinished action, what it set out to do.
    pub(crate) title: String,
    pub(crate) icon: &'static str,
    cls: &'static str,
    pub(crate) state: &'static str,
    is_running: bool,
    /// The numbers of processed and selected events, if the action is unfinished.
    progress: Option<(u64, u64)>,
    /// The numbers of changed and skipped events, unless the action changed every selected event.
    counts: Option<String>,
    error: Option<String>,
    pub(crate) command: Option<CommandLine>,
    policy: Option<String>,
    undone_at: Option<i64>,
    buttons: Vec<Button>,
}

#[derive(Serialize)]
struct Button {
    label: &'static str,
    command: CommandLine,
    /// The confirmation page.
    href: String,
}

impl Entry {
    fn of(action: &Action, words: Vocabulary) -> Self {
        let (queue, policy) = policy_change(action).unzip();
        let policy = policy.or_else(|| Some(limit_text::recorded(action)?.1.to_owned()));
        let (is_done, total) = (action.state == ActionState::Done, action.total.unwrap_or(action.events));
        let title = match (queue, undone_action(action), ActionKind::of(action)) {
            (Some(queue), ..) => format!("Changed the policy of {queue}"),
            _ if is_done => summary(action),
            (_, Some(no), _) => format!("Undo action {no}"),
            (.., ActionKind::Change(change)) => proposed_change(change, total),
            (.., ActionKind::RetryAll) => format!("Retry {}", events(total)),
            _ => format!("{} {}", capitalized(&action.what), events(total)),
        };
        // The titles of other actions contain names.
        let is_change = matches!(ActionKind::of(action), ActionKind::Change(_));
        let title = if is_change { words.reword(&title) } else { title };
        let (icon, cls, state) = match action.state {
            ActionState::Running => ("wait", "mid", "Running"),
            ActionState::Failed => ("bad", "bad", "Failed"),
            _ if action.undone_at.is_some() => ("hand", "mid", "Undone"),
            ActionState::Done if skipped(action).is_some() => ("warn", "warn", "Incomplete"),
            ActionState::Done => ("ok", "ok", "Done"),
            _ if action.can_resume => ("warn", "warn", "Interrupted"),
            _ => ("warn", "warn", "Aborted"),
        };
        let skip_count = match action.skipped {
            0 => String::new(),
            count => format!(", {} skipped", number(count)),
        };
        Self {
            words,
            no: action.no,
            at: action.at.unix_timestamp(),
            who: action.who.clone(),
            title,
            icon,
            cls,
            state,
            is_running: action.state == ActionState::Running,
            progress: (!is_done).then_some((action.events + action.skipped, total)),
            counts: (!is_done || action.skipped > 0)
                .then(|| format!("{} of {} changed{skip_count}", number(action.events), number(total))),
            error: action.error.clone(),
            command: policy.is_none().then(|| past_command(action)),
            policy,
            undone_at: action.undone_at.map(time::OffsetDateTime::unix_timestamp),
            buttons: buttons(action),
        }
    }
}

fn buttons(action: &Action) -> Vec<Button> {
    let is_undoable = can_undo(action) && action.events > 0 && action.undone_at.is_none();
    let all = [
        (is_stopped(action), "Resume", "resume", "resume-action"),
        (action.can_resume, "Abort", "abort", "abort"),
        (is_undoable, "Undo", "undo", "undo"),
    ];
    let button = |(_, label, subcommand, what): (bool, &'static str, &str, &str)| Button {
        label,
        command: CommandLine::new(&format!("actions {subcommand}")).operand(action.no),
        href: url(
            "/ask",
            &[("what", what.to_owned()), ("action", action.no.to_string()), ("back", path(action.no))],
        ),
    };
    all.into_iter().filter(|(applies, ..)| *applies).map(button).collect()
}

/// Reconstructs the command line of an audit log entry.
fn past_command(action: &Action) -> CommandLine {
    if let Some(no) = undone_action(action) {
        return CommandLine::new("actions undo").operand(no);
    }
    let command = CommandLine::new(&action.what);
    match ActionKind::of(action) {
        ActionKind::Change(change) => CommandLine::for_change(change).with_recorded(&action.filter),
        ActionKind::Pause | ActionKind::Resume | ActionKind::Forget => command.operand(&action.filter),
        ActionKind::RetryAll => CommandLine::new("retry").with_recorded(&action.filter),
        ActionKind::ForgetTenant => CommandLine::new("forget").option("tenant", &action.filter),
        ActionKind::Schedule(what) => what.command(&action.filter),
        ActionKind::AdvanceSeq | ActionKind::Policy | ActionKind::Limit | ActionKind::Unknown => {
            command.with_recorded(&action.filter)
        }
    }
}
