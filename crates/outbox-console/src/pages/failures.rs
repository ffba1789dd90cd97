//! The Failed page: dead letters grouped by error, with buttons to retry or discard each group.

use std::collections::{BTreeMap, HashMap, HashSet};

use axum::extract::Query;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::events_waiting;
use outbox_admin::input::filter::own_key;
use outbox_admin::status::dead_letters::DeadLetters;
use outbox_admin::status::groups::Group;
use outbox_admin::status::view::View;
use outbox_store::{ChangeKind, EventFilter};
use serde::Serialize;
use time::OffsetDateTime;

use super::fields::{Fields, require_known_names};
use crate::request::ConsoleRequest;
use crate::views::charts::spark;
use crate::views::render::{Banner, PageError, PageResult, context};
use outbox_admin::vocabulary::Vocabulary;

/// Maximum number of events shown per group.
const MAX_EVENTS_PER_GROUP: usize = 10;

/// The number of groups per page.
const PAGE_SIZE: usize = 100;

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let page = params.get("page").and_then(|page| page.parse::<usize>().ok()).unwrap_or(1);
    let fields = Fields::from_user_input(params);
    let names: Vec<&str> = view.queues.iter().map(|queue| queue.queue.as_str()).collect();
    let form = context! { fields, names, here => "/failures" };
    let page = list(&console, &view, &fields, page, form.clone()).await;
    page.map_err(|error| console.form_error("failures.html", "failures", &view, error, form))
}

async fn list(
    console: &ConsoleRequest,
    view: &View,
    fields: &Fields,
    page: usize,
    form: Value,
) -> Result<Response, PageError> {
    let filter = fields.filter()?;
    let found = DeadLetters::list(console.store.admin(), &view.queues, &filter, fields.group()).await?;
    if found.count == 0 {
        require_known_names(console, &filter).await?;
    }
    let behind: HashMap<uuid::Uuid, u64> =
        view.blocked.iter().filter_map(|key| Some((key.head.as_ref()?.0, key.waiting))).collect();
    let holds = |group: &Group| group.events.iter().filter_map(|event| behind.get(&event.id)).sum::<u64>();
    // The first page has the newest error and each queue's largest group, however many groups another queue has.
    let (newest, mut queues) = (found.newest().map(|group| &group.group_id), HashSet::new());
    let mut groups: Vec<(&Group, u64)> = found.groups.iter().map(|group| (group, holds(group))).collect();
    groups.sort_by_cached_key(|(group, holds)| {
        (*holds == 0, !queues.insert(&group.queue) && Some(&group.group_id) != newest)
    });
    let words =
        Vocabulary::of(view, filter.queue.iter().chain(found.groups.iter().map(|group| &group.queue)));
    let is_blocking = groups.first().is_some_and(|(_, holds)| *holds > 0);
    let banner = banner(&found, is_blocking, fields.non_empty().is_empty(), words);
    let pages = groups.len().div_ceil(PAGE_SIZE).max(1);
    let page = page.clamp(1, pages);
    let link = |page: usize| fields.url("/failures", &[("page", page.to_string())]);
    let back = fields.url("/failures", &[]);
    let row = |(group, holds): &(&Group, u64)| GroupRow {
        is_newest: groups.len() > 1 && Some(&group.group_id) == newest,
        ..GroupRow::of(group, &filter, *holds, &back, Vocabulary::of(view, [&group.queue]))
    };
    let values = context! {
        groups => groups.iter().skip((page - 1) * PAGE_SIZE).take(PAGE_SIZE).map(row).collect::<Vec<_>>(),
        previous => (page > 1).then(|| link(page - 1)),
        next => (page < pages).then(|| link(page + 1)),
        is_sampled => found.groups.iter().any(|group| group.is_estimate),
        ..form
    };
    let equivalent = CommandLine::new("failed groups").filter(&filter, fields.group());
    Ok(console.page("failures.html", "failures", &equivalent, &banner, view, values))
}

