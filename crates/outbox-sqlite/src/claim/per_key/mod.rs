//! Selects the jobs of an unordered queue with `max_in_flight_per_key`.
//!
//! Most jobs with a key are either selected or parked, so that scans get past any backlog. The keys of parked jobs are listed
//! in `outbox_blocked_keys`, and take turns in the order of `since` and then of their rowids.
//!
//! A retry is parked at its old seq, so a key's jobs start in rounds: from its first parked job to the last row that existed when
//! the round began. Each parked job therefore starts by the end of the next round, however many others fail or arrive.

mod plan;

use std::collections::HashSet;

use outbox_schema::KEYLESS_JOB_TYPE;
use rusqlite::{Connection, Params, params};

use self::plan::{Candidate, KeyState, MAX_WAITING_JOBS, Plan, plan};
use super::blocks;
use super::due_search::{DueRow, DueSearch, UrgentRows};
use super::keys::{Key, Keys};
use super::plan::BatchLimits;
use super::turns::CandidateKind;
use crate::error::Error;
use crate::rows;
use crate::write_budget::WriteBudget;

/// How many more due and ready rows a claim reads at first than it wants.
const EXTRA_ROWS: u64 = 16;

/// The most rows that a claim parks, and the most keys without parked jobs that it removes.
const MAX_WINDOW: u64 = 2048;

pub(crate) struct SelectedJobs {
    pub(crate) seqs: Vec<i64>,
    /// Whether the claim parked jobs or removed keys, so that the next one looks further.
    pub(crate) made_progress: bool,
    /// Whether urgent jobs wait for a slot without being parked.
    pub(crate) has_waiting_jobs: bool,
}

/// `is_admitted` is false if the selected jobs will not be claimed, so that no key must lose its turn.
pub(crate) fn select(
    search: DueSearch<'_>,
    limits: BatchLimits,
    retries: &[DueRow],
    max_per_key: u32,
    is_admitted: bool,
) -> Result<SelectedJobs, Error> {
    let DueSearch { conn, queue, now, .. } = search;
    let max_per_key = u64::from(max_per_key);
    let mut scan = Scan { conn, queue, now, keys: Keys::default(), states: Vec::new() };
    scan.count_running()?;
    let (next_keys, empty_keys) = scan.next_keys(limits.rows, max_per_key)?;
    // The keys share the claim equally.
    let rows_per_key = limits.rows.div_ceil(next_keys.len().max(1) as u64).min(max_per_key);
    let mut parked = Vec::new();
    for key in &next_keys {
        parked.extend(scan.next_parked(key, rows_per_key)?);
    }

    let mut window = limits.rows + EXTRA_ROWS;
    let Plan { pick, park, waiting_count } = loop {
        let mut candidates = parked.clone();
        let urgent = if limits.urgent_due_rows_go_first() {
            search.urgent(UrgentRows::All, window)?
        } else {
            Vec::new()
        };
        let is_full = scan.read_due_and_ready(window, retries.iter().chain(&urgent), &mut candidates)?;
        let plan = plan(candidates, &scan.states, max_per_key, limits);
        // The urgent jobs that wait for a slot must leave room for others.
        let room = if plan.waiting_count > EXTRA_ROWS / 2 { MAX_WAITING_JOBS as u64 } else { 0 };
        let wanted_window = if plan.park.is_empty() { limits.rows + EXTRA_ROWS + room } else { MAX_WINDOW };
        if !is_full || wanted_window <= window || !is_admitted {
            break plan;
        }
        window = wanted_window;
    };

    for &key in &empty_keys {
        scan.unlist(key)?;
    }
    if is_admitted {
        for key in &next_keys {
            let is_served =
                |job: &&Candidate| job.key == Some(key.index) && job.kind == CandidateKind::Follower;
            let served: Vec<_> = pick.iter().filter(is_served).map(|job| job.seq).collect();
            if !served.is_empty() {
                scan.end_turn(key, &served)?;
            }
        }
    }
    scan.park(&park)?;
    let made_progress = !park.is_empty() || !empty_keys.is_empty();
    Ok(SelectedJobs {
        seqs: pick.iter().map(|job| job.seq).collect(),
        made_progress,
        has_waiting_jobs: waiting_count > 0,
    })
}

/// A key's row in `outbox_blocked_keys`.
struct ListedKey {
    index: usize,
    /// The seq from which the key has parked jobs.
    follow_from: i64,
    /// `None` if an ordered queue has listed the key, or the row is from before 0.1.2.
    round: Option<Round>,
}

