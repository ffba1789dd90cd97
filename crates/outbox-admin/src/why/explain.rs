//! Explains the current state of a single event, for `outbox why ID`, `outbox show` and the web console.

use outbox_runtime::status::SinkReport;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::stored_error::StoredError;
use outbox_store::{
    Action, AdminStore, ChangeKind, EventFilter, EventHistory, EventState, Ordering, StoreError, StoredEvent,
};

use super::endpoint::{mention_endpoint, why_in_line};
use super::fan_out::describe_copies;
use super::held::why_held;
use super::job_details::{JobDetails, hide_markers, hide_result, is_snoozed};
use super::limit::queue_limit;
use super::lock::unlock_advice;
use super::reason::{Explanation, Reason};
use super::rules::reasons;
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted, duration, events_waiting, number, sentence, since, timestamp};
use crate::input::filter::{key_text, own_key, resolve_key, state_label};
use crate::status::tenants;
use crate::status::view::{SEARCH_WINDOW, View, with_timeout};

/// Maximum number of rows to scan when a search for events with the same key cannot use an index.
const KEY_SEARCH_WINDOW: u32 = 5_000;
/// Maximum number of events shown for one key.
const MAX_KEY_EVENTS: u32 = 200;

/// The words that differ between queues with a sink and job queues.
pub(super) struct Terms {
    pub(super) noun: &'static str,
    with_article: &'static str,
    /// Completes "The event will not".
    be_handled: &'static str,
    /// Completes "Events with the same key".
    are_handled: &'static str,
    in_flight: &'static str,
}

const EVENT_TERMS: Terms = Terms {
    noun: "event",
    with_article: "an event",
    be_handled: "be delivered",
    are_handled: "are delivered",
    in_flight: "in flight",
};
const JOB_TERMS: Terms =
    Terms { noun: "job", with_article: "a job", be_handled: "run", are_handled: "run", in_flight: "running" };

/// An event's history and the other events with the same key.
#[derive(Debug)]
pub struct EventDetails {
    pub history: EventHistory,
    /// The latest events with the same key, including this event. They are sorted by `seq`.
    pub key: Vec<StoredEvent>,
    /// Whether `key` has all of the key's events that are still in the database.
    pub is_key_complete: bool,
    /// The audit log's entries for `history.actions`.
    pub actions: Vec<Action>,
    /// Whether [`Self::hide_results`] has removed this job's result.
    pub is_result_hidden: bool,
}

impl EventDetails {
    /// Loads an event, or returns `None` if it does not exist.
    pub async fn of(admin: &dyn AdminStore, view: &View, id: uuid::Uuid) -> Result<Option<Self>, StoreError> {
        let Some(mut history) = with_timeout(admin.event_history(id)).await? else { return Ok(None) };
        let filter = EventFilter {
            queue: Some(history.event.queue.clone()),
            key: Some((history.event.aggregate_type.clone(), history.event.aggregate_id.clone())),
            ..EventFilter::default()
        };
        let found = with_timeout(admin.find(&filter, KEY_SEARCH_WINDOW, MAX_KEY_EVENTS)).await?;
        let (mut key, is_key_complete) =
            (found.events, found.is_complete || own_key(&history.event).is_none());
        if key.iter().all(|event| event.id != id) {
            key.push(history.event.clone());
        }
        key.sort_by_key(|event| event.seq);
        if view.jobs.contains_key(&history.event.queue) {
            key.iter_mut().chain([&mut history.event]).for_each(hide_markers);
        }
        tenants::label(admin, &mut key).await?;
        history.event.tenant = key.iter().find(|event| event.id == id).and_then(|event| event.tenant.clone());
        let mut actions = Vec::new();
        let log = admin.action_store();
        for no in &history.actions {
            actions.extend(log.action(*no).await?);
        }
        Ok(Some(Self { history, key, is_key_complete, actions, is_result_hidden: false }))
    }

    /// Removes the results of a job, of its earlier runs and of the other jobs with its key.
    pub fn hide_results(&mut self, view: &View) {
        if view.jobs.contains_key(&self.history.event.queue) {
            self.is_result_hidden = hide_result(&mut self.history.event);
            self.key.iter_mut().for_each(|job| _ = hide_result(job));
            self.history.deliveries.iter_mut().for_each(|run| run.receipt = None);
        }
    }