fn banner(found: &DeadLetters, is_blocking: bool, is_all: bool, words: Vocabulary) -> Banner {
    let (icon, title, text) = match found.count {
        0 if is_all => {
            ("ok", "No failed events.".to_owned(), "Events that have failed permanently appear here.")
        }
        0 => (
            "look",
            "No matching failed events.".to_owned(),
            "Other events may have failed. Clear the filters to see them.",
        ),
        count => {
            let qualifier = if !found.is_complete {
                "At least "
            } else if found.is_estimate {
                "About "
            } else {
                ""
            };
            let others = if is_blocking { " Later events are blocked." } else { "" };
            let text = "Review each group, then retry or discard it. Groups that block other events are listed first.";
            ("warn", format!("{qualifier}{} failed.{others}", words.count(count)), text)
        }
    };
    let mut banner = Banner::new(icon, words.reword(&title), words.reword(text));
    banner.lines.extend(found.caveats());
    banner
}

#[derive(Serialize)]
struct Row {
    id: String,
    key: Option<String>,
    at: i64,
    tries: u32,
}

#[derive(Serialize)]
struct GroupRow {
    group_id: String,
    count: String,
    is_estimate: bool,
    is_newest: bool,
    error: String,
    event_type: String,
    queue: String,
    holds: Option<String>,
    hours: Value,
    first: i64,
    last: i64,
    command: CommandLine,
    all: String,
    /// The label and the confirmation page of each change.
    changes: [(String, String); 2],
    events: Vec<Row>,
    /// Whether `events` are the group's latest, and not from a sample.
    are_latest: bool,
}

impl GroupRow {
    fn of(group: &Group, search: &EventFilter, holds: u64, back: &str, words: Vocabulary) -> Self {
        let filter = group.filter(search);
        let selection = Fields::from_filter(&filter, Some(&group.group_id));
        let these = match group.count {
            _ if group.is_estimate => "this group".to_owned(),
            1 => words.reword("this event"),
            _ => format!("these {}", group.figure()),
        };
        let change = |(verb, what): (&str, ChangeKind)| {
            (
                format!("{verb} {these}"),
                selection.url("/ask", &[("what", what.name().to_owned()), ("back", back.to_owned())]),
            )
        };
        let row = |event: &outbox_store::StoredEvent| Row {
            id: event.id.to_string(),
            key: own_key(event),
            at: event.at().unix_timestamp(),
            tries: event.retry_count,
        };
        let listed = if group.latest > 0 { &group.events[..group.latest] } else { &group.events };
        Self {
            count: group.figure(),
            is_estimate: group.is_estimate,
            is_newest: false,
            error: if group.error.is_empty() {
                "No error was recorded".to_owned()
            } else {
                group.error.clone()
            },
            group_id: group.group_id.clone(),
            event_type: group.event_type.clone().unwrap_or_else(|| "(no type)".to_owned()),
            queue: group.queue.clone(),
            holds: (holds > 0).then(|| words.reword(&events_waiting(holds))),
            hours: Value::from_safe_string(spark(&per_hour(group), 3.0, "Failures in the last 24 hours", "")),
            first: group.first.unix_timestamp(),
            last: group.last.unix_timestamp(),
            command: CommandLine::for_change(ChangeKind::Retry).filter(&filter, Some(&group.group_id)),
            all: selection.url("/events", &[]),
            changes: [("Retry", ChangeKind::Retry), ("Discard", ChangeKind::Discard)].map(change),
            events: listed.iter().take(MAX_EVENTS_PER_GROUP).map(row).collect(),
            are_latest: group.latest > 0,
        }
    }
}

/// Counts the group's failures in each of the last 24 hours, oldest first. A sampled event stands for several.
fn per_hour(group: &Group) -> [u64; 24] {
    let (now, mut hours) = (OffsetDateTime::now_utc(), [0; 24]);
    let weight = (group.count - group.latest as u64) / (group.events.len() - group.latest).max(1) as u64;
    for (index, event) in group.events.iter().enumerate() {
        if let Some(hour) = 23_usize.checked_sub((now - event.at()).whole_hours().max(0) as usize) {
            hours[hour] += if index < group.latest { 1 } else { weight };
        }
    }
    hours
}
