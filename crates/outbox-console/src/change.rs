//! Parses a request to change events, and renders its confirmation page.
//!
//! If more events match or more warnings apply after the confirmation page is shown, the operator has to confirm again.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::Form;
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::actions::bulk::{self, Selection};
use outbox_admin::actions::outcome::{proposed_change, required_state};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, events_are, number};
use outbox_admin::input::typed_time::TypedTime;
use outbox_store::{Change, ChangeKind, EventFilter};

use super::fields::{Fields, invalid_value};
use super::render::{Banner, PageError, PageResult, context};
use super::request::ConsoleRequest;
use super::vocabulary::Vocabulary;

/// A selection of at most this many events is small enough to look up its queues, and to list its ids in a form.
const MAX_LOOKED_UP_EVENTS: u32 = 200;

pub(super) type Params = BTreeMap<String, String>;

/// Collects the fields of a form. Each ticked checkbox submits its own `id`, so those are joined by commas.
pub(super) fn params(pairs: Vec<(String, String)>) -> Params {
    let (ids, others): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|(name, _)| name == "id");
    let ids: Vec<String> = ids.into_iter().map(|(_, id)| id).collect();
    others.into_iter().chain([("id".to_owned(), ids.join(","))]).collect()
}

pub(super) fn bad_request(title: &str, text: &str) -> PageError {
    PageError::Request(StatusCode::BAD_REQUEST, Banner::new("warn", title, text))
}

/// Returns whether the page that submitted this form has shown as many warnings as apply now.
pub(super) fn has_shown(params: &Params, warnings: &[String]) -> bool {
    params.get("warnings").and_then(|count| count.parse().ok()).unwrap_or(0) >= warnings.len()
}

/// A requested change and the events that it applies to.
pub(super) struct ChangeRequest {
    pub(super) change: Change,
    /// Maximum number of events to replay per second.
    pub(super) rate: Option<f64>,
    fields: Fields,
    filter: EventFilter,
    /// The number of events that the operator confirmed.
    expected: Option<usize>,
    /// The page that the Back button opens.
    back: String,
}

impl ChangeRequest {
    pub(super) fn of(params: &Params) -> Result<Self, PageError> {
        let get = |name: &str| params.get(name).map(String::as_str).unwrap_or_default();
        let name = if get("what") == "replay" && !get("new_ids").is_empty() { "copy" } else { get("what") };
        let change = Change::named(name, Some(get("to")))
            .ok_or_else(|| bad_request("Unknown action.", "Nothing was changed."))?;
        let rate = if is_replay(&change) { parse_rate(get("rate"))? } else { None };
        let fields = Fields::from_hidden_inputs(params.clone());
        let mut filter = fields.filter()?;
        if filter == EventFilter::default() && fields.group().is_none() && get("all") != "yes" {
            let title = if get("selection").is_empty() {
                "Set at least one filter."
            } else {
                "No rows are selected."
            };
            return Err(bad_request(title, "Nothing was changed."));
        }
        // Like their commands, these changes take events in two states. A move thus keeps a key together.
        // A phase still applies.
        if change.to().is_some() || change.is_cancel() {
            filter.states.clear();
        }
        // Exclude events that arrive while the operator is reading the confirmation page.
        if filter.until.is_none() && filter.ids.is_empty() {
            let now = time::OffsetDateTime::now_utc();
            let until = Some(now.replace_nanosecond(0).unwrap_or(now) + time::Duration::SECOND);
            filter.until = until.filter(|_| filter.since < until);
        }
        let back = match (get("back"), &filter.ids[..]) {
            (back, _) if back.starts_with("/event") || back.starts_with("/backlog?") => back.to_owned(),
            (_, [id]) => format!("/event/{id}"),
            _ => fields.url("/events", &[]),
        };
        Ok(Self {
            change,
            rate,
            fields,
            filter,
            expected: get("expect").parse::<u32>().ok().map(|count| count as usize),
            back,
        })
    }

    /// Selects and checks the events. The result has all of its warnings in `warnings`.
    pub(super) async fn select(&self, console: &ConsoleRequest) -> Result<Selection, PageError> {
        let (change, filter, group) = (&self.change, &self.filter, self.fields.group());
        if self.needs_target() {
            // The move is checked on the next page, when its target is known.
            let ids = bulk::matching_ids(console.admin()?, change, filter, group).await?;
            return Ok(Selection { ids, ..Selection::default() });
        }
        let (store, configured) = (&*console.store, &console.configured());
        let mut selection =
            bulk::select(store, configured, &console.sink_queues(), change, filter, group).await?;
        selection.warnings.extend(selection.endpoint_warning.take().as_deref().map(capitalized));
        Ok(selection)
    }

    fn needs_target(&self) -> bool {
        self.change.to().is_some_and(str::is_empty)
    }

