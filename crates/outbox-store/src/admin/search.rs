//! Filters and result types for event searches.

use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::Phase;
use crate::lines::LineId;
use crate::routing::ENDPOINT_KEY_PREFIX;

/// The state of an event as shown to operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventState {
    /// The event awaits delivery. It may be ready, delayed, scheduled for a retry, or waiting for an earlier
    /// event with the same ordering key.
    Waiting,
    /// A relay has claimed the event and has not settled it yet.
    InFlight,
    /// The sink has acknowledged the event.
    Delivered,
    /// The event is a dead letter, which an operator can retry or discard.
    Failed,
    /// An operator discarded or cancelled the event.
    Discarded,
}

impl EventState {
    /// Every event state.
    pub const ALL: [Self; 5] =
        [Self::Waiting, Self::InFlight, Self::Delivered, Self::Failed, Self::Discarded];

    /// Returns the value of the `status` column for events in this state.
    #[must_use]
    pub fn status(self) -> &'static str {
        match self {
            Self::Waiting => "PENDING",
            Self::InFlight => "PROCESSING",
            Self::Delivered => "PUBLISHED",
            Self::Failed | Self::Discarded => "FAILED",
        }
    }

    /// Derives the state from a row's `status` and whether its `failed_at` is set.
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

/// A category of rows that has its own index. A search scans each category separately, in index order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind {
    /// Rows with no delay or retry time, whether waiting or in flight. Indexed by `seq`.
    Ready,
    /// Rows that are delayed, scheduled for a retry, or waiting for an earlier event with the same key.
    /// Indexed by ordering key.
    Parked,
    /// Dead letters. Indexed by ordering key, and by the time they failed.
    Failed,
    /// Delivered, discarded and cancelled rows. Indexed by the time they reached that state.
    Settled,
    /// Rows whose delay, backoff or snooze has ended. Indexed by due time.
    Due,
    /// Rows that wait for an earlier event with the same key. They are found through the blocked keys.
    Behind,
    /// Rows in [`Phase::Delayed`]. They share the index by due time with all rows that are due later.
    Delayed,
    /// Rows in [`Phase::Retrying`], which are in the same index.
    Retrying,
    /// Rows in [`Phase::Snoozed`]. Indexed by the time of the snooze.
    Snoozed,
    /// Running jobs. They are found through their claims.
    Running,
}

impl RowKind {
    /// Returns the name that SQL statements use for this category.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Parked => "parked",
            Self::Failed => "failed",
            Self::Settled => "settled",
            Self::Due => "due",
            Self::Behind => "behind",
            Self::Delayed => "delayed",
            Self::Retrying => "retrying",
            Self::Snoozed => "snoozed",
            Self::Running => "running",
        }
    }
}

impl Phase {
    /// Returns the state of the events in this phase.
    #[must_use]
    pub fn state(self) -> EventState {
        match self {
            Self::Ready | Self::Delayed | Self::Retrying | Self::Snoozed => EventState::Waiting,
            Self::Running => EventState::InFlight,
        }
    }

    /// Returns the categories of rows that hold the events in this phase.
    fn kinds(self) -> &'static [RowKind] {
        match self {
            Self::Ready => &[RowKind::Ready, RowKind::Due, RowKind::Behind],
            Self::Delayed => &[RowKind::Delayed],
            Self::Retrying => &[RowKind::Retrying],
            Self::Snoozed => &[RowKind::Snoozed],
            Self::Running => &[RowKind::Running],
        }
    }
}

