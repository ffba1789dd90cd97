//! The Events page: lists matching events page by page, and offers bulk actions for them.

use std::collections::BTreeMap;

use axum::extract::Query;
use minijinja::{Value, context};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, counted, events, number, timestamp};
use outbox_admin::input::filter::{state_label, state_name};
use outbox_admin::status::groups;
use outbox_admin::status::view::{SEARCH_WINDOW, View};
use outbox_admin::why::job_details::{hide_markers, is_snoozed};
use outbox_store::{EventFilter, EventState, FoundEvents, QueueStats, StoredEvent};
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use super::fields::{Fields, JobFields, invalid_value};
use super::render::{Banner, PageError, PageResult};
use super::request::ConsoleRequest;

/// The number of events per page.
const PAGE_SIZE: u32 = 200;

/// The number of events per queue that a search by key or text scans at first. A deep search scans [`SEARCH_WINDOW`].
const QUICK_SEARCH_WINDOW: u32 = 20_000;

/// The bulk actions: their name, their label for all matches and for selected rows, and the states that they
/// apply to.
const BULK_ACTIONS: [(&str, &str, &str, &[EventState]); 7] = [
    ("retry", "Retry failed events", "Retry", &[EventState::Failed]),
    ("discard", "Discard failed events", "Discard", &[EventState::Failed]),
    ("retry-now", "Retry now", "Retry now", &[EventState::Waiting]),
    ("cancel", "Cancel waiting events", "Cancel", &[EventState::Waiting]),
    ("move", "Move", "Move", &[EventState::Waiting, EventState::Failed]),
    ("replay", "Replay delivered events", "Replay", &[EventState::Delivered]),
    ("restore", "Restore", "Restore", &[EventState::Discarded]),
];

/// A parsed search.
struct Search {
    fields: Fields,
    job_fields: JobFields,
    filter: EventFilter,
    is_deep: bool,
}

impl Search {
    /// `words` is the content of the search box. Text with a slash is treated as a key.
    fn of(words: &str, params: BTreeMap<String, String>) -> Result<Self, PageError> {
        let before = params.get("before").map(|cursor| parse_cursor(cursor)).transpose()?;
        let is_deep = params.contains_key("deep");
        let job_fields = JobFields::from_user_input(&params);
        let mut fields = Fields::from_user_input(params);
        let is_key = words.contains('/');
        if is_key {
            words.clone_into(&mut fields.key);
        }
        let mut filter = job_fields.narrow(fields.filter()?)?;
        filter.text = (!is_key && !words.is_empty()).then(|| words.to_owned());
        filter.before = before;
        Ok(Self { fields, job_fields, filter, is_deep })
    }

    fn window(&self) -> u32 {
        let is_lookup = self.filter.text.is_some() || self.filter.key.is_some();
        let is_quick = is_lookup && !self.is_deep && self.fields.group().is_none();
        if is_quick { QUICK_SEARCH_WINDOW } else { SEARCH_WINDOW }
    }

    /// Returns whether a deep search could find more than `found`.
    fn can_deepen(&self, found: &FoundEvents) -> bool {
        self.window() < SEARCH_WINDOW && !found.is_complete && found.events.len() < PAGE_SIZE as usize
    }

    async fn run(&self, console: &ConsoleRequest) -> Result<FoundEvents, PageError> {
        let admin = console.admin()?;
        Ok(match self.fields.group() {
            None => admin.find(&self.filter, self.window(), PAGE_SIZE).await?,
            group => groups::find(admin, &self.filter, group, PAGE_SIZE).await?,
        })
    }

    /// Returns the URL of the page that starts after the position `before`, or of the first page.
    fn url(&self, before: Option<(OffsetDateTime, i64)>) -> String {
        let mut more = self.job_fields.non_empty();
        more.extend(self.filter.text.clone().map(|text| ("q", text)));
        more.extend(self.is_deep.then(|| ("deep", "yes".to_owned())));
        more.extend(before.map(|(at, seq)| ("before", format!("{}_{seq}", at.unix_timestamp_nanos()))));
        self.fields.url("/events", &more)
    }

