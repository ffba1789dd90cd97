//! Why one event is where it is.

use outbox_store::{AdminStore, EventFilter, EventHistory, EventState, StoreError, StoredEvent};
use serde::Serialize;

use super::format::{duration, events_waiting, sentence, since, timestamp};
use super::reasons::{Severity, reasons};
use super::view::View;
use crate::command::CommandLine;

/// Events of the same key that are looked for where no index leads to them, and those that are shown.
const KEY_SEARCH_WINDOW: u32 = 5_000;
const MAX_KEY_EVENTS: u32 = 200;

/// One event with its place in its key.
#[derive(Debug)]
pub(crate) struct EventDetails {
    pub(crate) history: EventHistory,
    /// Events of its key in their order, itself included: the latest.
    pub(crate) key: Vec<StoredEvent>,
}

/// The reason in a sentence, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Explanation {
    pub(crate) title: String,
    pub(crate) text: String,
    pub(crate) command: Option<String>,
}

impl EventDetails {
    /// Looks an event up.
    pub(crate) async fn of(admin: &dyn AdminStore, id: uuid::Uuid) -> Result<Option<Self>, StoreError> {
        let Some(history) = admin.story(id).await? else { return Ok(None) };
        let mut filter = EventFilter::default();
        filter.queue = Some(history.event.queue.clone());
        filter.key = Some((history.event.aggregate_type.clone(), history.event.aggregate_id.clone()));
        let mut key = admin.find(&filter, KEY_SEARCH_WINDOW, MAX_KEY_EVENTS).await?.events;
        if key.iter().all(|event| event.id != id) {
            key.push(history.event.clone());
        }
        key.sort_by_key(|event| event.seq);
        Ok(Some(Self { history, key }))
    }

    /// The earliest event of its key that is not done with.
    fn head(&self) -> Option<&StoredEvent> {
        let event = &self.history.event;
        let is_open = |other: &&StoredEvent| {
            matches!(other.state, EventState::Waiting | EventState::InFlight | EventState::Failed)
        };
        self.key.iter().filter(|other| other.seq < event.seq).find(is_open)
    }

    /// Why it is where it is.
    pub(crate) fn why(&self, view: &View) -> Explanation {
        let event = &self.history.event;
        let name = event.event_type.as_deref().unwrap_or("The event");
        let error = event.last_error.as_deref().unwrap_or("no reason is known");
        let explanation =
            |title: String, text: String, command: Option<String>| Explanation { title, text, command };
        let ago =
            event.settled_at.map(|at| format!("{} ago", duration(since(view.now, at)))).unwrap_or_default();
        match event.state {
            EventState::Delivered => {
                let text = event
                    .receipt
                    .as_deref()
                    .map_or_else(String::new, |receipt| format!("The sink's receipt: {receipt}. "));
                let again = CommandLine::new("replay").option("id", event.id).to_string();
                explanation(format!("{name} was delivered {ago}"), text + "To send it again:", Some(again))
            }
            EventState::Failed => {
                let text = format!("{} Retry it once the cause is mended, or discard it.", sentence(error));
                let retry = CommandLine::new("failed retry").option("id", event.id).to_string();
                explanation(format!("{name} failed {ago}, {}", self.describe_attempts()), text, Some(retry))
            }
            EventState::Discarded => {
                let state = event.receipt.as_deref().unwrap_or("given up");
                let restore = CommandLine::new("failed restore").option("id", event.id).to_string();
                explanation(
                    format!("{name} was {state} {ago}"),
                    "Somebody gave it up. To take that back:".to_owned(),
                    Some(restore),
                )
            }
            EventState::InFlight => {
                let text = self.history.claim.as_ref().map_or_else(
                    || "Its claim is gone: the next sweep puts it back.".to_owned(),
                    |(relay, until)| {
                        if *until < view.now {
                            return format!(
                                "{relay} had it, and died or stands still: the next sweep puts it back."
                            );
                        }
                        format!(
                            "{relay} has it, at the latest until {}; then another one takes it.",
                            timestamp(*until)
                        )
                    },
                );
                explanation(format!("{name} is being delivered"), text, None)
            }
            _ => self.why_waiting(view, name),
        }
    }