/// Search criteria for events. An event must match every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter {
    /// Matches events with one of these ids. An empty list matches all events.
    pub ids: Vec<Uuid>,
    /// Matches events in this queue.
    pub queue: Option<String>,
    /// Matches events of this type. An empty string matches events that have no type.
    pub event_type: Option<String>,
    /// Matches events with this ordering key (aggregate type and aggregate id).
    pub key: Option<(String, String)>,
    /// Matches the deliveries to the customer endpoint with this id.
    pub endpoint: Option<String>,
    /// Matches the events from the source's tenant with this name, and their copies and deliveries.
    pub tenant: Option<String>,
    /// Matches events whose last error contains this text, ignoring case.
    pub error: Option<String>,
    /// Matches events in one of these states. An empty list matches all states.
    pub states: Vec<EventState>,
    /// Matches unfinished events in this phase.
    pub phase: Option<Phase>,
    /// Matches events whose timestamp ([`StoredEvent::at`]) is at or after this time.
    pub since: Option<OffsetDateTime>,
    /// Matches events whose timestamp ([`StoredEvent::at`]) is before this time.
    pub until: Option<OffsetDateTime>,
    /// Matches running jobs whose lease has expired.
    pub expired: bool,
    /// Matches waiting and running jobs that have failed or been lost, and that have at most this many
    /// attempts left by either count. A running attempt counts as one that is left.
    pub attempts_left: Option<u32>,
    /// Matches events whose aggregate id equals this text, whose type contains it, or whose id starts with
    /// [`id_prefix`](Self::id_prefix). The type is compared ignoring case.
    pub text: Option<String>,
    /// Matches events that a search lists after the event with this timestamp ([`StoredEvent::at`]) and
    /// `seq`. To get the next page of results, set it from the last event of the current page.
    pub before: Option<(OffsetDateTime, i64)>,
}

/// Shorter search text is not treated as an id prefix, because it would match ids by chance.
const MIN_ID_PREFIX_LENGTH: usize = 4;

/// The number of extra ready rows that an unfiltered search scans. Their index is in `seq` order, which
/// differs slightly from the order of `created_at` when transactions overlap.
const READY_SCAN_MARGIN: i64 = 1000;

impl EventFilter {
    /// Creates a filter for the events with these ids. An empty list matches all events.
    #[must_use]
    pub fn ids(ids: Vec<Uuid>) -> Self {
        Self { ids, ..Self::default() }
    }

    /// Returns whether the filter has criteria that only jobs can match.
    #[must_use]
    pub fn is_for_jobs(&self) -> bool {
        self.expired || self.attempts_left.is_some()
    }

    /// Returns the aggregate type and the aggregate id that an event must have. An endpoint determines only the type. Returns
    /// `None` if the key is not one of the endpoint's, so that nothing can match.
    #[must_use]
    pub fn key_parts(&self) -> Option<(Option<String>, Option<String>)> {
        let (key_type, key_id) = self.key.clone().unzip();
        let Some(endpoint) = &self.endpoint else { return Some((key_type, key_id)) };
        let endpoint_type = format!("{ENDPOINT_KEY_PREFIX}{endpoint}");
        key_type.is_none_or(|key_type| key_type == endpoint_type).then_some((Some(endpoint_type), key_id))
    }

    /// Returns [`text`](Self::text) in lower case if it has at least four characters and could be the start
    /// of an event id.
    #[must_use]
    pub fn id_prefix(&self) -> Option<String> {
        let text = self.text.as_ref().filter(|text| text.len() >= MIN_ID_PREFIX_LENGTH)?;
        text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-').then(|| text.to_ascii_lowercase())
    }

    /// Returns whether events in `state` can match the filter.
    #[must_use]
    pub fn wants(&self, state: EventState) -> bool {
        (self.states.is_empty() || self.states.contains(&state))
            && self.phase.is_none_or(|phase| phase.state() == state)
    }

    /// Returns the categories of rows that a search with this filter must scan.
    #[must_use]
    pub fn kinds(&self) -> Vec<RowKind> {
        if let Some(phase) = self.phase {
            return phase.kinds().to_vec();
        }
        let wants = |one, other| self.wants(one) || self.wants(other);
        let kinds = [
            (RowKind::Ready, wants(EventState::Waiting, EventState::InFlight)),
            (RowKind::Parked, wants(EventState::Waiting, EventState::InFlight)),
            (RowKind::Failed, self.wants(EventState::Failed)),
            (RowKind::Settled, wants(EventState::Delivered, EventState::Discarded)),
        ];
        kinds.into_iter().filter(|(_, is_wanted)| *is_wanted).map(|(kind, _)| kind).collect()
    }

