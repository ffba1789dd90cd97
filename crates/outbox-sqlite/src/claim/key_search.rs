//! Searches a backlog of ready events for a key that a claim's window hides.
//!
//! If the window already has all keys of the backlog, a larger one would not help, because their later rows wait for the
//! same rows in flight.

use std::time::{Duration, Instant};

use rusqlite::{Connection, params};

use crate::error::Error;
use crate::rows;

/// The time from the start of one search to the next. Each row adds about 20 times as long as it takes to read it.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(250);
const RESTART_DELAY_PER_ROW: Duration = Duration::from_micros(10);

/// A scan that skips more waiting rows than this for each one that it claims makes the search pause.
const MAX_SKIPS_PER_CLAIMED_ROW: u64 = 8;
const PAUSE_PER_READ: Duration = Duration::from_micros(30);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Whether a window hides a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hidden {
    Found,
    Nothing,
    /// The next claim continues the search.
    Unknown,
}

/// The state of a claimer's search. It is only a hint, and does not affect the order.
#[derive(Clone)]
pub(crate) struct KeySearch {
    /// The seq at which the search continues. It stops at a hidden key, and so passes the other rows once.
    from: i64,
    /// Whether the search has reached the end of the queue. It then reads only new rows, until `restart_at`.
    has_ended: bool,
    /// When the search starts again, because a key may have left the window.
    restart_at: Instant,
    started_at: Option<Instant>,
}

impl Default for KeySearch {
    fn default() -> Self {
        Self::ended_for(Duration::ZERO)
    }
}

impl KeySearch {
    fn ended_for(pause: Duration) -> Self {
        Self { from: i64::MAX, has_ended: true, restart_at: Instant::now() + pause, started_at: None }
    }

    /// Reads up to `max_rows` rows, and stops at a PENDING one for whose key `is_hidden` is true.
    pub(crate) fn find(
        &mut self,
        conn: &Connection,
        queue: &str,
        max_rows: u64,
        mut is_hidden: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<Hidden, Error> {
        if self.has_ended && self.restart_at <= Instant::now() {
            let now = Instant::now();
            (self.from, self.started_at, self.restart_at) = (i64::MIN, Some(now), now + MIN_RESTART_DELAY);
        }
        self.has_ended = false;
        let mut statement = conn.prepare_cached(include_str!("../sql/claim/ordered/ready_keys.sql"))?;
        let mut ready = statement.query(params![queue, self.from])?;
        for _ in 0..max_rows {
            let Some(row) = ready.next()? else {
                self.has_ended = true;
                return Ok(Hidden::Nothing);
            };
            let (seq, is_pending): (i64, bool) = (row.get(2)?, row.get(3)?);
            if is_pending && is_hidden(rows::bytes(row, 0)?, rows::bytes(row, 1)?)? {
                self.from = seq;
                return Ok(Hidden::Found);
            }
            self.from = seq.saturating_add(1);
            self.restart_at += RESTART_DELAY_PER_ROW;
        }
        Ok(Hidden::Unknown)
    }

    /// Returns whether the search has read the whole queue, and could do so again if that took no time.
    pub(crate) fn would_repeat(&self) -> bool {
        self.has_ended && self.started_at.is_some_and(|at| at.elapsed() >= MIN_RESTART_DELAY)
    }

    /// Returns whether hidden keys have kept the search from reaching the end of the queue by its restart.
    pub(crate) fn is_overdue(&self) -> bool {
        !self.has_ended && self.restart_at <= Instant::now()
    }

    /// Records a grown scan that parks no backlog. The next claim would skip the same rows again, so an expensive scan
    /// ends the search for a while.
    pub(crate) fn record_scan(&mut self, read_rows: u64, skipped_rows: u64, claimed_rows: u64) {
        if skipped_rows > MAX_SKIPS_PER_CLAIMED_ROW * claimed_rows {
            *self = Self::ended_for(PAUSE_PER_READ.mul_f64(read_rows as f64).min(MAX_PAUSE));
        }
    }
}
