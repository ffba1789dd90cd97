//! Breaks a queue's waiting work down by type and by key, and its retries by error.
//!
//! A large backlog is sampled at random. Its oldest or newest rows would miss a flood in the middle.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::bail;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::routing::ENDPOINT_KEY_PREFIX;
use outbox_store::{AdminStore, BacklogSample, EventFilter, EventState, OutstandingWork, Phase, StoredEvent};
use serde::{Serialize, Serializer};
use time::OffsetDateTime;

use super::groups::{self, Group};
use super::view::View;
use crate::input::filter::key_text;

/// The time limit of one sample.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of entries per index that a sample covers. The second applies if the first takes too long.
const WINDOWS: [i64; 2] = [OutstandingWork::MAX_BACKLOG_SIZE, 50_000];

const MAX_TYPES: usize = 10;
const MAX_KEYS: usize = 5;

/// A type or key with less than one in this many rows is no cause of a backlog. In a sample, it may rank high only by chance.
const MIN_SHARE_DIVISOR: u64 = 100;

/// What the rows of a [`Share`] have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Subject {
    #[serde(rename = "event_type")]
    Type(Option<String>),
    #[serde(rename = "key", serialize_with = "serialize_key")]
    Key((String, String)),
    /// All keys of a customer's endpoint.
    #[serde(rename = "key", serialize_with = "serialize_endpoint")]
    Endpoint(String),
}

fn serialize_key<S: Serializer>(key: &(String, String), serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&key_text(key))
}

fn serialize_endpoint<S: Serializer>(id: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{ENDPOINT_KEY_PREFIX}{id}"))
}

impl Subject {
    /// Returns `None` for a job without a key.
    fn key_of(event: &StoredEvent) -> Option<Self> {
        match event.endpoint() {
            Some(id) => Some(Self::Endpoint(id.to_owned())),
            None if event.aggregate_type == KEYLESS_JOB_TYPE => None,
            None => Some(Self::Key((event.aggregate_type.clone(), event.aggregate_id.clone()))),
        }
    }

    pub fn name(&self) -> String {
        match self {
            Self::Type(name) => name.clone().unwrap_or_else(|| "(no type)".to_owned()),
            Self::Key(key) => key_text(key),
            Self::Endpoint(id) => format!("{ENDPOINT_KEY_PREFIX}{id}"),
        }
    }

    /// Returns the filter that selects these rows in `queue`.
    pub fn filter(&self, queue: &str) -> EventFilter {
        let mut filter = EventFilter::default();
        filter.queue = Some(queue.to_owned());
        match self {
            Self::Type(name) => filter.event_type = Some(name.clone().unwrap_or_default()),
            Self::Key(key) => filter.key = Some(key.clone()),
            Self::Endpoint(id) => filter.endpoint = Some(id.clone()),
        }
        filter
    }
}

/// The waiting rows of one type or key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Share {
    #[serde(flatten)]
    pub subject: Subject,
    pub waiting: u64,
    /// The rows that wait only for their turn, and not for a delay or a backoff.
    pub due: u64,
}

/// The waiting work of one queue. Its serialized keys are stable across releases.
#[derive(Debug, Serialize)]
pub struct Backlog {
    pub queue: String,
    pub waiting: u64,
    #[serde(skip)]
    pub(super) due: u64,
    /// Whether the figures of the types and keys are estimates.
    pub is_sample: bool,
    /// Whether the counts of the errors are estimates.
    #[serde(skip)]
    pub(super) are_errors_sampled: bool,
    /// Whether the sample was drawn from the whole queue.
    pub is_complete: bool,
    /// The types and the keys with the most due rows.
    pub types: Vec<Share>,
    pub keys: Vec<Share>,
    /// The retries, with the largest group first.
    pub errors: Vec<Group>,
}