    fn describe_attempts(&self) -> String {
        let event = &self.history.event;
        match event.retry_count {
            0 | 1 if event.lost_count > 0 => format!("with {} relays that died", event.lost_count),
            0 | 1 => "at its first try".to_owned(),
            count => format!("after {count} tries"),
        }
    }

    fn why_waiting(&self, view: &View, name: &str) -> Explanation {
        let event = &self.history.event;
        // What holds all of its queue.
        let queue_problem = reasons(view).into_iter().find(|reason| {
            reason.queue.as_ref() == Some(&event.queue)
                && (reason.severity == Severity::Stopped
                    || ["paused", "unknown-queue"].contains(&reason.code))
                || reason.code == "table-lock"
        });
        if let Some(reason) = queue_problem {
            return Explanation {
                title: format!("{name} waits: {}", reason.title),
                text: reason.text,
                command: reason.command,
            };
        }
        let due = event.due_at.filter(|due| *due > view.now);
        let due_time = due
            .map(|due| format!("until {}, in {}", timestamp(due), duration(since(due, view.now))))
            .unwrap_or_default();
        if let (Some(_), Some(error)) = (due, &event.last_error) {
            let text = format!("{} Tries that were charged to it: {}.", sentence(error), event.retry_count);
            return Explanation {
                title: format!("{name} waits for its next try {due_time}"),
                text,
                command: None,
            };
        }
        if event.is_behind {
            return self.why_behind(view, name);
        }
        if due.is_some() {
            let text = "The application wants it to go out then.".to_owned();
            return Explanation { title: format!("{name} is delayed {due_time}"), text, command: None };
        }
        if let Some(pid) = self.history.locked_by {
            let text = format!(
                "The session {pid} of the database has the row: until its transaction ends the event cannot go out. It ends by itself, or by: SELECT pg_terminate_backend({pid})"
            );
            return Explanation { title: format!("{name} is locked by pid {pid}"), text, command: None };
        }
        let waiting = view.queue(&event.queue).map_or(0, |queue| queue.pending);
        let mut text = format!(
            "Written {} ago; {} in {}, and nothing holds it back.",
            duration(since(view.now, event.created_at)),
            events_waiting(waiting),
            event.queue
        );
        let earlier = self.head().map(|head| CommandLine::new("why").operand(head.id).to_string());
        if earlier.is_some() {
            text += " An earlier event of its key has not gone out either:";
        }
        Explanation { title: format!("{name} is on its way"), text, command: earlier }
    }

    /// Another event of its key comes first.
    fn why_behind(&self, view: &View, name: &str) -> Explanation {
        let event = &self.history.event;
        let key = (event.aggregate_type.clone(), event.aggregate_id.clone());
        let blocked = view.blocked.iter().find(|blocked| blocked.queue == event.queue && blocked.key == key);
        let known = blocked.and_then(|blocked| blocked.head.clone());
        let known = known.or_else(|| self.head().map(|head| (head.id, head.event_type.clone(), head.state)));
        let Some((id, event_type, state)) = known else {
            let text = format!(
                "Events of {} are delivered in order. This one is next, unless an earlier one is still waiting.",
                event.key()
            );
            return Explanation { title: format!("{name} is waiting for its turn"), text, command: None };
        };
        let text = format!(
            "Events of {} go out in order, and that one {}.",
            event.key(),
            match state {
                EventState::Failed => "has failed",
                EventState::InFlight => "is being delivered",
                _ => "has not gone out yet",
            }
        );
        let other = event_type.as_deref().unwrap_or("an event");
        let title = format!("{name} waits behind {other}, {id}");
        Explanation { title, text, command: Some(CommandLine::new("why").operand(id).to_string()) }
    }
}