    /// Returns how many of the confirmed events are no longer among the `count` matches, or `None` if the
    /// operator has yet to confirm.
    ///
    /// Fewer matches need no new confirmation. Otherwise an operator could never cancel events that a relay is
    /// delivering, because their number keeps falling.
    pub(super) fn confirmed_shortfall(&self, count: usize) -> Option<u64> {
        match self.expected {
            _ if count == 0 || self.needs_target() => None,
            Some(expected) => expected.checked_sub(count).map(|missing| missing as u64),
            None => (count == 1 && self.change.to().is_none()).then_some(0),
        }
    }

    pub(super) fn command(&self) -> CommandLine {
        CommandLine::for_change(self.change.kind())
            .filter(&self.filter, self.fields.group())
            .options("to", if self.needs_target() { Some("QUEUE") } else { self.change.to() })
    }

    /// Returns the hidden inputs that repeat this request for the selected events.
    fn hidden_fields(&self, Selection { ids, warnings, .. }: &Selection) -> Vec<(&'static str, String)> {
        let (mut filter, count) = (self.filter.clone(), ids.len());
        // Other jobs can enter a phase in the meantime. For example, as many others may be running by then.
        if filter.phase.is_some() && count <= MAX_LOOKED_UP_EVENTS as usize {
            filter.ids.clone_from(ids);
        }
        let mut hidden = Fields::from_filter(&filter, self.fields.group()).non_empty();
        hidden.retain(|(name, _)| *name != "status" || self.filter.phase.is_some());
        // The form's checkbox decides between a replay and a copy.
        let what = if is_replay(&self.change) { "replay" } else { self.change.name() };
        hidden.extend([("what", what.to_owned()), ("back", self.back.clone())]);
        if !self.needs_target() {
            hidden.extend([("expect", count.to_string()), ("warnings", warnings.len().to_string())]);
            hidden.extend(self.change.to().map(|to| ("to", to.to_owned())));
        }
        hidden
    }

    /// Explains times that may have been misread, and matching events that the change leaves in flight.
    async fn notes(&self, console: &ConsoleRequest, words: Vocabulary) -> Result<Vec<String>, PageError> {
        let mut notes = Vec::new();
        for (name, text) in [("Since", &self.fields.since), ("Until", &self.fields.until)] {
            let warnings = TypedTime::parse(text).map(|time| time.warnings(None)).unwrap_or_default();
            notes.extend(warnings.iter().map(|warning| format!("{name} {text:?} {warning}.")));
        }
        let count =
            bulk::in_flight(console.admin()?, &self.change, &self.filter, self.fields.group()).await?;
        if count > 0 && self.change != Change::CancelRunning {
            notes.push(words.reword(&format!("{} in flight and cannot be changed.", events_are(count))));
        }
        Ok(notes)
    }

    fn banner(&self, selection: &Selection, proposal: &str, words: Vocabulary) -> Banner {
        let count = selection.ids.len() as u64;
        let mut banner = match self.expected.filter(|expected| *expected < selection.ids.len()) {
            Some(expected) => {
                let title = format!(
                    "The filter now matches {} instead of {}.",
                    words.count(count),
                    number(expected as u64)
                );
                Banner::new("warn", title, "Nothing was changed. Confirm again to continue.")
            }
            None => {
                Banner::new("warn", format!("{proposal}?"), words.reword(effect(self.change.kind(), count)))
            }
        };
        let unaffected = (self.filter.ids.len() as u64).saturating_sub(count);
        if unaffected > 0 {
            let text = format!("{} of the selected events will not change.", number(unaffected));
            banner.lines.push(words.reword(&format!("{text} {}", applies_to(&self.change))));
        } else if self.change.to().is_some() && self.filter.ids.is_empty() && self.filter.phase.is_none() {
            banner.lines.push(words.reword(&applies_to(&self.change)));
        }
        banner
    }
}

fn is_replay(change: &Change) -> bool {
    matches!(change, Change::Replay | Change::Copy)
}

fn parse_rate(text: &str) -> Result<Option<f64>, PageError> {
    match text.trim() {
        "" => Ok(None),
        rate => bulk::parse_rate(rate).map(Some).map_err(|expected| invalid_value("Rate", text, expected)),
    }
}

/// Shows the confirmation page. Selected rows arrive in a POST request, because their ids do not fit in a URL.
pub(super) async fn page(console: ConsoleRequest, Form(pairs): Form<Vec<(String, String)>>) -> PageResult {
    console.unlocked_view().await?;
    let error_page = |error| console.error_page(error);
    let request = ChangeRequest { expected: None, ..ChangeRequest::of(&params(pairs)).map_err(error_page)? };
    let selection = request.select(&console).await.map_err(error_page)?;
    question(&console, &request, &selection).await.map_err(error_page)
}

