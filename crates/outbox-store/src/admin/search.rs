//! Events as an operator looks for them.

use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::Payload;

/// How an event stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum EventState {
    /// Not delivered yet: ready, delayed, tried again, or behind another event of its key.
    Waiting,
    /// In a relay's claim.
    InFlight,
    /// Its sink has it.
    Delivered,
    /// Given up, until somebody retries or discards it.
    Failed,
    /// Given up for good by an operator: discarded or cancelled.
    Discarded,
}

impl EventState {
    /// All there are.
    pub const ALL: [Self; 5] =
        [Self::Waiting, Self::InFlight, Self::Delivered, Self::Failed, Self::Discarded];

    /// The column `status` of such events.
    #[must_use]
    pub fn status(self) -> &'static str {
        match self {
            Self::Waiting => "PENDING",
            Self::InFlight => "PROCESSING",
            Self::Delivered => "PUBLISHED",
            Self::Failed | Self::Discarded => "FAILED",
        }
    }

    /// How a row stands, by its columns.
    #[must_use]
    pub fn of(status: &str, has_failed_at: bool) -> Self {
        match status {
            "PROCESSING" => Self::InFlight,
            "PUBLISHED" => Self::Delivered,
            "FAILED" if has_failed_at => Self::Failed,
            "FAILED" => Self::Discarded,
            _ => Self::Waiting,
        }
    }
}

/// Rows that an index of their own gives, each in an order of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RowKind {
    /// Ready, or claimed so: by seq.
    Ready,
    /// Delayed, tried again, or behind another event: by key.
    Parked,
    /// Failed: by key.
    Failed,
    /// Delivered, discarded or cancelled: by the time of that.
    Settled,
}

impl RowKind {
    /// Its name in SQL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Parked => "parked",
            Self::Failed => "failed",
            Self::Settled => "settled",
        }
    }
}

/// Which events an operator means: those that fit all that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventFilter {
    /// These, if any is named.
    pub ids: Vec<Uuid>,
    /// In this queue.
    pub queue: Option<String>,
    /// Of this event type; an empty one is that of events without any.
    pub event_type: Option<String>,
    /// Of this aggregate: type and id.
    pub key: Option<(String, String)>,
    /// With this text in their last error, in either case.
    pub error: Option<String>,
    /// In one of these states, if any is named.
    pub states: Vec<EventState>,
    /// Delivered, failed, given up or, while it waits, written at this time or later,
    pub since: Option<OffsetDateTime>,
    /// and before this one.
    pub until: Option<OffsetDateTime>,
}

impl EventFilter {
    /// Only the named events.
    #[must_use]
    pub fn ids(ids: Vec<Uuid>) -> Self {
        Self { ids, ..Self::default() }
    }

    /// Whether events in this state may fit.
    #[must_use]
    pub fn wants(&self, state: EventState) -> bool {
        self.states.is_empty() || self.states.contains(&state)
    }

    /// The kinds of rows that may fit.
    #[must_use]
    pub fn kinds(&self) -> Vec<RowKind> {
        let wants = |one, other| self.wants(one) || self.wants(other);
        let kinds = [
            (RowKind::Ready, wants(EventState::Waiting, EventState::InFlight)),
            (RowKind::Parked, wants(EventState::Waiting, EventState::InFlight)),
            (RowKind::Failed, self.wants(EventState::Failed)),
            (RowKind::Settled, wants(EventState::Delivered, EventState::Discarded)),
        ];
        kinds.into_iter().filter(|(_, is_wanted)| *is_wanted).map(|(kind, _)| kind).collect()
    }

    /// How many rows of a kind are to be looked at for the latest `limit` that fit: as many where the kind's index gives just these,
    /// else the whole `window`.
    #[must_use]
    pub fn looks_at(&self, kind: RowKind, window: i64, limit: i64) -> i64 {
        let is_plain =
            self.event_type.is_none() && self.key.is_none() && self.error.is_none() && self.states.is_empty();
        match kind {
            RowKind::Ready if is_plain && self.until.is_none() => limit,
            RowKind::Settled if is_plain => limit,
            _ => window.max(limit),
        }
    }

    /// Whether an event fits.
    #[must_use]
    pub fn fits(&self, event: &StoredEvent) -> bool {
        let is = |wanted: &Option<String>, text: &str| wanted.as_deref().is_none_or(|wanted| wanted == text);
        let has_error = |wanted: &String| {
            event
                .last_error
                .as_ref()
                .is_some_and(|error| error.to_lowercase().contains(&wanted.to_lowercase()))
        };
        (self.ids.is_empty() || self.ids.contains(&event.id))
            && is(&self.queue, &event.queue)
            && is(&self.event_type, event.event_type.as_deref().unwrap_or_default())
            && self
                .key
                .as_ref()
                .is_none_or(|(kind, id)| event.aggregate_type == *kind && event.aggregate_id == *id)
            && self.error.as_ref().is_none_or(has_error)
            && self.wants(event.state)
            && self.since.is_none_or(|since| event.at() >= since)
            && self.until.is_none_or(|until| event.at() < until)
    }
}

