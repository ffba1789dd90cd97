//! The progress of a process that reads a source, which is an outbox table in another database.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

/// A source is stalled if no process has completed a turn for this long. Taking over from a dead process takes less time.
pub(crate) const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

/// The most tenants that a heartbeat or a diagnosis lists.
pub(crate) const MAX_LISTED_TENANTS: usize = 20;

/// A lag is a stall if it has been above this for the same time, and has not fallen.
const MAX_SOURCE_LAG: Duration = Duration::from_mins(5);

const LAG_SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The part of a heartbeat that describes the source, or one of its tenants. For a pattern, a turn is an expansion of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SourceReport {
    /// The URL, without its secrets. A tenant has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub url: String,
    /// The name of a tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The seconds since the process started, or found the tenant.
    pub running_seconds: u64,
    /// The seconds since its last complete turn, if it has had one.
    pub idle_seconds: Option<u64>,
    /// The age of the first uncopied row, in seconds. For a pattern, it is the highest of all tenants.
    pub lag_seconds: u64,
    /// The lag five minutes ago, if it has been above five minutes since then.
    pub earlier_lag_seconds: Option<u64>,
    /// The error of the latest turn, if it failed.
    pub error: Option<String>,
    /// The process that had the lease at the latest turn, if that is another one.
    pub lease_holder: Option<String>,
    /// The number of tenants, if the source has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant_count: Option<usize>,
    /// The worst of the tenants that this process does not keep up with.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<SourceReport>,
}

/// Why a process does not keep up with a tenant, starting with the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Failing,
    Lagging(Reverse<u64>),
    Standby,
}

impl SourceReport {
    fn trouble(&self) -> Option<Trouble> {
        if self.lease_holder.is_some() {
            Some(Trouble::Standby)
        } else if self.error.is_some()
            || self.idle_seconds.unwrap_or(self.running_seconds) >= MAX_IDLE_TIME.as_secs()
        {
            Some(Trouble::Failing)
        } else {
            (self.lag_seconds > 0).then_some(Trouble::Lagging(Reverse(self.lag_seconds)))
        }
    }
}

/// Collects the results of a reader's turns for its heartbeats.
pub struct SourceStatus {
    url: String,
    started: Instant,
    turns: Mutex<Turns>,
    tenants: Mutex<BTreeMap<String, Arc<SourceStatus>>>,
    /// The tenants share this with their source.
    changed: Arc<Notify>,
}

#[derive(Default)]
struct Turns {
    completed_at: Option<Instant>,
    lag: Duration,
    /// Samples since the lag rose above [`MAX_SOURCE_LAG`]. Of those that are older than that, only the latest is kept.
    lag_samples: VecDeque<(Instant, Duration)>,
    error: Option<String>,
    lease_holder: Option<String>,
    /// Whether a match of the pattern has no tables, and so is not a tenant.
    is_absent: bool,
}

impl SourceStatus {
    /// `url` must not contain secrets.
    pub fn new(url: String) -> Self {
        Self {
            url,
            started: Instant::now(),
            turns: Mutex::default(),
            tenants: Mutex::default(),
            changed: Arc::default(),
        }
    }

    /// Returns the status of a new match of the source's pattern.
    pub fn add_tenant(&self, name: &str) -> Arc<Self> {
        let tenant = Arc::new(Self { changed: Arc::clone(&self.changed), ..Self::new(self.url.clone()) });
        self.tenants.lock().insert(name.to_owned(), Arc::clone(&tenant));
        tenant
    }

    pub fn remove_tenant(&self, name: &str) {
        self.tenants.lock().remove(name);
    }

    pub fn tenant_count(&self) -> usize {
        self.tenants.lock().values().filter(|tenant| !tenant.turns.lock().is_absent).count()
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn record_turn(&self, lag: Duration) {
        self.update(|turns| {
            let now = Instant::now();
            (turns.completed_at, turns.lag, turns.error, turns.lease_holder) = (Some(now), lag, None, None);
            let samples = &mut turns.lag_samples;
            if lag <= MAX_SOURCE_LAG {
                samples.clear();
            } else if samples.back().is_none_or(|(at, _)| now - *at >= LAG_SAMPLE_INTERVAL) {
                samples.push_back((now, lag));
            }
            while samples.get(1).is_some_and(|(at, _)| now - *at >= MAX_SOURCE_LAG) {
                samples.pop_front();
            }
        });
    }

    pub fn record_standby(&self, holder: &str) {
        self.update(|turns| {
            *turns = Turns {
                completed_at: turns.completed_at,
                lease_holder: Some(holder.to_owned()),
                ..Turns::default()
            };
        });
    }

    /// Returns whether the error differs from that of the previous turn.
    pub fn record_error(&self, error: &str, lag: Duration) -> bool {
        self.update(|turns| {
            (turns.lag, turns.lease_holder) = (lag, None);
            turns.error.replace(error.to_owned()).as_deref() != Some(error)
        })
    }

    /// Records that a match of the pattern has no tables.
    pub fn record_absent(&self) {
        self.update(|turns| {
            *turns = Turns { completed_at: Some(Instant::now()), is_absent: true, ..Turns::default() }
        });
    }

    fn update<T>(&self, change: impl FnOnce(&mut Turns) -> T) -> T {
        let state = |turns: &Turns| {
            (turns.completed_at.is_some(), turns.error.is_some(), turns.lease_holder.is_some())
        };
        let mut turns = self.turns.lock();
        let before = state(&turns);
        turns.is_absent = false;
        let result = change(&mut turns);
        if state(&turns) != before {
            self.changed.notify_one();
        }
        result
    }

    /// Returns when the reader has started, failed, recovered or changed its role, which the next heartbeat should report soon.
    /// Without a reader, it never returns.
    pub async fn changed(status: Option<&Self>) {
        match status {
            Some(status) => status.changed.notified().await,
            None => std::future::pending().await,
        }
    }

    pub fn report(&self) -> SourceReport {
        let named = |(name, tenant): (&String, &Arc<Self>)| SourceReport {
            name: Some(name.clone()),
            ..tenant.own_report()
        };
        let mut tenants: Vec<_> =
            self.tenants.lock().iter().map(named).filter(|tenant| tenant.trouble().is_some()).collect();
        let own = self.own_report();
        let lag_seconds = tenants.iter().map(|tenant| tenant.lag_seconds).fold(own.lag_seconds, u64::max);
        // The sort is stable, so processes that have the same trouble with many tenants list the same ones.
        tenants.sort_by_key(SourceReport::trouble);
        tenants.truncate(MAX_LISTED_TENANTS);
        let tenant_count = Some(self.tenant_count()).filter(|count| *count > 0);
        SourceReport { url: self.url.clone(), lag_seconds, tenant_count, tenants, ..own }
    }

    fn own_report(&self) -> SourceReport {
        let turns = self.turns.lock();
        let earlier = turns.lag_samples.front().filter(|(at, _)| at.elapsed() >= MAX_SOURCE_LAG);
        SourceReport {
            running_seconds: self.started.elapsed().as_secs(),
            idle_seconds: turns.completed_at.map(|at| at.elapsed().as_secs()),
            lag_seconds: turns.lag.as_secs(),
            earlier_lag_seconds: earlier.map(|(_, lag)| lag.as_secs()),
            error: turns.error.clone(),
            lease_holder: turns.lease_holder.clone(),
            ..SourceReport::default()
        }
    }
}
