//! Confirms and starts a change to events.
//!
//! If more events match or more warnings apply after the confirmation page is shown, the operator has to confirm again.

use std::collections::BTreeSet;

use outbox_admin::actions::bulk::{self, BulkOptions, Selection};
use outbox_admin::actions::matching;
use outbox_admin::actions::outcome::{proposed_change, required_state};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{capitalized, events_are, number};
use outbox_admin::status::view::View;
use outbox_store::{Change, ChangeKind, EventFilter};

use super::background::run_in_background;
use super::question::{Outcome, Params, Question, is_accepted, with_checks};
use super::scope::Scope;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, InvalidValue, PageError, bad_request, context};
use outbox_admin::vocabulary::Vocabulary;

/// A selection of at most this many events is small enough to look up its queues, and to list its ids in a form.
const MAX_LOOKED_UP_EVENTS: u32 = 200;

pub(crate) async fn answer(
    console: &ConsoleRequest,
    params: &Params,
    is_sent: bool,
) -> Result<Outcome, PageError> {
    let request = ChangeRequest::of(params)?;
    let mut selection = request.select(console).await?;
    if is_sent
        && let Ok(rate) = request.rate
        && let Some(skipped) = request.confirmed_shortfall(selection.ids.len())
        && is_accepted(params, &mut selection.checks)
    {
        let filter = &request.command().recorded();
        let command = &format!("{} {filter}", request.change.name());
        let options = BulkOptions { who: &console.operator(), filter, command, rate };
        return run_in_background(console, bulk::plan(&request.change, selection, skipped, &options)).await;
    }
    Ok(request.question(console, params, &selection).await?.into())
}

/// A requested change and the events that it applies to.
struct ChangeRequest {
    change: Change,
    /// Maximum number of events to replay per second.
    rate: Result<Option<f64>, InvalidValue>,
    scope: Scope,
}

impl ChangeRequest {
    fn of(params: &Params) -> Result<Self, PageError> {
        let what = params.get("what");
        let name = if what == "replay" && !params.get("new_ids").is_empty() { "copy" } else { what };
        let change = Change::named(name, Some(params.get("to")))
            .ok_or_else(|| bad_request("Unknown action.", "Nothing was changed."))?;
        let rate = if is_replay(&change) { parse_rate(params.get("rate")) } else { Ok(None) };
        let mut scope = Scope::of(params)?;
        // Like their commands, these changes take events in two states. A move thus keeps a key together.
        // A phase still applies.
        if change.to().is_some() || change.is_cancel() {
            scope.criteria.filter.states.clear();
        }
        Ok(Self { change, rate, scope })
    }

    fn filter(&self) -> &EventFilter {
        &self.scope.criteria.filter
    }

    /// Selects and checks the events. The result has all of its warnings in `checks`.
    async fn select(&self, console: &ConsoleRequest) -> Result<Selection, PageError> {
        if self.needs_target() {
            // The move is checked on the next page, when its target is known.
            let ids = matching::matching_ids(
                console.store.admin(),
                &self.change,
                self.filter(),
                self.scope.fields.group(),
            )
            .await?;
            return Ok(Selection { ids, ..Selection::default() });
        }
        let mut selection =
            bulk::select(&*console.store, &console.configured(), &self.change, &self.scope.criteria).await?;
        selection.checks.warnings.extend(selection.endpoint_warning.take().as_deref().map(capitalized));
        Ok(selection)
    }

    fn needs_target(&self) -> bool {
        self.change.to().is_some_and(str::is_empty)
    }

    /// The buttons on the page of one event need no confirmation.
    fn confirmed_shortfall(&self, count: usize) -> Option<u64> {
        match self.scope.expected {
            _ if self.needs_target() => None,
            None => (count == 1 && self.change.to().is_none()).then_some(0),
            Some(_) => self.scope.confirmed_shortfall(count),
        }
    }

    fn takes_later_matches(&self) -> bool {
        self.change.to().is_some() && self.scope.criteria.is_until_implied
    }

    fn command(&self) -> CommandLine {
        let mut filter = self.filter().clone();
        filter.until.take_if(|_| self.takes_later_matches());
        CommandLine::for_change(self.change.kind())
            .filter(&filter, self.scope.fields.group())
            .options("to", if self.needs_target() { Some("QUEUE") } else { self.change.to() })
    }