impl Backlog {
    /// Takes a sample of a known queue.
    pub async fn of(admin: &dyn AdminStore, view: &View, queue: &str) -> anyhow::Result<Self> {
        let in_flight = view.queue(queue).map_or(0, |stats| stats.processing);
        for window in WINDOWS {
            if let Some(sample) = admin.backlog_sample(queue, window, SAMPLE_TIMEOUT).await? {
                return Ok(Self::from_sample(queue, sample, window.cast_unsigned(), in_flight));
            }
        }
        bail!("cannot read the backlog of queue {queue:?} in time: check the database's load, and try again")
    }

    /// Returns the first of `self.types` or `self.keys`, if it has a real share of the due rows.
    pub fn main_share<'s>(&self, shares: &'s [Share]) -> Option<&'s Share> {
        shares.first().filter(|share| is_large(share.due, self.due))
    }

    fn from_sample(queue: &str, sample: BacklogSample, window: u64, in_flight: u64) -> Self {
        let BacklogSample { ready, parked, retried, .. } = sample;
        let now = OffsetDateTime::now_utc();
        let rows: Vec<WeightedRow<'_>> = [&ready, &parked]
            .into_iter()
            .flat_map(|rows| rows.events.iter().map(|event| WeightedRow::new(event, rows.weight(), now)))
            .filter(|row| row.event.state == EventState::Waiting)
            .collect();
        let is_sample = ready.is_partial() || parked.is_partial();
        let waiting = if is_sample {
            (ready.total + parked.total).saturating_sub(in_flight)
        } else {
            rows.len() as u64
        };
        let mut types = rank(&rows, |event| {
            Some(Subject::Type(event.event_type.clone().filter(|name| !name.is_empty())))
        });
        let mut keys = rank(&rows, Subject::key_of);
        let due = rows.iter().map(|row| row.due).sum::<f64>().round() as u64;
        // Tomorrow's jobs must not hide a key that fills today's backlog.
        keys.retain(|key| !is_sample || is_large(key.due, due) || is_large(key.waiting, waiting));
        types.truncate(MAX_TYPES);
        keys.truncate(MAX_KEYS);
        let is_complete = [&ready, &parked, &retried].iter().all(|rows| rows.total < window);

        let (are_errors_sampled, weight) = (retried.is_partial(), retried.weight());
        let mut retries = retried.events;
        retries.retain(|event| event.state == EventState::Waiting && groups::is_retry(event));
        retries.sort_by_key(|event| Reverse((event.at(), event.seq)));
        let mut errors = groups::group(retries);
        errors.iter_mut().for_each(|group| group.count = (group.count as f64 * weight).round() as u64);
        Self {
            queue: queue.to_owned(),
            waiting,
            due,
            is_sample,
            are_errors_sampled,
            is_complete,
            types,
            keys,
            errors,
        }
    }
}

fn is_large(part: u64, all: u64) -> bool {
    part > 0 && part * MIN_SHARE_DIVISOR >= all
}

/// A row of the sample, and the numbers of waiting and due rows that it stands for.
struct WeightedRow<'a> {
    event: &'a StoredEvent,
    waiting: f64,
    due: f64,
}

impl<'a> WeightedRow<'a> {
    fn new(event: &'a StoredEvent, weight: f64, now: OffsetDateTime) -> Self {
        let is_due = event.phase(now) == Some(Phase::Ready) || event.is_in_line();
        Self { event, waiting: weight, due: if is_due { weight } else { 0.0 } }
    }
}

/// Adds up the rows of each subject, and puts the subject with the most due rows first.
fn rank(rows: &[WeightedRow<'_>], subject_of: impl Fn(&StoredEvent) -> Option<Subject>) -> Vec<Share> {
    let mut sums = BTreeMap::<Subject, (f64, f64)>::new();
    for row in rows {
        if let Some(subject) = subject_of(row.event) {
            let (waiting, due) = sums.entry(subject).or_default();
            (*waiting, *due) = (*waiting + row.waiting, *due + row.due);
        }
    }
    let share = |(subject, (waiting, due)): (_, (f64, f64))| Share {
        subject,
        waiting: waiting.round() as u64,
        due: due.round() as u64,
    };
    let mut shares: Vec<Share> = sums.into_iter().map(share).collect();
    shares.sort_by_key(|share| Reverse((share.due, share.waiting)));
    shares
}