    /// Returns how many rows of `kind` to scan in order to find the latest `limit` matches.
    ///
    /// If the index returns only matching rows, about `limit` rows are enough. No window applies to dead letters, because
    /// one flood must not hide the others. Otherwise the result is the larger of `window` and `limit`.
    #[must_use]
    pub fn looks_at(&self, kind: RowKind, window: i64, limit: i64) -> i64 {
        let is_unfiltered = self.event_type.is_none()
            && self.key.is_none()
            && self.endpoint.is_none()
            && self.tenant.is_none()
            && self.error.is_none()
            && self.text.is_none()
            && self.states.is_empty();
        match kind {
            RowKind::Ready if is_unfiltered && self.until.is_none() && self.before.is_none() => {
                limit.saturating_add(READY_SCAN_MARGIN).min(window.max(limit))
            }
            RowKind::Settled if is_unfiltered => limit,
            RowKind::Failed => i64::MAX,
            _ => window.max(limit),
        }
    }

    /// Returns whether `event` matches the filter. Ignores `expired` and `attempts_left`, which depend on
    /// more than the row. A delivery matches a tenant only if its [`StoredEvent::tenant`] is set.
    #[must_use]
    pub fn fits(&self, event: &StoredEvent) -> bool {
        (self.ids.is_empty() || self.ids.contains(&event.id)) && self.fits_ignoring_ids(event)
    }

    /// Works like [`Self::fits`] for an event that was looked up by one of the `ids`, without searching that list again.
    #[must_use]
    pub fn fits_ignoring_ids(&self, event: &StoredEvent) -> bool {
        let matches =
            |wanted: &Option<String>, text: &str| wanted.as_deref().is_none_or(|wanted| wanted == text);
        let has_error = |wanted: &String| {
            event
                .last_error
                .as_ref()
                .is_some_and(|error| error.to_lowercase().contains(&wanted.to_lowercase()))
        };
        let has_text = |text: &String| {
            event.aggregate_id == *text
                || event
                    .event_type
                    .as_ref()
                    .is_some_and(|name| name.to_lowercase().contains(&text.to_lowercase()))
                || self.id_prefix().is_some_and(|prefix| event.id.to_string().starts_with(&prefix))
        };
        self.text.as_ref().is_none_or(has_text)
            && self.before.is_none_or(|before| (event.at(), event.seq) < before)
            && matches(&self.queue, &event.queue)
            && matches(&self.event_type, event.event_type.as_deref().unwrap_or_default())
            && self
                .key
                .as_ref()
                .is_none_or(|(kind, id)| event.aggregate_type == *kind && event.aggregate_id == *id)
            && self.endpoint.as_deref().is_none_or(|endpoint| event.endpoint() == Some(endpoint))
            && self.tenant.as_deref().is_none_or(|tenant| event.possible_tenant() == Some(tenant))
            && self.error.as_ref().is_none_or(has_error)
            && self.wants(event.state)
            && self.phase.is_none_or(|phase| event.phase(OffsetDateTime::now_utc()) == Some(phase))
            && self.since.is_none_or(|since| event.at() >= since)
            && self.until.is_none_or(|until| event.at() < until)
    }
}

/// A row of `outbox_tasks` without its payload and headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StoredEvent {
    /// The event's id.
    pub id: Uuid,
    /// The sequence number assigned at insertion.
    pub seq: i64,
    /// The row's queue.
    pub queue: String,
    /// The aggregate type, which is the first part of the ordering key.
    pub aggregate_type: String,
    /// The aggregate id, which is the second part of the ordering key.
    pub aggregate_id: String,
    /// The source's tenant that the event came from. A search need not set it.
    pub tenant: Option<String>,
    /// The event's type.
    pub event_type: Option<String>,
    /// The event's current state.
    pub state: EventState,
    /// When the event was inserted.
    #[serde(with = "time::serde::rfc3339")]
    pub created_at: OffsetDateTime,
    /// When the event is due, if it is delayed or scheduled for a retry.
    #[serde(serialize_with = "serialize_due_at")]
    pub due_at: Option<OffsetDateTime>,
    /// Whether the event is waiting for an earlier event with the same ordering key.
    pub is_behind: bool,
    /// Whether the event's last run or delivery was postponed without counting an attempt.
    #[serde(skip)]
    pub is_snoozed: bool,
    /// When the event was delivered, dead-lettered, discarded or cancelled.
    #[serde(with = "time::serde::rfc3339::option")]
    pub settled_at: Option<OffsetDateTime>,
    /// The number of failed attempts that count toward `max_retries`.
    pub retry_count: u32,
    /// Overrides the queue's `max_retries`.
    pub max_retries: Option<u32>,
    /// The number of times a lease expired while this event was in flight.
    pub lost_count: u32,
    /// The most recent delivery error.
    pub last_error: Option<String>,
    /// Where the sink stored the event. If an operator discarded or cancelled the event, the value is
    /// [`DISCARDED`](crate::DISCARDED) or [`CANCELLED`](crate::CANCELLED) instead.
    pub receipt: Option<String>,
}

