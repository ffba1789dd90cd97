//! Selects the rows of a claim, for relays and workers alike.
//!
//! This module reads the candidates and maintains the blocked keys. [`super::plan`] chooses among the
//! candidates, and defines the terms used here.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use outbox_schema::{KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE};
use outbox_store::{Claimed, Ordering, QueuePolicy};
use rusqlite::{Connection, OptionalExtension, Row, params};

use super::due_search::{DueRow, DueSearch, SearchPositions};
use super::keys::{Key, Keys};
use super::ordering::StoredOrdering;
use super::plan::{
    BatchLimits, Candidate, FollowerState, KeyState, MIN_JOB_KEYS, ParkedRow, ScanSummary, ScanWindows,
    SelectedRows, WalkOutcome, plan_claim, walk,
};
use super::turns::CandidateKind;
use super::{blocks, merge, ordering, per_key, unordered, urgent_jobs};
use crate::error::Error;
use crate::limits::{self, Admission};
use crate::rows;
use crate::watch::outlook::next_due_at;
use crate::write_budget::WriteBudget;

/// The most delayed rows that one scan skips in its search for parked rows. The unblocked keys get equal shares.
const MAX_SKIPPED_DELAYED_ROWS: usize = 4096;

/// The most due rows that one claim checks in order to make the distant ones ready.
const MAX_DISTANT_ROWS: u64 = 2048;

pub(crate) enum Selection {
    Rows(SelectedRows),
    /// No row can be claimed, for the given reason.
    Nothing(Claimed),
    /// Only the queue's limits prevent a claim. See [`outbox_store::ClaimOutcome::limit_wait`] for the duration.
    Limited(Duration),
}

/// Selects the rows that can be claimed now. The caller must claim them in the same transaction.
///
/// A new kind of work must also be added to [`crate::watch::outlook`], or no claim will run for it.
///
/// `max_per_key` is a job queue's `max_in_flight_per_key`.
pub(crate) fn select(
    conn: &Connection,
    policy: &QueuePolicy,
    mut limits: BatchLimits,
    positions: &SearchPositions,
    max_per_key: Option<u32>,
) -> Result<Selection, Error> {
    let now = rows::now(conn)?;
    let (paused, is_limited, stored_ordering): (bool, bool, StoredOrdering) = conn
        .prepare_cached(include_str!("../sql/claim/queue_state.sql"))?
        .query_row(params![policy.name, now], |row| {
            let (paused, is_limited, is_ordered, unblock_after_rowid, due_at, seq) = row.try_into()?;
            let block_after = Option::zip(due_at, seq);
            Ok((paused, is_limited, StoredOrdering { is_ordered, unblock_after_rowid, block_after }))
        })
        .optional()?
        .unwrap_or_default();
    // A paused queue stays ordered, because ordering may be turned on again before anything is claimed.
    let has_ordering =
        (!paused || policy.ordering == Ordering::Key) && ordering::change(conn, policy, stored_ordering)?;
    if paused {
        return Ok(Selection::Nothing(Claimed::Paused));
    }
    if !has_ordering {
        return Ok(Selection::Nothing(Claimed::Busy));
    }
    conn.prepare_cached(include_str!("../sql/claim/ordered/requeue_inserted.sql"))?
        .execute(params![policy.name, policy.batch])?;
    // Read the clock again, so that the rows that were just requeued are due.
    let now = rows::now(conn)?;
    let admission = is_limited.then(|| limits::admit(conn, &policy.name, limits.rows)).transpose()?;
    limits.rows = match admission {
        None => limits.rows,
        Some(Admission::Rows(admitted)) => admitted,
        // Scan anyway, so that an empty queue is reported as empty.
        Some(Admission::Wait(_)) => 1,
    };
    let is_admitted = !matches!(admission, Some(Admission::Wait(_)));
    let search = DueSearch { conn, queue: &policy.name, now, positions };
    let retries = match policy.ordering {
        // If no other due row can be claimed, retries also take the turn in which they do not go first.
        Ordering::Key if limits.turn == CandidateKind::Due => search.retries(limits.scan_rows)?,
        Ordering::None if limits.retries_go_first => search.retries(limits.rows.div_ceil(2))?,
        _ => Vec::new(),
    };
    let found = match (policy.ordering, max_per_key) {
        (Ordering::Key, _) => {
            let urgent = if limits.is_jobs { urgent_jobs::select(search, limits, &retries)? } else { None };
            urgent.map_or_else(|| select_ordered(conn, policy, limits, &retries, now, is_admitted), Ok)?
        }
        (Ordering::None, None) => unordered::select(search, limits, &retries)?,
        (Ordering::None, Some(max_per_key)) => {
            let found = per_key::select(search, limits, &retries, max_per_key, is_admitted)?;
            SelectedRows {
                picked: found.seqs.into_iter().map(|seq| (seq, false)).collect(),
                ready_range: None,
                claim_again: found.made_progress,
                held: found.has_waiting_jobs || blocks::exist(conn, &policy.name)?,
                more: true,
            }
        }
    };
    if found.picked.is_empty() {
        return empty_result(conn, policy, now, &found).map(Selection::Nothing);
    }
    match admission {
        None => {}
        Some(Admission::Rows(_)) => {
            limits::spend_tokens(conn, &policy.name, found.picked.len() as i64)?;
        }
        Some(Admission::Wait(wait)) => return Ok(Selection::Limited(wait)),
    }
    Ok(Selection::Rows(found))
}