/// A row of `outbox_tasks` without what it carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StoredEvent {
    /// The event's id.
    pub id: Uuid,
    /// Insertion order.
    pub seq: i64,
    /// The row's queue.
    pub queue: String,
    /// First half of the ordering key.
    pub aggregate_type: String,
    /// Second half of the ordering key.
    pub aggregate_id: String,
    /// The event's type.
    pub event_type: Option<String>,
    /// How it stands.
    pub state: EventState,
    /// When it was written.
    #[serde(with = "time::serde::rfc3339")]
    pub created_at: OffsetDateTime,
    /// When it is due, where it waits for a time.
    #[serde(with = "time::serde::rfc3339::option")]
    pub due_at: Option<OffsetDateTime>,
    /// It waits behind another event of its key.
    pub is_behind: bool,
    /// When it was delivered, failed, or was given up.
    #[serde(with = "time::serde::rfc3339::option")]
    pub settled_at: Option<OffsetDateTime>,
    /// Failures charged to it.
    pub retry_count: u32,
    /// Its own bound on them.
    pub max_retries: Option<u32>,
    /// Claims lost with it in hand.
    pub lost_count: u32,
    /// Why it was not taken the last time.
    pub last_error: Option<String>,
    /// Where it went, or the word for what became of it.
    pub receipt: Option<String>,
}

impl StoredEvent {
    /// An event of this identity that waits, with nothing else known. For stores to fill in.
    #[must_use]
    pub fn new(id: Uuid, seq: i64, created_at: OffsetDateTime) -> Self {
        Self {
            id,
            seq,
            queue: String::new(),
            aggregate_type: String::new(),
            aggregate_id: String::new(),
            event_type: None,
            state: EventState::Waiting,
            created_at,
            due_at: None,
            is_behind: false,
            settled_at: None,
            retry_count: 0,
            max_retries: None,
            lost_count: 0,
            last_error: None,
            receipt: None,
        }
    }

    /// The time that it is found by.
    #[must_use]
    pub fn at(&self) -> OffsetDateTime {
        self.settled_at.unwrap_or(self.created_at)
    }

    /// Its key, as people write it.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}/{}", self.aggregate_type, self.aggregate_id)
    }
}

/// What a search has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundEvents {
    /// The latest first.
    pub events: Vec<StoredEvent>,
    /// All that could fit has been looked at, and all that fits is here.
    pub is_complete: bool,
}

impl FoundEvents {
    /// What a store has found in parts, each of one queue and kind.
    #[must_use]
    pub fn of(mut events: Vec<StoredEvent>, limit: u32, looked_at_all: bool) -> Self {
        events.sort_by_key(|event| std::cmp::Reverse((event.at(), event.seq)));
        let is_complete = looked_at_all && events.len() <= limit as usize;
        events.truncate(limit as usize);
        Self { events, is_complete }
    }
}

/// All that the database knows of one event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventHistory {
    /// The row.
    pub event: StoredEvent,
    /// The body.
    pub payload: Payload,
    /// Overrides the payload's default content type.
    pub content_type: Option<String>,
    /// The `headers` column as it is stored.
    pub headers: Option<String>,
    /// Overrides the queue's destination.
    pub destination: Option<String>,
    /// Who has it in a claim, and until when.
    pub claim: Option<(String, OffsetDateTime)>,
    /// The session of the database that has locked the row, a relay's aside.
    pub locked_by: Option<i64>,
    /// Each refusal that was charged to it, in their order.
    pub tries: Vec<EventTry>,
    /// What people have done to it, in its order: the action's number.
    pub actions: Vec<i64>,
}

impl EventHistory {
    /// A row and its body, with nothing else known. For stores to fill in.
    #[must_use]
    pub fn new(event: StoredEvent, payload: Payload) -> Self {
        Self {
            event,
            payload,
            content_type: None,
            headers: None,
            destination: None,
            claim: None,
            locked_by: None,
            tries: Vec::new(),
            actions: Vec::new(),
        }
    }
}

/// One refusal that was charged to an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EventTry {
    /// When.
    #[serde(with = "time::serde::rfc3339")]
    pub at: OffsetDateTime,
    /// What the sink said.
    pub error: String,
}
