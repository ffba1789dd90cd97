//! Breaks a queue's waiting work down by type, by key and by tenant, and its retries by error.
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
use super::tenants;
use super::view::View;
use crate::input::filter::key_text;

/// The time limit of one sample.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of entries per index that a sample covers. The second applies if the first takes too long.
const WINDOWS: [i64; 2] = [OutstandingWork::MAX_BACKLOG_SIZE, 50_000];

const MAX_TYPES: usize = 10;
const MAX_KEYS: usize = 5;
const MAX_TENANTS: usize = 10;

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
    #[serde(rename = "tenant")]
    Tenant(String),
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
            Self::Tenant(name) => name.clone(),
        }
    }

    /// Returns the filter that selects these rows in `queue`.
    pub fn filter(&self, queue: &str) -> EventFilter {
        let mut filter = EventFilter { queue: Some(queue.to_owned()), ..EventFilter::default() };
        match self {
            Self::Type(name) => filter.event_type = Some(name.clone().unwrap_or_default()),
            Self::Key(key) => filter.key = Some(key.clone()),
            Self::Endpoint(id) => filter.endpoint = Some(id.clone()),
            Self::Tenant(name) => filter.tenant = Some(name.clone()),
        }
        filter
    }
}

/// The waiting rows of one type, key or tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Share {
    #[serde(flatten)]
    pub subject: Subject,
    pub waiting: u64,
    /// The rows that wait only for their turn, and not for a delay or a backoff.
    pub due: u64,
    /// The tenant that has most of a type's rows.
    #[serde(skip)]
    pub main_tenant: Option<String>,
}

/// The waiting work of one queue. Its serialized keys are stable across releases.
#[derive(Debug, Serialize)]
pub struct Backlog {
    pub queue: String,
    pub waiting: u64,
    #[serde(skip)]
    pub(super) due: u64,
    /// Whether the figures of the types, keys and tenants are estimates.
    pub is_sample: bool,
    /// Whether the counts of the errors are estimates.
    #[serde(skip)]
    pub(super) are_errors_sampled: bool,
    /// Whether the sample was drawn from the whole queue.
    pub is_complete: bool,
    /// The types, keys and tenants with the most waiting rows.
    pub types: Vec<Share>,
    pub keys: Vec<Share>,
    pub tenants: Vec<Share>,
    /// The retries, with the largest group first.
    pub errors: Vec<Group>,
}

impl Backlog {
    /// Takes a sample of a known queue.
    pub async fn of(admin: &dyn AdminStore, view: &View, queue: &str) -> anyhow::Result<Self> {
        let in_flight = view.queue(queue).map_or(0, |stats| stats.processing);
        for window in WINDOWS {
            if let Some(mut sample) = admin.backlog_sample(queue, window, SAMPLE_TIMEOUT).await? {
                for rows in [&mut sample.ready, &mut sample.parked, &mut sample.retried] {
                    tenants::label(admin, &mut rows.events).await?;
                }
                return Ok(Self::from_sample(queue, sample, window.cast_unsigned(), in_flight));
            }
        }
        bail!("cannot read the backlog of queue {queue:?} in time: check the database's load, and try again")
    }

    /// Returns the first of the types, keys or tenants, if it has a real share of the due rows.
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
        let mut tenants = rank(&rows, |event| event.tenant.clone().map(Subject::Tenant));
        let due = rows.iter().map(|row| row.due).sum::<f64>().round() as u64;
        // Tomorrow's jobs must not hide a key that fills today's backlog.
        keys.retain(|key| !is_sample || is_large(key.due, due) || is_large(key.waiting, waiting));
        types.truncate(MAX_TYPES);
        keys.truncate(MAX_KEYS);
        tenants.truncate(MAX_TENANTS);
        for share in &mut types {
            let filter = share.subject.filter(queue);
            share.main_tenant = main_tenant(
                rows.iter().filter(|row| filter.fits(row.event)).map(|row| (row.event, row.waiting)),
            );
        }
        let is_complete = [&ready, &parked, &retried].iter().all(|rows| rows.total < window);

        let (are_errors_sampled, weight) = (retried.is_partial(), retried.weight());
        let mut retries = retried.events;
        retries.retain(|event| event.state == EventState::Waiting && groups::is_retry(event));
        retries.sort_by_key(|event| Reverse((event.at(), event.seq)));
        let mut errors = groups::group(Vec::new(), retries, weight);
        errors.iter_mut().for_each(|group| group.is_estimate = are_errors_sampled);
        Self {
            queue: queue.to_owned(),
            waiting,
            due,
            is_sample,
            are_errors_sampled,
            is_complete,
            types,
            keys,
            tenants,
            errors,
        }
    }
}

/// Returns the tenant that has more than half of the rows, each of which has a weight.
pub fn main_tenant<'a>(rows: impl Iterator<Item = (&'a StoredEvent, f64)>) -> Option<String> {
    let mut sums = BTreeMap::<Option<&String>, f64>::new();
    rows.for_each(|(event, weight)| *sums.entry(event.tenant.as_ref()).or_default() += weight);
    let half = sums.values().sum::<f64>() / 2.0;
    sums.into_iter().find(|(_, sum)| *sum > half)?.0.cloned()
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

/// Adds up the rows of each subject, and sorts the subjects by their waiting rows. Tomorrow's jobs must not hide today's
/// flood, so the subject with the most due rows goes first, unless those are few.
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
        main_tenant: None,
    };
    let mut shares: Vec<Share> = sums.into_iter().map(share).collect();
    shares.sort_by_key(|share| Reverse((share.waiting, share.due)));
    let waiting = rows.iter().map(|row| row.waiting).sum::<f64>().round() as u64;
    if let Some((index, most_due)) = shares.iter().enumerate().min_by_key(|(_, share)| Reverse(share.due))
        && is_large(most_due.due, waiting)
    {
        shares[..=index].rotate_right(1);
    }
    shares
}