    /// Returns the hidden inputs that repeat this request for the selected events.
    fn hidden_fields(&self, Selection { ids, .. }: &Selection) -> Vec<(&'static str, String)> {
        let mut hidden = self.scope.hidden_fields();
        // Other jobs can enter a phase in the meantime. For example, as many others may be running by then.
        if self.filter().phase.is_some()
            && self.filter().ids.is_empty()
            && ids.len() <= MAX_LOOKED_UP_EVENTS as usize
        {
            hidden.push(("id", ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")));
        }
        // The form's checkbox decides between a replay and a copy.
        hidden.push(("what", if is_replay(&self.change) { "replay" } else { self.change.name() }.to_owned()));
        if !self.needs_target() {
            hidden.push(("expect", ids.len().to_string()));
            hidden.extend(self.change.to().map(|to| ("to", to.to_owned())));
        }
        hidden
    }

    async fn question(
        self,
        console: &ConsoleRequest,
        params: &Params,
        selection: &Selection,
    ) -> Result<Question, PageError> {
        let (view, count, filter) = (console.view().await?, selection.ids.len(), self.filter());
        let mut queues = BTreeSet::from_iter(filter.queue.clone());
        if queues.is_empty() && (1..=MAX_LOOKED_UP_EVENTS as usize).contains(&count) {
            let selected = EventFilter::ids(selection.ids.clone());
            let found =
                console.store.admin().find(&selected, MAX_LOOKED_UP_EVENTS, MAX_LOOKED_UP_EVENTS).await?;
            queues.extend(found.events.into_iter().map(|event| event.queue));
        }
        let words = Vocabulary::of(&view, &queues);
        let mut proposal = words.reword(&proposed_change(self.change.kind(), count as u64));
        proposal.extend(self.change.to().filter(|to| !to.is_empty()).map(|to| format!(" to {to}")));
        let mut banner = self.banner(count, &proposal, words);
        banner.lines.extend(self.scope.describe(words));
        banner.lines.extend(self.notes(console, selection, words).await?);
        let targets = self.needs_target().then(|| targets(&view, &queues));
        let mut button =
            (count > 0).then(|| if targets.is_some() { "Continue".to_owned() } else { proposal });
        if targets.as_ref().is_some_and(Vec::is_empty) && button.take().is_some() {
            banner = Banner::new(
                "look",
                "Cannot move this selection.",
                "There is no other queue. Add one to the configuration.",
            );
        }
        let replay = context! { rate => params.get("rate"), new_ids => self.change == Change::Copy };
        let question = Question {
            banner,
            command: self.command().options("rate", self.rate.iter().flatten().map(ToString::to_string)),
            has_dry_run: true,
            button,
            hidden: self.hidden_fields(selection),
            inputs: context! { targets, noun => words, replay => is_replay(&self.change).then_some(replay) },
            back: params.back().unwrap_or_else(|| match &filter.ids[..] {
                [id] => format!("/event/{id}"),
                _ => self.scope.fields.url("/events", &[]),
            }),
            invalid: self.rate.err(),
        };
        Ok(with_checks(question, params, &selection.checks))
    }

    /// Returns the warnings, and counts the matching events that are not due or are in flight.
    async fn notes(
        &self,
        console: &ConsoleRequest,
        selection: &Selection,
        words: Vocabulary,
    ) -> Result<Vec<String>, PageError> {
        let (admin, mut notes) = (console.store.admin(), Vec::new());
        if self.change.is_cancel() || self.change.to().is_some() {
            let count = matching::count_not_due(admin, self.filter(), &selection.ids).await?;
            notes.extend(
                (count > 0).then(|| words.reword(&format!("Of these, {} not due yet.", events_are(count)))),
            );
        }
        if self.takes_later_matches() {
            notes.push(words.reword(
                "Matching events that arrive before the move go along if they share a key with these.",
            ));
        }
        let count =
            matching::in_flight(admin, &self.change, self.filter(), self.scope.fields.group()).await?;
        if count > 0 && self.change != Change::CancelRunning {
            notes.push(words.reword(&format!("{} in flight and cannot be changed.", events_are(count))));
        }
        notes.extend(selection.checks.warnings.iter().map(|text| words.reword_warning(text)));
        Ok(notes)
    }

    fn banner(&self, count: usize, proposal: &str, words: Vocabulary) -> Banner {
        if count == 0 {
            let text = format!("Nothing was changed. {}", applies_to(&self.change));
            return Banner::new("look", words.reword("No matching events."), words.reword(&text));
        }
        let mut banner = match self.scope.expected.filter(|expected| *expected < count) {
            Some(expected) => {
                let title = format!(
                    "The filter now matches {} instead of {}.",
                    words.count(count as u64),
                    number(expected as u64)
                );
                Banner::new("warn", title, "Nothing was changed. Confirm again to continue.")
            }
            None => Banner::new(
                "warn",
                format!("{proposal}?"),
                words.reword(effect(self.change.kind(), count as u64)),
            ),
        };
        let unaffected = self.filter().ids.len().saturating_sub(count) as u64;
        if unaffected > 0 {
            let text = format!("{} of the selected events will not change.", number(unaffected));
            banner.lines.push(words.reword(&format!("{text} {}", applies_to(&self.change))));
        } else if self.change.to().is_some() && self.filter().ids.is_empty() && self.filter().phase.is_none()
        {
            banner.lines.push(words.reword(&applies_to(&self.change)));
        }
        banner
    }
}

/// Returns the queues that the events of `sources` can move to, each with a note on what serves it.
fn targets(view: &View, sources: &BTreeSet<String>) -> Vec<(String, &'static str)> {
    let known: BTreeSet<_> =
        view.queues.iter().map(|queue| &queue.queue).chain(&view.configured.queues).collect();
    let note = |name: &String| match view.jobs.get(name) {
        Some(jobs) if jobs.workers.is_empty() => "job queue, no worker is running",
        Some(_) => "job queue",
        None if view.serving(name).next().is_none() => "no relay is running",
        None => "",
    };
    let others = known.into_iter().filter(|name| sources.len() != 1 || !sources.contains(*name));
    others.map(|name| (name.clone(), note(name))).collect()
}

fn is_replay(change: &Change) -> bool {
    matches!(change, Change::Replay | Change::Copy)
}

pub(crate) fn parse_rate(text: &str) -> Result<Option<f64>, InvalidValue> {
    match text.trim() {
        "" => Ok(None),
        rate => {
            bulk::parse_rate(rate).map(Some).map_err(|expected| InvalidValue::new("Rate", text, expected))
        }
    }
}

/// Explains which events a change can apply to.
fn applies_to(change: &Change) -> String {
    format!("This action applies to events that are {}.", required_state(change.kind()))
}

/// Returns the text that explains a change's consequences when the operator is asked to confirm.
fn effect(change: ChangeKind, count: u64) -> &'static str {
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
            "These events will move to the target queue. Until they are delivered, you can undo the move in the audit log."
        }
    }
}