    /// Returns the action that has turned a discarded event back into a dead letter. That resets its time of failure.
    pub fn restored_by(&self) -> Option<&Action> {
        let mut actions =
            self.actions.iter().rev().filter(|action| ActionKind::of(action) != ActionKind::MOVE);
        let (last, previous) = actions.next().zip(actions.next())?;
        let kinds = [previous, last].map(ActionKind::of);
        let is_restored = kinds == [ChangeKind::Discard, ChangeKind::Restore].map(ActionKind::Change);
        (is_restored && self.history.event.state == EventState::Failed).then_some(last)
    }

    /// Finds the event that best explains the state of a key: its blocking event, a waiting event, or
    /// else its latest event.
    pub async fn of_key(
        admin: &dyn AdminStore,
        view: &View,
        key: (String, String),
    ) -> Result<Option<Self>, StoreError> {
        let mut filter = EventFilter { key: Some(key), ..EventFilter::default() };
        filter = with_timeout(resolve_key(admin, &filter, SEARCH_WINDOW)).await?;
        let blocked = view.blocked.iter().filter(|blocked| Some(&blocked.key) == filter.key.as_ref());
        let mut id = blocked.filter_map(|blocked| blocked.head.as_ref()).map(|head| head.0).next();
        let undelivered = vec![EventState::Waiting, EventState::InFlight];
        let finished = vec![EventState::Failed, EventState::Delivered, EventState::Discarded];
        for (states, limit) in [(undelivered, MAX_KEY_EVENTS), (finished, 1)] {
            filter.states = states;
            // Most keys that people ask about are recent, so try a short scan first.
            for window in [KEY_SEARCH_WINDOW, SEARCH_WINDOW] {
                if id.is_none() {
                    let found = with_timeout(admin.find(&filter, window, limit)).await?.events;
                    id = found.iter().min_by_key(|event| event.seq).map(|event| event.id);
                }
            }
        }
        match id {
            Some(id) => Self::of(admin, view, id).await,
            None => Ok(None),
        }
    }

    /// Returns a warning if the list of the key's events may be incomplete.
    pub fn key_note(&self) -> Option<String> {
        let event = &self.history.event;
        (!self.is_key_complete).then(|| {
            format!(
                "This key may have more events. At most {} are listed, from among the queue's latest {}. To search further, run `{}`.",
                number(MAX_KEY_EVENTS.into()),
                number(KEY_SEARCH_WINDOW.into()),
                CommandLine::new("list").option("queue", &event.queue).option("key", key_text(&(event.aggregate_type.clone(), event.aggregate_id.clone())))
            )
        })
    }

    /// Returns the event as a job, if it is in a job queue.
    pub fn job<'a>(&'a self, view: &'a View) -> Option<JobDetails<'a>> {
        view.jobs.get(&self.history.event.queue).map(|queue| JobDetails { history: &self.history, queue })
    }