    /// Returns the actions that can apply to this search, whichever events are on the current page.
    fn bulk_actions(&self) -> Vec<BulkAction> {
        // Commands cannot select events by text or job fields. An action on all matches would ignore those
        // criteria, and so change more events than are listed.
        let is_exact = self.filter.text.is_none() && !self.filter.is_for_jobs();
        let link = |what: &str| {
            let all = self.fields.non_empty().is_empty().then(|| ("all", "yes".to_owned()));
            let more: Vec<_> = all.into_iter().chain([("what", what.to_owned())]).collect();
            self.fields.url("/ask", &more)
        };
        // An error group contains only dead letters.
        let applies = |state: &EventState| {
            let fits_group = matches!(state, EventState::Failed | EventState::Discarded);
            self.filter.wants(*state) && (self.fields.group().is_none() || fits_group)
        };
        BULK_ACTIONS
            .into_iter()
            .filter(|(.., states)| states.iter().any(applies))
            .map(|(what, label, verb, _)| BulkAction {
                what,
                label,
                verb,
                href: is_exact.then(|| link(what)),
            })
            .collect()
    }
}

#[derive(Serialize)]
struct BulkAction {
    what: &'static str,
    label: &'static str,
    verb: &'static str,
    /// The confirmation page for all matching events.
    href: Option<String>,
}

fn parse_cursor(text: &str) -> Result<(OffsetDateTime, i64), PageError> {
    let cursor = text.split_once('_').and_then(|(at, seq)| {
        Some((OffsetDateTime::from_unix_timestamp_nanos(at.parse().ok()?).ok()?, seq.parse().ok()?))
    });
    cursor.ok_or_else(|| invalid_value("the page position", text, "search again to start at the first page"))
}