fn empty_result(
    conn: &Connection,
    policy: &QueuePolicy,
    now: i64,
    found: &SelectedRows,
) -> Result<Claimed, Error> {
    if found.claim_again {
        return Ok(Claimed::Busy);
    }
    if found.held {
        return Ok(Claimed::Held);
    }
    let due_at = next_due_at(conn, &policy.name, now)?;
    Ok(Claimed::Empty { next_due: due_at.map(|at| Duration::from_millis(at.abs_diff(now))) })
}

/// `is_admitted` is false if the selected rows will not be claimed.
fn select_ordered(
    conn: &Connection,
    policy: &QueuePolicy,
    limits: BatchLimits,
    retries: &[DueRow],
    now: i64,
    is_admitted: bool,
) -> Result<SelectedRows, Error> {
    let mut windows = if limits.is_jobs {
        ScanWindows::for_jobs(limits.scan_rows)
    } else {
        let in_claims: u64 = conn
            .prepare_cached(include_str!("../sql/claim/ordered/rows_in_claims.sql"))?
            .query_row([&policy.name], |row| row.get(0))?;
        let first = ScanWindows::first(limits.scan_rows, in_claims);
        if limits.spreads() { first.spread(limits) } else { first }
    };
    loop {
        let scan = Scan::new(conn, policy, limits, retries, now, windows)?;
        let ready_end = scan.ready_end();
        let mut plan = plan_claim(&scan.candidates, &scan.states, ready_end, limits, windows.parked);
        let is_hold =
            |row: &Candidate| scan.states[row.key].block.is_some_and(|block| block.hold_after == row.seq);
        let is_distant = |row: &&Candidate| {
            row.kind == CandidateKind::Due
                && row.seq > ready_end
                && !is_hold(row)
                && !scan.states[row.key].has_no_order
        };
        let seen = ScanSummary {
            ready: scan.ready,
            due: scan.due,
            distant_due: scan.candidates.iter().filter(is_distant).count() as u64,
            more_followers: scan.more_followers,
            claimable: plan.claimable,
            turn_has_rows: plan.turn_has_rows,
            parkable: (plan.park.len() + plan.backlog.len()) as u64,
        };
        if let Some(larger) = windows.grown(limits, seen) {
            windows = larger;
            continue;
        }
        if limits.is_jobs {
            let seqs: Vec<_> = plan.pick.iter().map(|&index| scan.candidates[index].seq).collect();
            plan.pick.truncate(merge::startable_count(conn, &seqs)?);
        }
        scan.park(&plan.park)?;
        let backlog = if windows.is_grown { &plan.backlog[..] } else { &[] };
        scan.park(&backlog[..backlog.len().min(windows.parked as usize)])?;
        if limits.is_jobs
            && is_admitted
            && plan.claimable < limits.rows.max(MIN_JOB_KEYS)
            && scan.ready.max(scan.due) >= limits.scan_rows
        {
            scan.park_later_jobs(&plan.pick, &plan.park, ready_end)?;
        }
        if seen.distant_due > 0 && scan.due >= windows.rows {
            scan.make_distant_rows_ready()?;
        }
        let rows = || plan.pick.iter().map(|&index| &scan.candidates[index]);
        let ready = || rows().filter(|row| row.kind == CandidateKind::Ready).map(|row| row.seq);
        let in_flight = plan.in_flight || scan.walked_any;
        return Ok(SelectedRows {
            picked: rows().map(|row| (row.seq, is_hold(row))).collect(),
            ready_range: ready().min().zip(ready().max()),
            // Parking rows or updating blocked keys lets the next scan skip them. That scan may then reach
            // claimable rows that were beyond this scan's limits.
            claim_again: !plan.park.is_empty() || !backlog.is_empty() || scan.cleared,
            held: in_flight,
            more: scan.ready.max(scan.due) >= windows.rows
                || scan.more_followers
                || plan.claimable > plan.pick.len() as u64,
        });
    }
}

