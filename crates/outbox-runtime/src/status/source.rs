//! The progress of a process that reads a source, which is an outbox table in another database.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

/// A lag is a stall if it has been above this for the same time, and has not fallen.
const MAX_SOURCE_LAG: Duration = Duration::from_mins(5);

const LAG_SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The part of a heartbeat that describes the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SourceReport {
    /// The URL, without its secrets.
    pub url: String,
    /// The seconds since the process started.
    pub running_seconds: u64,
    /// The seconds since its last complete turn, if it has had one.
    pub idle_seconds: Option<u64>,
    /// The age of the first uncopied row, in seconds.
    pub lag_seconds: u64,
    /// The lag five minutes ago, if it has been above five minutes since then.
    pub earlier_lag_seconds: Option<u64>,
    /// The error of the latest turn, if it failed.
    pub error: Option<String>,
    /// The process that had the lease at the latest turn, if that is another one.
    pub lease_holder: Option<String>,
}

/// Collects the results of a reader's turns for its heartbeats.
pub struct SourceStatus {
    url: String,
    started: Instant,
    turns: Mutex<Turns>,
    changed: Notify,
}

#[derive(Default)]
struct Turns {
    completed_at: Option<Instant>,
    lag: Duration,
    /// Samples since the lag rose above [`MAX_SOURCE_LAG`]. Of those that are older than that, only the latest is kept.
    lag_samples: VecDeque<(Instant, Duration)>,
    error: Option<String>,
    lease_holder: Option<String>,
}

impl SourceStatus {
    /// `url` must not contain secrets.
    pub fn new(url: String) -> Self {
        Self { url, started: Instant::now(), turns: Mutex::default(), changed: Notify::new() }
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

    pub fn record_error(&self, error: String, lag: Duration) {
        self.update(|turns| (turns.error, turns.lag, turns.lease_holder) = (Some(error), lag, None));
    }

    fn update(&self, change: impl FnOnce(&mut Turns)) {
        let state = |turns: &Turns| {
            (turns.completed_at.is_some(), turns.error.is_some(), turns.lease_holder.is_some())
        };
        let mut turns = self.turns.lock();
        let before = state(&turns);
        change(&mut turns);
        if state(&turns) != before {
            self.changed.notify_one();
        }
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
        let turns = self.turns.lock();
        let earlier = turns.lag_samples.front().filter(|(at, _)| at.elapsed() >= MAX_SOURCE_LAG);
        SourceReport {
            url: self.url.clone(),
            running_seconds: self.started.elapsed().as_secs(),
            idle_seconds: turns.completed_at.map(|at| at.elapsed().as_secs()),
            lag_seconds: turns.lag.as_secs(),
            earlier_lag_seconds: earlier.map(|(_, lag)| lag.as_secs()),
            error: turns.error.clone(),
            lease_holder: turns.lease_holder.clone(),
        }
    }
}
