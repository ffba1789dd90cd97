//! The Failed page: dead letters grouped by error, with buttons to retry or discard each group.

use std::collections::{BTreeMap, HashMap};

use axum::extract::Query;
use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{events_waiting, number};
use outbox_admin::input::filter::own_key;
use outbox_admin::status::groups::{self, Group};
use outbox_store::{ChangeKind, EventFilter};
use serde::Serialize;
use time::OffsetDateTime;

use super::charts::spark;
use super::confirm::effect;
use super::fields::Fields;
use super::render::{Banner, PageResult, context};
use super::request::ConsoleRequest;
use super::vocabulary::Vocabulary;

/// Maximum number of events shown per group.
const MAX_EVENTS_PER_GROUP: usize = 10;

/// The number of groups per page.
const PAGE_SIZE: usize = 100;

pub(super) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let error_page = |error| console.error_page(error);
    let page = params.get("page").and_then(|page| page.parse::<usize>().ok()).unwrap_or(1);
    let fields = Fields::from_user_input(params);
    let filter = fields.filter().map_err(error_page)?;
    let view = console.unlocked_view().await?;
    let admin = console.admin().map_err(|error| console.error_page(error.into()))?;
    let (mut groups, is_complete) = groups::groups(admin, &filter, fields.group())
        .await
        .map_err(|error| console.error_page(error.into()))?;
    let behind: HashMap<uuid::Uuid, u64> =
        view.blocked.iter().filter_map(|key| Some((key.head.as_ref()?.0, key.waiting))).collect();
    let holds = |group: &Group| group.events.iter().filter_map(|event| behind.get(&event.id)).sum::<u64>();
    // If other events are waiting behind a group's dead letters, list that group first.
    groups.sort_by_key(|group| holds(group) == 0);
    let count: u64 = groups.iter().map(|group| group.count).sum();
    let holding = groups.iter().filter(|group| holds(group) > 0).count();
    let words = Vocabulary::of(&view, filter.queue.iter().chain(groups.iter().map(|group| &group.queue)));
    let banner = banner(count, holding, is_complete, filter == EventFilter::default(), words);
    let now = OffsetDateTime::now_utc();
    let pages = groups.len().div_ceil(PAGE_SIZE).max(1);
    let page = page.clamp(1, pages);
    let link = |page: usize| fields.url("/failures", &[("page", page.to_string())]);
    let (previous, next) = ((page > 1).then(|| link(page - 1)), (page < pages).then(|| link(page + 1)));
    let shown: Vec<GroupRow> = groups
        .iter()
        .skip((page - 1) * PAGE_SIZE)
        .take(PAGE_SIZE)
        .enumerate()
        .map(|(index, group)| {
            let words = Vocabulary::of(&view, [&group.queue]);
            GroupRow::of(group, &filter, holds(group), now, index == 0, words)
        })
        .collect();
    let names: Vec<&str> = view.queues.iter().map(|queue| queue.queue.as_str()).collect();
    let equivalent = CommandLine::new("failed groups").filter(&filter, fields.group());
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let values = context! { groups => shown, previous, next, fields, names, here => "/failures" };
    Ok(console.page("failures.html", "failures", &equivalent, &banner, failed, values))
}

fn banner(count: u64, holding: usize, is_complete: bool, is_all: bool, words: Vocabulary) -> Banner {
    if count == 0 {
        let title = if is_all { "No failed events." } else { "No matching failed events." };
        return Banner::new(
            "ok",
            words.reword(title),
            words.reword("Events that have failed permanently appear here."),
        );
    }
    let more = if is_complete { "" } else { "More than " };
    let others = if holding == 0 { "" } else { " Later events are blocked." };
    let title = format!("{more}{} failed.{others}", words.count(count));
    let text =
        "Review each group, then retry or discard it. Groups that block other events are listed first.";
    Banner::new("warn", words.reword(&title), words.reword(text))
}

/// A Retry or Discard button for a group of dead letters, with its confirmation form.
#[derive(Serialize)]
struct GroupAction {
    label: String,
    question: String,
    text: String,
    button: String,
    command: CommandLine,
    fields: Vec<(&'static str, String)>,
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
    noun: Vocabulary,
    open: bool,
    count: u64,
    error: String,
    event_type: String,
    queue: String,
    holds: Option<String>,
    hours: Value,
    first: i64,
    last: i64,
    command: CommandLine,
    all: String,
    asks: Vec<GroupAction>,
    events: Vec<Row>,
}

impl GroupRow {
    fn of(
        group: &Group,
        search: &EventFilter,
        holds: u64,
        now: OffsetDateTime,
        open: bool,
        words: Vocabulary,
    ) -> Self {
        // Exclude events that fail after the page is rendered, because the operator has not seen them.
        let mut search = search.clone();
        search.until.get_or_insert(now.replace_nanosecond(0).unwrap_or(now) + time::Duration::SECOND);
        let (these, filter) = (words.reword(&these(group.count)), group.filter(&search));
        let selection = Fields::from_filter(&filter, Some(&group.group_id));
        let command = |what| CommandLine::for_change(what).filter(&filter, Some(&group.group_id));
        let event_type = group.event_type.clone().unwrap_or_else(|| "(no type)".to_owned());
        let fields = |what: ChangeKind| {
            let mut fields = selection.non_empty();
            let own = [("what", what.name().to_owned()), ("expect", group.count.to_string())];
            fields.extend(own);
            fields
        };
        let ask = |what: ChangeKind, verb: &str| GroupAction {
            label: format!("{verb} {these}"),
            question: format!("{verb} {} of type {event_type}?", words.count(group.count)),
            text: words.reword(effect(what, group.count)),
            button: format!("{verb} {}", words.count(group.count)),
            command: command(what),
            fields: fields(what),
        };
        let hours = (0..24).map(|hour| {
            let (from, to) = (now - time::Duration::hours(24 - hour), now - time::Duration::hours(23 - hour));
            group.events.iter().filter(|event| event.at() >= from && event.at() < to).count() as u64
        });
        let row = |event: &outbox_store::StoredEvent| Row {
            id: event.id.to_string(),
            key: own_key(event),
            at: event.at().unix_timestamp(),
            tries: event.retry_count,
        };
        Self {
            noun: words,
            open,
            count: group.count,
            error: if group.error.is_empty() {
                "No error was recorded".to_owned()
            } else {
                group.error.clone()
            },
            group_id: group.group_id.clone(),
            event_type: event_type.clone(),
            queue: group.queue.clone(),
            holds: (holds > 0).then(|| words.reword(&events_waiting(holds))),
            hours: Value::from_safe_string(spark(
                &hours.collect::<Vec<_>>(),
                3.0,
                "Failures in the last 24 hours",
                "",
            )),
            first: group.first.unix_timestamp(),
            last: group.last.unix_timestamp(),
            command: command(ChangeKind::Retry),
            all: selection.url("/events", &[]),
            asks: vec![ask(ChangeKind::Retry, "Retry"), ask(ChangeKind::Discard, "Discard")],
            events: group.events.iter().take(MAX_EVENTS_PER_GROUP).map(row).collect(),
        }
    }
}

fn these(count: u64) -> String {
    if count == 1 { "this event".to_owned() } else { format!("these {}", number(count)) }
}
