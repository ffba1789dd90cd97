//! Why one event is where it is.

use outbox_store::{AdminStore, EventFilter, EventHistory, EventState, StoreError, StoredEvent};
use serde::Serialize;

use super::reasons::{Severity, reasons};
use super::view::View;
use super::words::{moment, sentence, since, span, wait};
use crate::command::CommandLine;

/// Events of the same key that are looked for where no index leads to them, and those that are shown.
const LOOKED_AT: u32 = 5_000;
const NEIGHBOURS: u32 = 200;

/// One event with its place in its key.
#[derive(Debug)]
pub(crate) struct Story {
    pub(crate) story: EventHistory,
    /// Events of its key in their order, itself included: the latest.
    pub(crate) key: Vec<StoredEvent>,
}

/// The reason in a sentence, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Answer {
    pub(crate) title: String,
    pub(crate) text: String,
    pub(crate) command: Option<String>,
}

impl Story {
    /// Looks an event up.
    pub(crate) async fn of(operate: &dyn AdminStore, id: uuid::Uuid) -> Result<Option<Self>, StoreError> {
        let Some(story) = operate.story(id).await? else { return Ok(None) };
        let mut filter = EventFilter::default();
        filter.queue = Some(story.event.queue.clone());
        filter.key = Some((story.event.aggregate_type.clone(), story.event.aggregate_id.clone()));
        let mut key = operate.find(&filter, LOOKED_AT, NEIGHBOURS).await?.events;
        if key.iter().all(|event| event.id != id) {
            key.push(story.event.clone());
        }
        key.sort_by_key(|event| event.seq);
        Ok(Some(Self { story, key }))
    }

    /// The earliest event of its key that is not done with.
    fn head(&self) -> Option<&StoredEvent> {
        let event = &self.story.event;
        let is_open = |other: &&StoredEvent| {
            matches!(other.state, EventState::Waiting | EventState::InFlight | EventState::Failed)
        };
        self.key.iter().filter(|other| other.seq < event.seq).find(is_open)
    }

    /// Why it is where it is.
    pub(crate) fn why(&self, view: &View) -> Answer {
        let event = &self.story.event;
        let name = event.event_type.as_deref().unwrap_or("The event");
        let error = event.last_error.as_deref().unwrap_or("no reason is known");
        let answer = |title: String, text: String, command: Option<String>| Answer { title, text, command };
        let ago = event.settled_at.map(|at| format!("{} ago", span(since(view.now, at)))).unwrap_or_default();
        match event.state {
            EventState::Delivered => {
                let text = event
                    .receipt
                    .as_deref()
                    .map_or_else(String::new, |receipt| format!("The sink's receipt: {receipt}. "));
                let again = CommandLine::new("replay").option("id", event.id).to_string();
                answer(format!("{name} was delivered {ago}"), text + "To send it again:", Some(again))
            }
            EventState::Failed => {
                let text = format!("{} Retry it once the cause is mended, or discard it.", sentence(error));
                let retry = CommandLine::new("failed retry").option("id", event.id).to_string();
                answer(format!("{name} failed {ago}, {}", self.tries()), text, Some(retry))
            }
            EventState::Discarded => {
                let word = event.receipt.as_deref().unwrap_or("given up");
                let restore = CommandLine::new("failed restore").option("id", event.id).to_string();
                answer(
                    format!("{name} was {word} {ago}"),
                    "Somebody gave it up. To take that back:".to_owned(),
                    Some(restore),
                )
            }
            EventState::InFlight => {
                let text = self.story.claim.as_ref().map_or_else(
                    || "Its claim is gone: the next sweep puts it back.".to_owned(),
                    |(relay, until)| {
                        if *until < view.now {
                            return format!(
                                "{relay} had it, and died or stands still: the next sweep puts it back."
                            );
                        }
                        format!(
                            "{relay} has it, at the latest until {}; then another one takes it.",
                            moment(*until)
                        )
                    },
                );
                answer(format!("{name} is being delivered"), text, None)
            }
            _ => self.why_waiting(view, name),
        }
    }

    fn tries(&self) -> String {
        let event = &self.story.event;
        match event.retry_count {
            0 | 1 if event.lost_count > 0 => format!("with {} relays that died", event.lost_count),
            0 | 1 => "at its first try".to_owned(),
            count => format!("after {count} tries"),
        }
    }

    fn why_waiting(&self, view: &View, name: &str) -> Answer {
        let event = &self.story.event;
        // What holds all of its queue.
        let of_queue = reasons(view).into_iter().find(|reason| {
            reason.queue.as_ref() == Some(&event.queue)
                && (reason.severity == Severity::Stopped
                    || ["paused", "unknown-queue"].contains(&reason.code))
                || reason.code == "table-lock"
        });
        if let Some(reason) = of_queue {
            return Answer {
                title: format!("{name} waits: {}", reason.title),
                text: reason.text,
                command: reason.command,
            };
        }
        let due = event.due_at.filter(|due| *due > view.now);
        let in_time = due
            .map(|due| format!("until {}, in {}", moment(due), span(since(due, view.now))))
            .unwrap_or_default();
        if let (Some(_), Some(error)) = (due, &event.last_error) {
            let text = format!("{} Tries that were charged to it: {}.", sentence(error), event.retry_count);
            return Answer { title: format!("{name} waits for its next try {in_time}"), text, command: None };
        }
        if event.is_behind {
            return self.why_behind(view, name);
        }
        if due.is_some() {
            let text = "The application wants it to go out then.".to_owned();
            return Answer { title: format!("{name} is delayed {in_time}"), text, command: None };
        }
        if let Some(pid) = self.story.locked_by {
            let text = format!(
                "The session {pid} of the database has the row: until its transaction ends the event cannot go out. It ends by itself, or by: SELECT pg_terminate_backend({pid})"
            );
            return Answer { title: format!("{name} is locked by pid {pid}"), text, command: None };
        }
        let waiting = view.queue(&event.queue).map_or(0, |queue| queue.pending);
        let mut text = format!(
            "Written {} ago; {} in {}, and nothing holds it back.",
            span(since(view.now, event.created_at)),
            wait(waiting),
            event.queue
        );
        let earlier = self.head().map(|head| CommandLine::new("why").operand(head.id).to_string());
        if earlier.is_some() {
            text += " An earlier event of its key has not gone out either:";
        }
        Answer { title: format!("{name} is on its way"), text, command: earlier }
    }

    /// Another event of its key comes first.
    fn why_behind(&self, view: &View, name: &str) -> Answer {
        let event = &self.story.event;
        let key = (event.aggregate_type.clone(), event.aggregate_id.clone());
        let blocked = view.blocked.iter().find(|blocked| blocked.queue == event.queue && blocked.key == key);
        let known = blocked.and_then(|blocked| blocked.head.clone());
        let known = known.or_else(|| self.head().map(|head| (head.id, head.event_type.clone(), head.state)));
        let Some((id, event_type, state)) = known else {
            let text = format!(
                "Events of {} are delivered in order. This one is next, unless an earlier one is still waiting.",
                event.key()
            );
            return Answer { title: format!("{name} is waiting for its turn"), text, command: None };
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
        Answer { title, text, command: Some(CommandLine::new("why").operand(id).to_string()) }
    }
}
