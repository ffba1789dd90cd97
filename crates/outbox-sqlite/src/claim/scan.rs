//! Reads the candidates of an ordered queue, maintains its blocked keys, and parks rows. [`super::plan`] defines the terms.

use std::collections::{HashMap, HashSet};

use outbox_schema::{KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE};
use outbox_store::QueuePolicy;
use rusqlite::{Connection, OptionalExtension, Row, params};

use super::blocks;
use super::due_search::DueRow;
use super::key_search::{Hidden, KeySearch};
use super::keys::{Key, Keys};
use super::plan::{
    BatchLimits, Candidate, FollowerState, KeyState, ParkedRow, ScanWindows, WalkOutcome, walk,
};
use super::turns::CandidateKind;
use crate::error::Error;
use crate::rows;
use crate::write_budget::WriteBudget;

/// The most delayed rows that one scan skips in its search for parked rows. The unblocked keys get equal shares.
const MAX_SKIPPED_DELAYED_ROWS: usize = 4096;

/// The most due rows that one claim checks in order to make the distant ones ready.
const MAX_DISTANT_ROWS: u64 = 2048;

/// One scan of an ordered queue. It collects the candidates and key states that [`super::plan::plan_claim`] needs.
pub(super) struct Scan<'c> {
    conn: &'c Connection,
    policy: &'c QueuePolicy,
    limits: BatchLimits,
    now: i64,
    windows: ScanWindows,
    keys: Keys,
    /// The state of each key, at the same index as in `keys`.
    pub(super) states: Vec<KeyState>,
    /// Sorted by seq, with low-priority candidates last.
    pub(super) candidates: Vec<Candidate>,
    pub(super) ready: u64,
    last_ready: i64,
    pub(super) due: u64,
    pub(super) more_followers: bool,
    /// Whether any unblocked key has rows in flight, or parked rows that can now be claimed.
    pub(super) walked_any: bool,
    /// Whether the scan deleted a key from `outbox_blocked_keys`, found its new blocking event, or got past its delayed rows.
    pub(super) cleared: bool,
}

impl<'c> Scan<'c> {
    pub(super) fn new(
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
    pub(super) fn ready_end(&self) -> i64 {
        if self.ready < self.windows.rows { i64::MAX } else { self.last_ready }
    }

    /// Returns whether the row is its key's blocking event.
    pub(super) fn is_hold(&self, row: &Candidate) -> bool {
        self.states[row.key].block.is_some_and(|block| block.hold_after == row.seq)
    }

    /// Returns whether the queue's first `window_rows` ready rows hide anything that a larger window could claim.
    /// The search reads up to `max_rows` rows.
    pub(super) fn find_hidden(
        &mut self,
        search: &mut KeySearch,
        window_rows: u64,
        max_rows: u64,
    ) -> Result<Hidden, Error> {
        let (conn, queue) = (self.conn, &self.policy.name);
        // The search finds only ready events.
        if self.limits.is_jobs || self.due > 0 || self.cleared || blocks::any_released(conn, queue)? {
            return Ok(Hidden::Found);
        }
        // Keys are numbered in the order of their first rows.
        let last_key = self.candidates.iter().take(window_rows as usize).map(|row| row.key).max();
        let (keys, mut blocked) = (&mut self.keys, Keys::default());
        search.find(conn, queue, max_rows, |aggregate_type, aggregate_id| {
            if keys.find(aggregate_type, aggregate_id).is_some_and(|key| Some(key) <= last_key)
                || blocked.find(aggregate_type, aggregate_id).is_some()
            {
                return Ok(false);
            }
            let key = blocked.index(aggregate_type, aggregate_id);
            Ok(blocks::read_one(conn, queue, blocked.get(key))?.is_none())
        })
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
    pub(super) fn park_later_jobs(
        &self,
        pick: &[usize],
        parked: &[usize],
        ready_end: i64,
    ) -> Result<(), Error> {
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
    pub(super) fn make_distant_rows_ready(&self) -> Result<(), Error> {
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

    pub(super) fn park(&self, park: &[usize]) -> Result<(), Error> {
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
