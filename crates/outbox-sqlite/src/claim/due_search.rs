//! Finds retries and urgent rows among the due rows.
//!
//! A claim reads due rows in the order of their times, so a backlog would hide these two kinds, which no index
//! separates. Each claimer therefore keeps a position for each search. The position stops at the first row
//! that its search wants, and so passes the others once.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use outbox_schema::KEYLESS_JOB_TYPE;
use rusqlite::{Connection, params};

use super::key_search::KeySearch;
use super::keys::{Key, RawText};
use super::plan::UnorderedCandidate;
use crate::error::Error;
use crate::rows;

/// The most rows that a search for retries reads. Searches by priority run more often, and read half as many.
const MAX_SEARCHED_ROWS: u64 = 2048;

/// The most searches by priority in one call.
const MAX_SEARCHES: usize = 8;

pub(crate) struct DueRow {
    pub(crate) seq: i64,
    pub(crate) key: Key,
    pub(crate) priority: i64,
    pub(crate) is_retry: bool,
    pub(crate) lost_count: u32,
    pub(crate) bytes: u64,
}

impl From<&DueRow> for UnorderedCandidate {
    fn from(&DueRow { seq, priority, lost_count, bytes, .. }: &DueRow) -> Self {
        Self { seq, priority, is_due: true, lost_count, bytes }
    }
}

/// The rows whose priority has an effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum UrgentRows {
    /// In an unordered queue.
    All,
    /// In an ordered queue.
    KeylessJobs,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Wanted {
    Retries,
    PriorityAbove(i64, UrgentRows),
}

/// An `available_at` and a seq.
type Position = (i64, i64);

/// The positions at which a claimer's searches continue.
#[derive(Default)]
pub(crate) struct SearchPositions {
    due: Mutex<HashMap<Wanted, Position>>,
    pub(super) hidden_key: Mutex<KeySearch>,
}

/// The searches of one claim.
#[derive(Clone, Copy)]
pub(crate) struct DueSearch<'c> {
    pub(crate) conn: &'c Connection,
    pub(crate) queue: &'c str,
    pub(crate) now: i64,
    pub(crate) positions: &'c SearchPositions,
}

impl DueSearch<'_> {
    /// Returns up to `limit` retried, snoozed and requeued rows, longest due first.
    pub(crate) fn retries(self, limit: u64) -> Result<Vec<DueRow>, Error> {
        Ok(self.find(Wanted::Retries, Position::default(), limit)?.0)
    }

    /// Returns up to `limit` rows with a priority above 0. Further searches add rows above the highest
    /// priority found so far.
    pub(crate) fn urgent(self, kind: UrgentRows, limit: u64) -> Result<Vec<DueRow>, Error> {
        let (mut urgent, mut priority, mut from) = (Vec::new(), 0, Position::default());
        for _ in 0..MAX_SEARCHES {
            let (found, next_from) = self.find(Wanted::PriorityAbove(priority, kind), from, limit)?;
            let Some(highest) = found.iter().map(|row| row.priority).max() else { break };
            urgent.extend(found);
            (priority, from) = (highest, next_from);
        }
        Ok(urgent)
    }

    /// Searches from the saved position, or from `from` if that is later. Also returns the new position.
    fn find(self, wanted: Wanted, from: Position, limit: u64) -> Result<(Vec<DueRow>, Position), Error> {
        let mut positions = self.positions.due.lock().unwrap_or_else(PoisonError::into_inner);
        let position = positions.entry(wanted).or_default();
        // A position in the future comes from a clock that was ahead.
        let from = if position.0 <= self.now { from.max(*position) } else { from };
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/due_search.sql"))?;
        let mut due = statement.query(params![self.queue, from.0, from.1, self.now])?;
        // Any row can still become due in the current millisecond.
        let (mut found, mut next_from) = (Vec::new(), (self.now, 0));
        let max_rows = if wanted == Wanted::Retries { MAX_SEARCHED_ROWS } else { MAX_SEARCHED_ROWS / 2 };
        for rows_read in 1..=max_rows {
            let Some(row) = due.next()? else { break };
            let (due_at, seq, is_pending, is_retry, priority): (i64, i64, bool, bool, i64) =
                row.try_into()?;
            let is_wanted = is_pending
                && match wanted {
                    Wanted::Retries => is_retry,
                    Wanted::PriorityAbove(lower, UrgentRows::All) => priority > lower,
                    Wanted::PriorityAbove(lower, UrgentRows::KeylessJobs) => {
                        priority > lower && rows::bytes(row, 5)? == KEYLESS_JOB_TYPE.as_bytes()
                    }
                };
            if is_wanted || rows_read == max_rows {
                // A whole backlog can have the same time, which a retry rarely shares.
                let skips_time = !is_wanted && wanted == Wanted::Retries;
                next_from = next_from.min(if skips_time { (due_at + 1, 0) } else { (due_at, seq) });
            }
            if is_wanted {
                let text = |column| Ok::<_, Error>(RawText(rows::bytes(row, column)?.to_vec()));
                let key = Key { aggregate_type: text(5)?, aggregate_id: text(6)? };
                let (lost_count, bytes) = (rows::count(row.get(7)?), row.get(8)?);
                found.push(DueRow { seq, key, priority, is_retry, lost_count, bytes });
                if found.len() as u64 == limit {
                    break;
                }
            }
        }
        *position = next_from;
        Ok((found, next_from))
    }
}