/// One scan of an ordered queue. It collects the candidates and key states that [`plan_claim`] needs.
struct Scan<'c> {
    conn: &'c Connection,
    policy: &'c QueuePolicy,
    limits: BatchLimits,
    now: i64,
    windows: ScanWindows,
    keys: Keys,
    /// The state of each key, at the same index as in `keys`.
    states: Vec<KeyState>,
    /// Sorted by seq, with low-priority candidates last.
    candidates: Vec<Candidate>,
    ready: u64,
    last_ready: i64,
    due: u64,
    more_followers: bool,
    /// Whether any unblocked key has rows in flight, or parked rows that can now be claimed.
    walked_any: bool,
    /// Whether the scan deleted a key from `outbox_blocked_keys`, found its new blocking event, or got past its delayed rows.
    cleared: bool,
}

impl<'c> Scan<'c> {
    fn new(
        conn: &'c Connection,
        policy: &'c QueuePolicy,
        limits: BatchLimits,
        retries: &[DueRow],
        now: i64,
        windows: ScanWindows,
    ) -> Result<Self, Error> {
        let mut scan = Self {
            conn,
            policy,
            limits,
            now,
            windows,
            keys: Keys::default(),
            states: Vec::new(),
            candidates: Vec::new(),
            ready: 0,
            last_ready: i64::MAX,
            due: 0,
            more_followers: false,
            walked_any: false,
            cleared: false,
        };
        let blocks = blocks::exist(conn, &policy.name)?;
        if blocks {
            scan.walk_released_keys()?;
            // The keys of jobs take turns, whereas the oldest parked event goes first.
            if !limits.is_jobs {
                scan.candidates.sort_unstable_by_key(|row| row.seq);
            }
        }
        scan.read_ready()?;
        scan.read_due(retries)?;
        scan.sort_candidates();
        scan.states.resize(scan.keys.len(), KeyState::default());
        if blocks {
            scan.read_blocks()?;
        }
        if limits.is_jobs {
            scan.read_running_keys()?;
        }
        Ok(scan)
    }

    /// Sorts the candidates by seq, with low-priority ones last. All rows of a key get the same priority,
    /// so that they stay in order.
    fn sort_candidates(&mut self) {
        let mut low_priority = vec![false; self.keys.len()];
        self.candidates.iter().for_each(|row| low_priority[row.key] |= row.low_priority);
        for (position, row) in self.candidates.iter_mut().enumerate() {
            (row.low_priority, row.position) = (low_priority[row.key], position);
        }
        self.candidates.sort_unstable_by_key(|row| (row.low_priority, row.seq));
    }