/// Renders the confirmation page with the number of matching events.
pub(super) async fn question(
    console: &ConsoleRequest,
    request: &ChangeRequest,
    selection: &Selection,
) -> Result<Response, PageError> {
    let (view, count) = (console.view().await?, selection.ids.len());
    let mut queues = Vec::from_iter(request.filter.queue.clone());
    if queues.is_empty() && (1..=MAX_LOOKED_UP_EVENTS as usize).contains(&count) {
        let selected = EventFilter::ids(selection.ids.clone());
        let found = console.admin()?.find(&selected, MAX_LOOKED_UP_EVENTS, MAX_LOOKED_UP_EVENTS).await?;
        queues.extend(found.events.into_iter().map(|event| event.queue));
    }
    let words = Vocabulary::of(&view, queues);
    let command = request.command().options("rate", request.rate.map(|rate| rate.to_string()));
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let equivalent = command.clone().flag("dry-run", true);
    let notes = request.notes(console, words).await?;
    let render = |template, mut banner: Banner, values: Value| {
        banner.lines.extend(selection.warnings.iter().map(|text| words.reword_warning(text)));
        banner.lines.extend(notes);
        console.page(template, "", &equivalent, &banner, failed, context! { back => request.back, ..values })
    };
    if count == 0 {
        let text = format!("Nothing was changed. {}", applies_to(&request.change));
        let banner = Banner::new("look", words.reword("No matching events."), words.reword(&text));
        return Ok(render("message.html", banner, context! {}));
    }
    let mut proposal = words.reword(&proposed_change(request.change.kind(), count as u64));
    let targets = request.needs_target().then(|| {
        let known = view.queues.iter().map(|queue| &queue.queue).chain(&view.configured.queues);
        known.filter(|name| Some(*name) != request.filter.queue.as_ref()).collect::<BTreeSet<_>>()
    });
    if targets.as_ref().is_some_and(BTreeSet::is_empty) {
        return Err(bad_request("Cannot move this selection.", "There is no other queue."));
    }
    if let Some(to) = request.change.to().filter(|to| !to.is_empty()) {
        proposal = format!("{proposal} to {to}");
    }
    let values = context! {
        fields => request.hidden_fields(selection),
        button => if targets.is_some() { "Continue" } else { &proposal },
        targets,
        noun => words,
        replay => is_replay(&request.change).then(|| context! { rate => request.rate, new_ids => request.change == Change::Copy }),
        command,
    };
    Ok(render("confirm.html", request.banner(selection, &proposal, words), values))
}

/// Explains which events a change can apply to.
fn applies_to(change: &Change) -> String {
    format!("This action applies to events that are {}.", required_state(change.kind()))
}

/// Returns the text that explains a change's consequences when the operator is asked to confirm.
pub(super) fn effect(change: ChangeKind, count: u64) -> &'static str {
    match (change, count) {
        (ChangeKind::Retry, 1) => "This event will be queued for delivery with the same id.",
        (ChangeKind::Retry, _) => {
            "These events will be queued for delivery, oldest first, with the same ids."
        }
        (ChangeKind::Discard | ChangeKind::Cancel, 1) => {
            "This event will not be delivered. Later events with the same key will still be delivered. You can undo this in the audit log until retention deletes the event."
        }
        (ChangeKind::Discard | ChangeKind::Cancel, _) => {
            "These events will not be delivered. Later events with the same key will still be delivered. You can undo this in the audit log until retention deletes the events."
        }
        (ChangeKind::CancelRunning, _) => {
            "A running job is stopped at its worker's next heartbeat, and is not retried. Work that it has already done is not undone. To run a cancelled job again, undo this in the audit log."
        }
        (ChangeKind::Restore, _) => {
            "A discarded event returns to the failed list. A cancelled event is queued for delivery."
        }
        (ChangeKind::Replay, 1) => {
            "This event will be queued again. Unless you give it a new id, consumers that deduplicate will ignore it if they have already processed it."
        }
        (ChangeKind::Replay, _) => {
            "These events will be queued again, oldest first. Unless you give them new ids, consumers that deduplicate will ignore any that they have already processed."
        }
        (ChangeKind::Copy, 1) => "A copy of this event will be queued with a new id.",
        (ChangeKind::Copy, _) => "Copies of these events will be queued with new ids, oldest first.",
        (ChangeKind::RetryNow, 1) => "This event will be retried without waiting for its backoff to end.",
        (ChangeKind::RetryNow, _) => "These events will be retried without waiting for their backoff to end.",
        (ChangeKind::Release, _) => "A held event is queued for delivery. You cannot undo this.",
        (ChangeKind::Move, 1) => {
            "This event will move to the target queue. Until it is delivered, you can undo the move in the audit log."
        }
        (ChangeKind::Move, _) => {
            "These events will move to the target queue in order. Until they are delivered, you can undo the move in the audit log."
        }
    }
}