    /// Returns the words for an event of this queue.
    pub(super) fn terms(&self, view: &View) -> &'static Terms {
        if self.job(view).is_some() { &JOB_TERMS } else { &EVENT_TERMS }
    }

    /// Returns the oldest unfinished event that precedes this one and has the same key. Unfinished means
    /// waiting, in flight or failed.
    fn head(&self) -> Option<&StoredEvent> {
        let event = &self.history.event;
        let is_open = |other: &&StoredEvent| {
            matches!(other.state, EventState::Waiting | EventState::InFlight | EventState::Failed)
        };
        self.key.iter().filter(|other| other.seq < event.seq).find(is_open)
    }

    /// Explains why the event is in its current state.
    pub fn why(&self, view: &View) -> Explanation {
        mention_endpoint(view, &self.history.event, self.why_in_state(view))
    }

    fn why_in_state(&self, view: &View) -> Explanation {
        let event = &self.history.event;
        let Terms { noun, be_handled, in_flight, .. } = self.terms(view);
        let unnamed = format!("The {noun}");
        let name = event.event_type.as_deref().unwrap_or(&unnamed);
        if let Some(explanation) = self.job(view).and_then(|job| job.why(name, view)) {
            return explanation;
        }
        let error = event.last_error.as_deref().unwrap_or("no error was recorded");
        let explanation =
            |title: String, text: String, command: Option<String>| Explanation { title, text, command };
        let ago =
            event.settled_at.map(|at| format!("{} ago", duration(since(view.now, at)))).unwrap_or_default();
        match event.state {
            EventState::Delivered if view.sink_kind(&event.queue) == Some(SinkReport::FAN_OUT) => {
                explanation(
                    format!("{name} was delivered {ago}"),
                    describe_copies(event.receipt.as_deref()),
                    Some(CommandLine::new("show").operand(event.id).to_string()),
                )
            }
            EventState::Delivered => {
                let text = event
                    .receipt
                    .as_deref()
                    .map_or_else(String::new, |receipt| format!("Receipt: {} ", sentence(receipt)));
                let again = CommandLine::new("replay").option("id", event.id).to_string();
                explanation(
                    format!("{name} was delivered {ago}"),
                    text + "Replay the event to deliver it again.",
                    Some(again),
                )
            }
            EventState::Failed => {
                let text = format!(
                    "Last error: {} Fix the cause and retry the {noun}, or discard it.",
                    sentence(error)
                );
                let retry = CommandLine::new("failed retry").option("id", event.id).to_string();
                let title = match self.restored_by() {
                    Some(_) => format!("{name} failed {}, and was restored {ago}", self.describe_attempts()),
                    None => format!("{name} failed {ago}, {}", self.describe_attempts()),
                };
                explanation(title, text, Some(retry))
            }
            EventState::Discarded => {
                let state = state_label(event);
                let restore = CommandLine::new("failed restore").option("id", event.id).to_string();
                let mut text = format!("The {noun} will not {be_handled} unless you restore it.");
                if self.job(view).is_some() && state == "cancelled" {
                    text += " If the job was running, first check that its worker has stopped it, or it may run twice at once.";
                }
                explanation(format!("{name} was {state} {ago}"), text, Some(restore))
            }
            EventState::InFlight => {
                let text = self.history.claim.as_ref().map_or_else(
                    || format!("The {noun}'s claim no longer exists. A sweep will requeue the {noun}."),
                    |(relay, until)| {
                        if *until < view.now {
                            return format!(
                                "Relay {relay} claimed the event, but the claim has expired. The relay may have crashed or hung. The next sweep will requeue the event."
                            );
                        }
                        format!(
                            "Relay {relay} has claimed the event. If the relay does not record a result by {}, the event will be requeued.",
                            timestamp(*until)
                        )
                    },
                );
                explanation(format!("{name} is {in_flight}"), text, None)
            }
            _ => self.why_waiting(view, name),
        }
    }

    fn describe_attempts(&self) -> String {
        let event = &self.history.event;
        match event.retry_count {
            0 | 1 if event.lost_count > 0 => {
                format!("after {}", counted(event.lost_count.into(), "expired claim"))
            }
            0 | 1 => "on its first attempt".to_owned(),
            count => format!("after {}", counted(count.into(), "attempt")),
        }
    }

    fn why_waiting(&self, view: &View, name: &str) -> Explanation {
        let event = &self.history.event;
        let queue_problem = reasons(view)
            .into_iter()
            .find(|reason| reason.stops_queue() && view.affects(reason, &event.queue));
        // An event that was postponed by a sink outage has no cause of its own.
        let (is_outage, error) = match event.last_error.as_deref().map(StoredError::parse) {
            Some(StoredError::SinkIsDown { cause }) => (true, Some(cause)),
            _ => (false, event.last_error.as_deref()),
        };
        match (self.own_cause(view, name), queue_problem) {
            (Some(own), Some(reason)) if !is_outage => {
                let text = format!("{} Its queue has a problem too. {}", own.text, reason.paragraph());
                Explanation { text, command: own.command.or(reason.command), ..own }
            }
            (_, Some(reason)) => {
                let error = error.filter(|error| !reason.text.contains(error));
                let noun = self.terms(view).noun;
                let error = error.map(|error| format!(" This {noun}'s last error: {}", sentence(error)));
                let text = reason.text + &error.unwrap_or_default();
                Explanation {
                    title: format!("{name} is waiting. {}", reason.title),
                    text,
                    command: reason.command,
                }
            }
            (Some(own), None) => own,
            (None, None) => match view.queue(&event.queue).and_then(|queue| queue_limit(view, queue)) {
                Some(Reason { title, text, command, .. }) => {
                    Explanation { title: format!("{name} is waiting. {title}"), text, command }
                }
                None => self.why_unclaimed(view, name),
            },
        }
    }

    /// Explains what would keep the event waiting even if its queue had no problem.
    fn own_cause(&self, view: &View, name: &str) -> Option<Explanation> {
        let event = &self.history.event;
        let Terms { noun, be_handled, .. } = self.terms(view);
        if event.is_in_line() {
            return Some(why_in_line(event, name));
        }
        let due = event.due_at.filter(|due| *due > view.now);
        let due = due.map(|due| format!("{} (in {})", timestamp(due), duration(since(due, view.now))));
        if let (Some(due), Some(error)) = (&due, &event.last_error) {
            let command =
                Some(CommandLine::for_change(ChangeKind::RetryNow).option("id", event.id).to_string());
            if let Some(job) = self.job(view) {
                let command = command.filter(|_| !is_snoozed(event));
                return Some(Explanation { command, ..job.why_postponed(name, due) });
            }
            let destination = view.destination(&event.queue, self.history.destination.as_deref());
            let text = format!(
                "Failed attempts so far: {}.{} Last error: {} Once you have fixed the cause, you can end the backoff and retry now.",
                number(event.retry_count.into()),
                destination.map(|destination| format!(" Destination: {destination:?}.")).unwrap_or_default(),
                sentence(error)
            );
            return Some(Explanation {
                title: format!("{name} is waiting for a retry at {due}"),
                text,
                command,
            });
        }
        if event.is_behind {
            let parked = why_held(view, event, name).or_else(|| self.job(view)?.why_parked(name));
            // A job without a key is parked after a manual change, but follows no other job.
            let has_key = event.aggregate_type != KEYLESS_JOB_TYPE || self.head().is_some();
            return parked.or_else(|| has_key.then(|| self.why_behind(view, name)));
        }
        if let Some(due) = due {
            let text = format!("The {noun} was scheduled to {be_handled} at that time.");
            return Some(Explanation {
                title: format!("{name} is delayed until {due}"),
                text,
                command: None,
            });
        }
        let pid = self.history.locked_by?;
        let text = format!(
            "The {noun} cannot {be_handled} because a database session has locked its row. {}",
            unlock_advice(pid)
        );
        Some(Explanation { title: format!("{name} is locked by pid {pid}"), text, command: None })
    }

    /// Explains an event that is due, in a queue that has not stopped.
    fn why_unclaimed(&self, view: &View, name: &str) -> Explanation {
        let event = &self.history.event;
        if let Some(job) = self.job(view) {
            // A job is only marked as waiting behind another once a claim has seen it.
            let is_ordered =
                job.queue.stats.policy.as_ref().is_some_and(|policy| policy.ordering == Ordering::Key);
            let is_behind = is_ordered && self.head().is_some_and(|head| head.state == EventState::InFlight);
            return if is_behind { self.why_behind(view, name) } else { job.why_due(name) };
        }
        let waiting = view.queue(&event.queue).map_or(0, |queue| queue.pending);
        let mut text = format!(
            "Enqueued {} ago. {} in queue {:?}.",
            duration(since(view.now, event.created_at)),
            if view.is_estimate(&event.queue) {
                format!("About {}", events_waiting(waiting))
            } else {
                events_waiting(waiting)
            },
            event.queue
        );
        let earlier = self.head().map(|head| CommandLine::new("why").operand(head.id).to_string());
        text += match earlier {
            Some(_) => " An earlier event with the same key is also undelivered, so check that event first.",
            None => " No problem was found with this event.",
        };
        Explanation { title: format!("{name} is waiting to be claimed"), text, command: earlier }
    }

    /// Explains an event that is waiting behind an earlier event with the same key.
    fn why_behind(&self, view: &View, name: &str) -> Explanation {
        let event = &self.history.event;
        let Terms { noun, with_article, are_handled, in_flight, .. } = self.terms(view);
        let rule = format!("{}s with key {} {are_handled} in order", capitalized(noun), event.key());
        let key = (event.aggregate_type.clone(), event.aggregate_id.clone());
        let blocked = view.blocked.iter().find(|blocked| blocked.queue == event.queue && blocked.key == key);
        let known = blocked.and_then(|blocked| blocked.head.clone());
        let known = known.or_else(|| self.head().map(|head| (head.id, head.event_type.clone(), head.state)));
        let Some((id, event_type, state)) = known else {
            let text = format!("{rule}. This {noun} follows any earlier {noun}s that are still waiting.");
            return Explanation { title: format!("{name} is waiting for its turn"), text, command: None };
        };
        let text = match state {
            EventState::Failed => format!("{rule}, and the earlier {noun} has failed."),
            EventState::InFlight => format!("{rule}, and the earlier {noun} is {in_flight}."),
            _ => format!("{rule}, and the earlier {noun} is still waiting."),
        };
        let other = event_type.as_deref().unwrap_or(with_article);
        let title = format!("{name} is waiting behind {other} ({id})");
        Explanation { title, text, command: Some(CommandLine::new("why").operand(id).to_string()) }
    }
}