pub(super) async fn page(
    console: ConsoleRequest,
    Query(mut params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let words = params.remove("q").map(|words| words.trim().to_owned()).unwrap_or_default();
    let error_page = |error| console.error_page(error);
    let mut search = Search::of(&words, params).map_err(error_page)?;
    let view = console.unlocked_view().await?;
    if let Some(target) = exact_target(&console, &search).await.map_err(error_page)? {
        return Ok(console.redirect(&target));
    }
    let mut found = search.run(&console).await.map_err(error_page)?;
    if found.events.is_empty() && search.can_deepen(&found) {
        search.is_deep = true;
        found = search.run(&console).await.map_err(error_page)?;
    }
    found.events.iter_mut().filter(|event| view.jobs.contains_key(&event.queue)).for_each(hide_markers);
    let Search { fields, job_fields, filter, .. } = &search;
    if is_type_name(&search, &found) {
        let exact = fields.url("/events", &[job_fields.non_empty(), vec![("type", words)]].concat());
        return Ok(console.redirect(&exact));
    }
    let has_more = !found.is_complete && found.events.len() == PAGE_SIZE as usize;
    let last = found.events.last().filter(|_| has_more);
    let equivalent = CommandLine::new("list")
        .filter(filter, fields.group())
        .options("status", filter.states.iter().copied().map(state_name));
    let values = context! {
        events => found.events.iter().map(Row::of).collect::<Vec<_>>(),
        bulk => search.bulk_actions(),
        of_queue => filter.queue.as_ref().and_then(|name| view.queue(name)).map(pause_button),
        fields,
        job_fields => (filter.is_for_jobs() || !view.jobs.is_empty()).then_some(job_fields),
        names => view.queues.iter().map(|queue| queue.queue.as_str()).collect::<Vec<_>>(),
        states => EventState::ALL.map(state_name),
        here => "/events",
        q => words,
        text => filter.text,
        this_page => search.url(filter.before),
        deeper => search.can_deepen(&found).then(|| search.url(filter.before) + "&deep=yes"),
        deep_window => number(SEARCH_WINDOW.into()),
        newest => filter.before.map(|_| search.url(None)),
        older => last.map(|last| search.url(Some((last.at(), last.seq)))),
    };
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    Ok(console.page("events.html", "events", &equivalent, &banner(&search, &found, &view), failed, values))
}

/// Returns the event's page if the search text is the id of an event. Any other UUID may be an aggregate id.
async fn exact_target(console: &ConsoleRequest, search: &Search) -> Result<Option<String>, PageError> {
    let Some(id) = search.filter.text.as_deref().and_then(|text| Uuid::parse_str(text).ok()) else {
        return Ok(None);
    };
    let found = console.admin()?.find(&EventFilter::ids(vec![id]), 1, 1).await?;
    Ok((!found.events.is_empty()).then(|| format!("/event/{id}")))
}

/// Returns whether the search text is the exact type of every result. A search by type is then better,
/// because it scans more events and allows actions on all matches.
fn is_type_name(search: &Search, found: &FoundEvents) -> bool {
    let filter = &search.filter;
    filter.text.is_some()
        && filter.event_type.is_none()
        && filter.before.is_none()
        && !found.events.is_empty()
        && found.events.iter().all(|event| event.event_type == filter.text)
}

fn pause_button(queue: &QueueStats) -> Value {
    let (what, label) = if queue.paused { ("resume", "Resume") } else { ("pause", "Pause") };
    let name = &queue.queue;
    context! {
        label => format!("{label} {name}"),
        command => CommandLine::new(what).operand(name),
        fields => [("what", what), ("queue", name.as_str())],
    }
}

fn banner(search: &Search, found: &FoundEvents, view: &View) -> Banner {
    let (count, is_first) = (found.events.len() as u64, search.filter.before.is_none());
    let is_full = !found.is_complete && count == u64::from(PAGE_SIZE);
    let window = number(search.window().into());
    let title = match (count, found.is_complete) {
        (0, _) if !is_first => "No older matches found.".to_owned(),
        _ if !is_first => format!("Showing {}.", counted(count, "older event")),
        (0, true) => "No matching events.".to_owned(),
        (0, false) => format!("No matches among the latest {window} events of each queue."),
        (_, true) => format!("{} found.", events(count)),
        _ if is_full => format!("Showing the latest {}.", events(count)),
        _ => format!("{} found among the latest {window} events of each queue.", events(count)),
    };
    let text = match (&search.filter.text, count) {
        (Some(_), _) => "The text can be an aggregate id, the start of an event id, or part of a type.",
        (None, 0) => "The Type and Key fields must match exactly. Payloads are not searched.",
        (None, _) => "Newest first.",
    };
    let mut banner = Banner::new("look", title, text);
    // A full page does not show whether a scan also reached its limit, so assume that it did if it could have.
    let is_large = view.queues.iter().any(|queue| i128::from(queue.last_seq) > search.window().into());
    let has_criteria = search.filter.text.is_some() || !search.fields.non_empty().is_empty();
    if !found.is_complete && (!is_full || is_large && has_criteria) {
        banner.lines.push(format!(
            "A search scans at most {window} events per queue and state, so older matches may be missing. Set Until to search older delivered events."
        ));
    }
    banner
}

#[derive(Serialize)]
struct Row {
    icon: &'static str,
    cls: &'static str,
    state: &'static str,
    id: String,
    #[serde(rename = "type")]
    event_type: String,
    key: String,
    text: String,
    at: i64,
}

impl Row {
    fn of(event: &StoredEvent) -> Self {
        let (icon, cls) = icon(event.state);
        Self {
            icon,
            cls,
            state: state_label(event),
            id: event.id.to_string(),
            event_type: type_name(event),
            key: event.key(),
            text: text(event),
            at: event.at().unix_timestamp(),
        }
    }
}

pub(super) fn type_name(event: &StoredEvent) -> String {
    event.event_type.clone().unwrap_or_else(|| "(no type)".to_owned())
}

/// Returns the icon and CSS colour class for a state.
pub(super) fn icon(state: EventState) -> (&'static str, &'static str) {
    match state {
        EventState::Delivered => ("ok", "ok"),
        EventState::Failed => ("bad", "bad"),
        EventState::Discarded => ("hand", "mid"),
        _ => ("wait", "mid"),
    }
}

/// Returns a short description of an event's state.
pub(super) fn text(event: &StoredEvent) -> String {
    let receipt = event.receipt.as_deref().unwrap_or_default();
    match event.state {
        EventState::Delivered if receipt.is_empty() => "Delivered".to_owned(),
        EventState::Delivered => format!("Delivered: {receipt}"),
        EventState::Discarded => format!("{} by an operator", capitalized(state_label(event))),
        EventState::InFlight => "In flight".to_owned(),
        EventState::Failed => event.last_error.clone().unwrap_or_default(),
        _ if event.is_behind => "Waiting behind earlier events with the same key".to_owned(),
        _ => match (event.due_at, &event.last_error) {
            (Some(due), _) if is_snoozed(event) => format!("Snoozed until {}", timestamp(due)),
            (Some(due), Some(error)) => format!("Next retry at {}: {error}", timestamp(due)),
            (Some(due), None) => format!("Delayed until {}", timestamp(due)),
            _ => "Waiting".to_owned(),
        },
    }
}