    fn read_ready(&mut self) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/ordered/ready.sql"))?;
        let mut found = statement.query(params![self.policy.name, self.windows.rows])?;
        while let Some(row) = found.next()? {
            let candidate = candidate(row, CandidateKind::Ready, &mut self.keys)?;
            self.ready += 1;
            self.last_ready = candidate.seq;
            self.candidates.push(candidate);
        }
        Ok(())
    }

    /// Returns the seq of the last ready row that was read, or `i64::MAX` if all were read.
    fn ready_end(&self) -> i64 {
        if self.ready < self.windows.rows { i64::MAX } else { self.last_ready }
    }

    fn read_due(&mut self, retries: &[DueRow]) -> Result<(), Error> {
        let first_due = self.candidates.len();
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/ordered/due.sql"))?;
        let mut found = statement.query(params![self.policy.name, self.windows.rows, self.now])?;
        // Due rows get normal priority until they fill half of the batch. The rest get low priority, so that
        // a backlog of retries cannot starve new rows.
        let mut due_quota = (self.limits.rows / 2).max(1);
        while let Some(row) = found.next()? {
            let mut candidate = candidate(row, CandidateKind::Due, &mut self.keys)?;
            candidate.low_priority = due_quota == 0;
            due_quota = due_quota.saturating_sub(u64::from(!candidate.in_flight));
            self.candidates.push(candidate);
        }
        let in_window: HashSet<i64> = self.candidates[first_due..].iter().map(|row| row.seq).collect();
        let hidden = retries.iter().filter(|retry| !in_window.contains(&retry.seq)).map(|retry| Candidate {
            seq: retry.seq,
            key: self.keys.index(&retry.key.aggregate_type.0, &retry.key.aggregate_id.0),
            kind: CandidateKind::Due,
            in_flight: false,
            lost_count: retry.lost_count,
            bytes: retry.bytes,
            low_priority: true,
            position: 0,
        });
        let place = if self.limits.retries_go_first { first_due } else { self.candidates.len() };
        self.candidates.splice(place..place, hidden);
        self.due = (self.candidates.len() - first_due) as u64;
        Ok(())
    }

    fn read_blocks(&mut self) -> Result<(), Error> {
        if let Some(blocks) = blocks::read_all(self.conn, &self.policy.name)? {
            for (key, block) in blocks {
                if let Some(index) = self.keys.find(&key.aggregate_type.0, &key.aggregate_id.0) {
                    self.states[index].block = Some(block);
                }
            }
            return Ok(());
        }
        for (index, state) in self.states.iter_mut().enumerate() {
            state.block = blocks::read_one(self.conn, &self.policy.name, self.keys.get(index))?;
        }
        Ok(())
    }

    fn read_running_keys(&mut self) -> Result<(), Error> {
        for (index, state) in self.states.iter_mut().enumerate() {
            let key @ Key { aggregate_type, .. } = self.keys.get(index);
            state.running = blocks::has_running_job(self.conn, &self.policy.name, key)?;
            state.has_no_order =
                [KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE].iter().any(|name| aggregate_type.0 == name.as_bytes());
        }
        Ok(())
    }

    /// Adds the parked rows of unblocked keys to the candidates, until the scan reaches its row limits. The
    /// remaining keys get no [`FollowerState`], so none of their rows are claimed this time.
    fn walk_released_keys(&mut self) -> Result<(), Error> {
        let mut room = 2 * self.windows.all_followers;
        let keys = self.released_keys()?;
        let max_delayed = MAX_SKIPPED_DELAYED_ROWS.div_ceil(keys.len().max(1));
        for (index, follow_from) in keys {
            if room == 0 {
                break;
            }
            let (parked, unread_from) =
                self.parked(index, follow_from, room.min(self.windows.followers), max_delayed)?;
            let failed = self.blocking_dead_letter(index, follow_from)?;
            // So far, the key has only delayed rows. The next scan continues the search.
            if let Some(seq) =
                unread_from.filter(|&seq| parked.is_empty() && failed.is_none_or(|at| at > seq))
            {
                self.cleared = true;
                self.update_block_at(include_str!("../sql/blocks/block_follow_from.sql"), index, seq)?;
                continue;
            }
            // The rows of a key that is in flight must not use up the share of the other keys.
            let is_busy = self.limits.spreads() && parked.first().is_some_and(|row| row.in_flight);
            room -= if is_busy { 1 } else { parked.len() as u64 };
            self.walk_key(index, follow_from, &parked, failed)?;
        }
        Ok(())
    }

    fn walk_key(
        &mut self,
        index: usize,
        follow_from: i64,
        parked: &[ParkedRow],
        failed: Option<i64>,
    ) -> Result<(), Error> {
        match walk(parked, failed) {
            WalkOutcome::Unblock => {
                self.cleared = true;
                self.update_block(include_str!("../sql/blocks/block_delete.sql"), index)?;
            }
            WalkOutcome::Hold(head) => {
                self.cleared = true;
                self.update_block_at(include_str!("../sql/blocks/block_hold_at.sql"), index, head)?;
            }
            WalkOutcome::Busy => {
                let waits = self.follower_waits(index, follow_from)?;
                self.walked(index, FollowerState { busy: true, waits });
            }
            WalkOutcome::Follow(followers) => {
                self.walked(index, FollowerState { busy: false, waits: true });
                self.follow(index, &parked[..followers]);
                // `follow_from` is where the search for this key's parked rows starts. To avoid a write on
                // every claim, advance it only when it is a full batch behind.
                if parked[0].seq - follow_from >= i64::from(self.policy.batch) {
                    self.update_block_at(
                        include_str!("../sql/blocks/block_follow_from.sql"),
                        index,
                        parked[0].seq,
                    )?;
                }
            }
        }
        Ok(())
    }

    fn walked(&mut self, index: usize, walked: FollowerState) {
        self.states.resize(self.keys.len(), KeyState::default());
        self.states[index].walked = Some(walked);
        self.walked_any = true;
    }

    fn follow(&mut self, index: usize, followers: &[ParkedRow]) {
        // The scan reads parked rows first, so every candidate so far is a parked row and counts toward the
        // `all_followers` limit.
        let room = self.windows.all_followers - self.candidates.len() as u64;
        let taken = usize::try_from(room).unwrap_or(usize::MAX).min(followers.len());
        self.candidates.extend(followers[..taken].iter().map(|row| Candidate {
            seq: row.seq,
            key: index,
            kind: CandidateKind::Follower,
            in_flight: row.in_flight,
            lost_count: row.lost_count,
            bytes: row.bytes,
            low_priority: self.windows.followers_last,
            position: 0,
        }));
        self.more_followers |= followers.len() as u64 == self.windows.followers
            || self.candidates.len() as u64 == self.windows.all_followers;
    }

    fn released_keys(&mut self) -> Result<Vec<(usize, i64)>, Error> {
        let mut statement =
            self.conn.prepare_cached(include_str!("../sql/claim/ordered/released_keys.sql"))?;
        // The previous batch may have unblocked as many keys as it had rows, all without followers.
        let mut found =
            statement.query(params![self.policy.name, self.limits.scan_rows + 1, self.windows.rows])?;
        let mut keys = Vec::new();
        while let Some(row) = found.next()? {
            keys.push((self.keys.index(rows::bytes(row, 0)?, rows::bytes(row, 1)?), row.get(2)?));
        }
        Ok(keys)
    }

    /// Reads up to `limit` parked and retried rows of a key. If it has to stop after skipping `max_delayed` delayed rows, it
    /// also returns the seq at which it stopped.
    fn parked(
        &self,
        index: usize,
        follow_from: i64,
        limit: u64,
        max_delayed: usize,
    ) -> Result<(Vec<ParkedRow>, Option<i64>), Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/ordered/walk.sql"))?;
        let mut found =
            statement.query(params![self.policy.name, aggregate_type, aggregate_id, follow_from])?;
        let (mut parked, mut skipped) = (Vec::new(), 0);
        while (parked.len() as u64) < limit
            && let Some(row) = found.next()?
        {
            let (seq, is_delayed): (i64, bool) = (row.get(0)?, row.get(5)?);
            if !is_delayed {
                parked.push(ParkedRow {
                    seq,
                    in_flight: row.get(1)?,
                    retried: row.get(2)?,
                    lost_count: rows::count(row.get(3)?),
                    bytes: row.get(4)?,
                });
            } else if skipped == max_delayed {
                return Ok((parked, Some(seq)));
            } else {
                skipped += 1;
            }
        }
        Ok((parked, None))
    }

    fn blocking_dead_letter(&self, index: usize, follow_from: i64) -> Result<Option<i64>, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        if !self.policy.failed_blocks(&String::from_utf8_lossy(&aggregate_type.0)) {
            return Ok(None);
        }
        Ok(self
            .conn
            .prepare_cached(include_str!("../sql/claim/ordered/walk_failed.sql"))?
            .query_row(params![self.policy.name, aggregate_type, aggregate_id, follow_from], |row| row.get(0))
            .optional()?)
    }

    fn follower_waits(&self, index: usize, follow_from: i64) -> Result<bool, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        Ok(self
            .conn
            .prepare_cached(include_str!("../sql/claim/ordered/walk_waits.sql"))?
            .query_row(params![self.policy.name, aggregate_type, aggregate_id, follow_from], |row| {
                row.get(0)
            })?)
    }

    fn update_block(&self, statement: &str, index: usize) -> Result<(), Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        self.conn.prepare_cached(statement)?.execute(params![
            self.policy.name,
            aggregate_type,
            aggregate_id
        ])?;
        Ok(())
    }

    fn update_block_at(&self, statement: &str, index: usize, seq: i64) -> Result<(), Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        self.conn.prepare_cached(statement)?.execute(params![
            self.policy.name,
            aggregate_type,
            aggregate_id,
            seq
        ])?;
        Ok(())
    }

    /// Parks the jobs that follow a selected job with the same key, unless they are in `parked`. Leasing that job
    /// blocks the key.
    ///
    /// Without this, a short job would unblock its key before the next claim, and no claim would get past
    /// that key's backlog.
    fn park_later_jobs(&self, pick: &[usize], parked: &[usize], ready_end: i64) -> Result<(), Error> {
        let picked = pick.iter().map(|&index| &self.candidates[index]);
        let parked: HashSet<i64> = parked.iter().map(|&index| self.candidates[index].seq).collect();
        let first_seqs: HashMap<usize, i64> = picked
            .filter(|row| self.keys.get(row.key).aggregate_type.0 != KEYLESS_JOB_TYPE.as_bytes())
            .map(|row| (row.key, row.seq))
            .collect();
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/park.sql"))?;
        for row in self.candidates.iter().filter(|row| row.seq <= ready_end && !parked.contains(&row.seq)) {
            if !row.in_flight && first_seqs.get(&row.key).is_some_and(|&first| first < row.seq) {
                statement.execute([row.seq, self.now])?;
            }
        }
        Ok(())
    }

    /// Distant rows wait for the ready rows before them anyway. As ready rows, they no longer hide other due rows.
    fn make_distant_rows_ready(&self) -> Result<(), Error> {
        let params =
            params![self.policy.name, MAX_DISTANT_ROWS, self.now, self.ready_end(), self.limits.is_jobs];
        let distant: Vec<(i64, u64)> =
            rows::query_all(self.conn, include_str!("../sql/claim/ordered/distant.sql"), params, |row| {
                Ok((row.get(0)?, row.get(1)?))
            })?;
        let mut statement = self
            .conn
            .prepare_cached("UPDATE outbox_tasks SET available_at = NULL, updated_at = ?2 WHERE seq = ?1")?;
        let mut budget = WriteBudget::new(MAX_DISTANT_ROWS);
        for (seq, _) in distant.into_iter().take_while(|&(_, bytes)| budget.spend(bytes)) {
            statement.execute([seq, self.now])?;
        }
        Ok(())
    }

    fn park(&self, park: &[usize]) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("../sql/claim/park.sql"))?;
        let mut updated = HashSet::new();
        for row in park.iter().map(|&index| &self.candidates[index]) {
            statement.execute([row.seq, self.now])?;
            // Claims search for parked rows starting at `follow_from`. Lower `follow_from` if the search
            // would miss this row. That is possible if the row was delayed, or if a manual change parked a
            // later row first. `park` is in seq order, so one update per key is enough.
            match self.states[row.key].block {
                Some(block) if row.seq <= block.follow_from && updated.insert(row.key) => {
                    self.update_block_at(include_str!("../sql/blocks/block_lower.sql"), row.key, row.seq)?;
                }
                None if updated.insert(row.key) => {
                    self.conn
                        .prepare_cached(include_str!("../sql/blocks/block_busy.sql"))?
                        .execute([row.seq])?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn candidate(row: &Row<'_>, kind: CandidateKind, keys: &mut Keys) -> Result<Candidate, Error> {
    Ok(Candidate {
        seq: row.get(0)?,
        key: keys.index(rows::bytes(row, 1)?, rows::bytes(row, 2)?),
        kind,
        in_flight: row.get(3)?,
        lost_count: rows::count(row.get(4)?),
        bytes: row.get(5)?,
        low_priority: false,
        position: 0,
    })
}
