//! Tells whether a backlog is shrinking or growing.
//!
//! A queue's statistics cannot, because they include delayed rows and stop counting early. Running processes therefore count
//! an old backlog from time to time, and share the results in their heartbeats.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

/// Younger rows are not counted, because a healthy queue always has some, and their number fluctuates.
pub const MIN_BACKLOG_AGE: Duration = Duration::from_secs(30);

/// The next count is due after this multiple of a count's duration, but not before [`MIN_COUNT_INTERVAL`].
pub(crate) const COUNT_INTERVAL_FACTOR: u32 = 100;
const MIN_COUNT_INTERVAL: Duration = Duration::from_secs(25);

/// A count is shown for this long after the next one was due.
pub(super) const MAX_OVERDUE_TIME: Duration = Duration::from_mins(1);

/// A few rows arrive during any long job, so a backlog is growing only once it has gained this many.
const MIN_GROWTH: u64 = 5;

/// The counts of one queue's backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct BacklogTrend {
    /// `None` until there are two counts. Only a count of overdue work makes it `false`.
    pub(crate) is_shrinking: Option<bool>,
    sizes: Option<Sizes>,
    troughs: Troughs,
    has_timed_out: bool,
    /// The rows that an old backlog has gained since it last fell.
    #[serde(default)]
    growth: u64,
    /// The time until a shrinking backlog is empty, at its recent rate.
    pub(crate) drain_seconds: Option<u64>,
    #[serde(with = "time::serde::timestamp")]
    pub(crate) valid_until: OffsetDateTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Sizes {
    latest: u64,
    /// The size one to two wait times ago, or the peak before the backlog became overdue.
    earlier: u64,
    /// The largest size since the checkpoint.
    peak: u64,
    /// The size that replaces `earlier` one wait time after `checkpoint_at`.
    checkpoint: u64,
    #[serde(with = "time::serde::timestamp")]
    checkpoint_at: OffsetDateTime,
}

/// The low points of a backlog whose work arrives in batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
struct Troughs {
    /// Whether the backlog has fallen since the latest batch.
    has_fallen: bool,
    latest: Option<u64>,
    /// Whether the latest trough was at least as high as the one before.
    are_rising: bool,
}

impl Troughs {
    fn after(self, previous_size: u64, size: u64) -> Self {
        if self.has_fallen && size > previous_size + previous_size.isqrt() {
            let are_rising = self.latest.is_some_and(|earlier| previous_size >= earlier);
            return Self { has_fallen: false, latest: Some(previous_size), are_rising };
        }
        Self { has_fallen: self.has_fallen || size < previous_size, ..self }
    }
}

impl BacklogTrend {
    pub fn is_growing(self) -> bool {
        self.growth >= MIN_GROWTH
    }

    /// Returns the latest count, unless it timed out or the next one is long overdue.
    pub fn size(self, now: OffsetDateTime) -> Option<u64> {
        let is_current = !self.has_timed_out && now - self.valid_until < MAX_OVERDUE_TIME;
        self.sizes.filter(|_| is_current).map(|sizes| sizes.latest)
    }

    /// Compares a new count with the latest one. Call this before [`Self::after`], whose `wait` depends on it.
    pub(crate) fn record_growth(&mut self, size: Option<u64>, is_old: bool) {
        if let Some((size, last)) = size.zip(self.sizes) {
            self.growth =
                size.checked_sub(last.latest).filter(|_| is_old).map_or(0, |rise| self.growth + rise);
        }
    }

    /// Adds a count that took the time `cost`. `size` is `None` if it timed out. `wait` is `None` if no work is overdue.
    pub(crate) fn after(
        previous: Option<Self>,
        size: Option<u64>,
        cost: Duration,
        wait: Option<Duration>,
        now: OffsetDateTime,
    ) -> Self {
        let valid_until = now + MIN_COUNT_INTERVAL.max(cost * COUNT_INTERVAL_FACTOR);
        let previous = previous.unwrap_or(Self {
            is_shrinking: None,
            sizes: None,
            troughs: Troughs::default(),
            growth: 0,
            drain_seconds: None,
            has_timed_out: false,
            valid_until,
        });
        let Some(size) = size else {
            let is_shrinking = if previous.has_timed_out { Some(false) } else { previous.is_shrinking };
            return Self { is_shrinking, has_timed_out: true, valid_until, ..previous };
        };
        let first = Sizes { latest: size, earlier: size, peak: size, checkpoint: size, checkpoint_at: now };
        let Some(last) = previous.sizes else {
            return Self {
                is_shrinking: None,
                sizes: Some(first),
                has_timed_out: false,
                valid_until,
                ..previous
            };
        };
        let sizes = match wait {
            None => Sizes { earlier: last.earlier.max(size), ..first },
            Some(wait) if now - last.checkpoint_at >= wait => Sizes { earlier: last.checkpoint, ..first },
            Some(_) => Sizes { latest: size, peak: last.peak.max(size), ..last },
        };
        // A level backlog fluctuates by about this much, which must not end its report.
        let noise = if previous.is_shrinking == Some(false) { size.isqrt() } else { 0 };
        // After a second burst, a backlog is larger than it was earlier, but falls with every count.
        let is_smaller = size + noise < sizes.earlier || size < last.latest && size + noise < last.peak;
        // A backlog that grows in batches looks like that too, except for its troughs.
        let troughs = previous.troughs.after(last.latest, size);
        let is_growing = troughs.are_rising && Some(size) >= troughs.latest;
        let is_shrinking = Some(is_smaller && !is_growing).filter(|yes| *yes || wait.is_some());
        let drain_seconds = (size * (now - last.checkpoint_at).whole_seconds().unsigned_abs())
            .checked_div(last.checkpoint.saturating_sub(size))
            .or(previous.drain_seconds.filter(|_| is_shrinking == Some(true)));
        Self {
            is_shrinking,
            sizes: Some(sizes),
            troughs,
            has_timed_out: false,
            drain_seconds,
            valid_until,
            ..previous
        }
    }
}