/// Writes null for an event in an endpoint's line, which has no due time.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn serialize_due_at<S: serde::Serializer>(
    due_at: &Option<OffsetDateTime>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    time::serde::rfc3339::option::serialize(&due_at.filter(|time| LineId::at(*time).is_none()), serializer)
}

impl StoredEvent {
    /// Creates a search result in the `Waiting` state. The store fills in the remaining fields.
    #[must_use]
    pub fn new(id: Uuid, seq: i64, created_at: OffsetDateTime) -> Self {
        Self {
            id,
            seq,
            queue: String::new(),
            aggregate_type: String::new(),
            aggregate_id: String::new(),
            tenant: None,
            event_type: None,
            state: EventState::Waiting,
            created_at,
            due_at: None,
            is_behind: false,
            is_snoozed: false,
            settled_at: None,
            retry_count: 0,
            max_retries: None,
            lost_count: 0,
            last_error: None,
            receipt: None,
        }
    }

    /// Returns the timestamp that searches filter and sort by: `settled_at` if it is set, otherwise
    /// `created_at`.
    #[must_use]
    pub fn at(&self) -> OffsetDateTime {
        self.settled_at.unwrap_or(self.created_at)
    }

    /// Returns the phase of an unfinished event at the time `now`. Every event in flight counts as running.
    #[must_use]
    pub fn phase(&self, now: OffsetDateTime) -> Option<Phase> {
        match self.state {
            EventState::Waiting if self.due_at.is_none_or(|due| due <= now) => Some(Phase::Ready),
            EventState::Waiting if self.is_snoozed => Some(Phase::Snoozed),
            EventState::Waiting if self.retry_count > 0 => Some(Phase::Retrying),
            EventState::Waiting => Some(Phase::Delayed),
            EventState::InFlight => Some(Phase::Running),
            EventState::Delivered | EventState::Failed | EventState::Discarded => None,
        }
    }

    /// Returns the id of the customer endpoint for which fan-out made this copy.
    #[must_use]
    pub fn endpoint(&self) -> Option<&str> {
        self.aggregate_type.strip_prefix(ENDPOINT_KEY_PREFIX)
    }

    /// Returns the event's tenant, provided that a tenant has this name. It starts the aggregate id, except in a delivery.
    #[must_use]
    pub fn possible_tenant(&self) -> Option<&str> {
        match self.endpoint() {
            Some(_) => self.tenant.as_deref(),
            None => Some(self.aggregate_id.split_once('/')?.0),
        }
    }

    /// Returns whether the event waits in its endpoint's line. Its `due_at` then identifies the line, and must not be shown.
    #[must_use]
    pub fn is_in_line(&self) -> bool {
        self.is_snoozed && self.due_at.and_then(LineId::at).is_some()
    }

    /// Returns the ordering key formatted for display, such as `Order/101`.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}/{}", self.aggregate_type, self.aggregate_id)
    }
}

/// An event's payload, as [`AdminStore::payloads`](crate::AdminStore::payloads) returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredPayload {
    /// The whole payload.
    Bytes(Vec<u8>),
    /// The approximate size in bytes of a payload that exceeds the limit.
    TooLarge(u64),
}

/// The result of an event search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundEvents {
    /// The matching events, newest first.
    pub events: Vec<StoredEvent>,
    /// Whether `events` contains every match. This is `false` if the scan or the result was truncated.
    pub is_complete: bool,
}

impl FoundEvents {
    /// Combines the matches of several scans, keeping the newest `limit` events.
    ///
    /// A store runs one scan per queue and [`RowKind`]. Set `scanned_all` to `true` if no scan stopped early.
    #[must_use]
    pub fn of(mut events: Vec<StoredEvent>, limit: u32, scanned_all: bool) -> Self {
        events.sort_by_key(|event| std::cmp::Reverse((event.at(), event.seq)));
        let is_complete = scanned_all && events.len() <= limit as usize;
        events.truncate(limit as usize);
        Self { events, is_complete }
    }
}