/// The seqs at which a key's current round continues and ends.
#[derive(Clone, Copy)]
struct Round {
    from: i64,
    to: i64,
}

struct Scan<'c> {
    conn: &'c Connection,
    queue: &'c str,
    now: i64,
    keys: Keys,
    /// The state of each key, at the same index as in `keys`.
    states: Vec<KeyState>,
}

impl Scan<'_> {
    /// Returns the index of the key in `row`'s columns `first` and `first + 1`.
    fn key(&mut self, row: &rusqlite::Row<'_>, first: usize) -> Result<usize, Error> {
        Ok(self.key_index(rows::bytes(row, first)?, rows::bytes(row, first + 1)?))
    }

    fn key_index(&mut self, aggregate_type: &[u8], aggregate_id: &[u8]) -> usize {
        let key = self.keys.index(aggregate_type, aggregate_id);
        self.states.resize(self.keys.len(), KeyState::default());
        key
    }

    /// Counts the running jobs of each key. There is no counter that a crash could leave too high.
    fn count_running(&mut self) -> Result<(), Error> {
        let mut statement = self
            .conn
            .prepare_cached("SELECT aggregate_type, aggregate_id FROM _outbox_job_slots WHERE queue = ?1")?;
        let mut found = statement.query([self.queue])?;
        while let Some(row) = found.next()? {
            let key = self.key(row, 0)?;
            self.states[key].running += 1;
        }
        Ok(())
    }

    /// Returns the next `wanted` keys with a free slot and a parked job, and the keys before them that have no parked job.
    fn next_keys(&mut self, wanted: u64, max_per_key: u64) -> Result<(Vec<ListedKey>, Vec<usize>), Error> {
        let (mut next, mut empty) = (Vec::new(), Vec::new());
        let mut statement =
            self.conn.prepare_cached(include_str!("../../sql/claim/unordered/per_key_turns.sql"))?;
        let mut found = statement.query([self.queue])?;
        while (next.len() as u64) < wanted
            && (empty.len() as u64) < MAX_WINDOW
            && let Some(row) = found.next()?
        {
            let (key, follow_from) = (self.key(row, 0)?, row.get(2)?);
            if self.parked(key, follow_from, 1)?.is_empty() {
                empty.push(key);
            } else if self.states[key].running < max_per_key {
                let (from, to) = (row.get(3)?, row.get(4)?);
                let round = Option::zip(from, to).map(|(from, to)| Round { from, to });
                next.push(ListedKey { index: key, follow_from, round });
            }
        }
        Ok((next, empty))
    }

    fn parked(&self, key: usize, from_seq: i64, limit: u64) -> Result<Vec<Candidate>, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(key);
        let params = params![self.queue, aggregate_type, aggregate_id, from_seq, limit];
        rows::query_all(
            self.conn,
            include_str!("../../sql/claim/unordered/per_key_parked.sql"),
            params,
            |row| {
                let (seq, urgency, bytes) = row.try_into()?;
                Ok(Candidate {
                    seq,
                    key: Some(key),
                    kind: CandidateKind::Follower,
                    urgency,
                    is_retry: false,
                    bytes,
                })
            },
        )
    }

    /// Returns the `count` parked jobs of the key that are next to start.
    fn next_parked(&self, key: &ListedKey, count: u64) -> Result<Vec<Candidate>, Error> {
        let jobs = self.parked(key.index, key.round.map_or(key.follow_from, |round| round.from), count)?;
        // The rest of the round may have been cancelled.
        if jobs.is_empty() { self.parked(key.index, key.follow_from, count) } else { Ok(jobs) }
    }

    /// Adds `searched`, and up to `window` urgent, due and ready rows each, to `candidates`. Returns whether there may be more.
    fn read_due_and_ready<'r>(
        &mut self,
        window: u64,
        searched: impl Iterator<Item = &'r DueRow>,
        candidates: &mut Vec<Candidate>,
    ) -> Result<bool, Error> {
        let (queue, now) = (self.queue, self.now);
        let mut due = self.read(
            include_str!("../../sql/claim/unordered/unordered_due.sql"),
            (queue, window, now),
            CandidateKind::Due,
        )?;
        let urgent = self.read(
            include_str!("../../sql/claim/unordered/unordered_urgent.sql"),
            (queue, window),
            CandidateKind::Ready,
        )?;
        let mut ready = self.read(
            include_str!("../../sql/claim/unordered/unordered_ready.sql"),
            (queue, window),
            CandidateKind::Ready,
        )?;
        let is_full = due.len().max(ready.len()) as u64 == window;
        ready.retain(|job| job.urgency == 0);
        due.splice(..0, searched.map(|row| self.due_candidate(row)));
        let mut due_seqs = HashSet::new();
        due.retain(|job| due_seqs.insert(job.seq));
        let mut checked = HashSet::new();
        for job in due.into_iter().chain(urgent).chain(ready) {
            if let Some(key) = job.key.filter(|&key| checked.insert(key)) {
                self.states[key].is_listed =
                    blocks::read_one(self.conn, queue, self.keys.get(key))?.is_some();
            }
            candidates.push(job);
        }
        Ok(is_full)
    }

    fn due_candidate(&mut self, row: &DueRow) -> Candidate {
        let Key { aggregate_type, aggregate_id } = &row.key;
        let has_key = aggregate_type.0 != KEYLESS_JOB_TYPE.as_bytes();
        let key = has_key.then(|| self.key_index(&aggregate_type.0, &aggregate_id.0));
        let &DueRow { seq, priority, is_retry, bytes, .. } = row;
        Candidate { seq, key, kind: CandidateKind::Due, urgency: priority.max(0), is_retry, bytes }
    }

    fn read(&mut self, sql: &str, params: impl Params, kind: CandidateKind) -> Result<Vec<Candidate>, Error> {
        let mut statement = self.conn.prepare_cached(sql)?;
        let mut found = statement.query(params)?;
        let mut jobs = Vec::new();
        while let Some(row) = found.next()? {
            let has_key = rows::bytes(row, 4)? != KEYLESS_JOB_TYPE.as_bytes();
            let key = has_key.then(|| self.key(row, 4)).transpose()?;
            let urgency = row.get::<_, i64>(1)?.max(0);
            let is_retry = kind == CandidateKind::Due && row.get(6)?;
            jobs.push(Candidate { seq: row.get(0)?, key, kind, urgency, is_retry, bytes: row.get(3)? });
        }
        Ok(jobs)
    }

    /// Moves the key to the back, or removes it if it has no parked job besides those in `served`.
    fn end_turn(&self, key: &ListedKey, served: &[i64]) -> Result<(), Error> {
        self.unlist(key.index)?;
        let first_unserved = |from_seq| {
            let jobs = self.parked(key.index, from_seq, served.len() as u64 + 1)?;
            Ok::<_, Error>(jobs.iter().map(|job| job.seq).find(|seq| !served.contains(seq)))
        };
        let Some(first_seq) = first_unserved(key.follow_from)? else { return Ok(()) };
        let round = match key.round {
            Some(Round { from, to }) => {
                first_unserved(from)?.filter(|&seq| seq <= to).map(|from| Round { from, to })
            }
            None => None,
        };
        self.list(key.index, first_seq, round)
    }

    fn park(&self, jobs: &[Candidate]) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("../../sql/claim/park.sql"))?;
        let (mut budget, mut listed) = (WriteBudget::new(MAX_WINDOW), HashSet::new());
        for job in jobs.iter().take_while(|job| budget.spend(job.bytes)) {
            statement.execute([job.seq, self.now])?;
            if let Some(key) = job.key.filter(|&key| listed.insert(key)) {
                self.list(key, job.seq, None)?;
            }
        }
        Ok(())
    }

    fn list(&self, key: usize, from_seq: i64, round: Option<Round>) -> Result<(), Error> {
        let (round_from, round_to) = round.map(|round| (round.from, round.to)).unzip();
        let Key { aggregate_type, aggregate_id } = self.keys.get(key);
        let mut statement =
            self.conn.prepare_cached(include_str!("../../sql/claim/unordered/per_key_list.sql"))?;
        statement.execute(params![
            self.queue,
            aggregate_type,
            aggregate_id,
            from_seq,
            self.now,
            round_from,
            round_to
        ])?;
        Ok(())
    }

    fn unlist(&self, key: usize) -> Result<(), Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(key);
        let mut statement = self.conn.prepare_cached(include_str!("../../sql/blocks/block_delete.sql"))?;
        statement.execute(params![self.queue, aggregate_type, aggregate_id])?;
        Ok(())
    }
}
