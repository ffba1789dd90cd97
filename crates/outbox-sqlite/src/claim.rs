//! Claims batches of events, and waits for new events when a queue is idle.
//!
//! A claim is one write transaction. It reads candidate rows, lets [`crate::claim_plan`] choose among them,
//! and marks the chosen rows as PROCESSING. `claim_plan` also defines the terms used here.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::{Claim, Claimed, Claimer, Event, OnFailed, Ordering, QueuePolicy, StoreError};
use rand::Rng;
use rusqlite::{Connection, OptionalExtension, Row, params};
use serde_json::Value;

use crate::blocks;
use crate::claim_plan::{
    BatchLimits, Candidate, CandidateKind, FollowerState, KeyState, ParkedRow, ScanSummary, ScanWindows,
    UnorderedCandidate, WalkOutcome, pick_unordered, plan_claim, walk,
};
use crate::error::Error;
use crate::keys::{Key, Keys};
use crate::options::Synchronous;
use crate::rows;
use crate::shared::Shared;
use crate::watch::WalWatcher;
use crate::writer::{WriteConnection, data_version};

/// How often an idle claimer polls for commits by other connections.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The poll interval when the operating system also notifies us of WAL writes.
const WATCHED_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long to poll at [`FAST_POLL_INTERVAL`] after a WAL write notification. A commit becomes visible
/// slightly after its frames are written, so the first poll may miss it.
const FAST_POLL_DURATION: Duration = Duration::from_millis(10);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How far SQLite's current time can lag behind the system clock. The lag comes from truncating a
/// floating-point Julian day to milliseconds.
const MAX_CLOCK_LAG: Duration = Duration::from_millis(1);

/// Claims rows of one queue.
pub(crate) struct SqliteClaimer {
    shared: Arc<Shared>,
    policy: Arc<QueuePolicy>,
    /// The state observed by the last claim. `None` before the first claim and after an error.
    seen: Option<LastSeen>,
    /// Created on the first call to `wait`.
    watch: Option<WalWatcher>,
}

/// The state observed by a claim, used to detect when it is worth claiming again.
struct LastSeen {
    /// SQLite's `data_version`, which changes when another connection commits.
    data_version: i64,
    /// The number of this store's commits that may have made rows claimable.
    claimable: u64,
    /// The number of claims that this store has settled. An increase wakes the claimer only if the claimer is
    /// waiting for rows in flight (`held`).
    settles: u64,
    /// Whether the claim returned no rows because it has to wait for rows in flight.
    held: bool,
    /// When the next delayed or retried row becomes due. Only set if the claimer is waiting for rows in
    /// flight.
    due: Option<Instant>,
}

impl SqliteClaimer {
    pub(crate) fn new(shared: Arc<Shared>, policy: Arc<QueuePolicy>) -> Self {
        Self { shared, policy, seen: None, watch: None }
    }
}

impl LastSeen {
    fn may_find_more(&self, shared: &Shared) -> bool {
        if shared.signals.claimable() != self.claimable {
            return true;
        }
        if self.held && shared.signals.settles() != self.settles {
            return true;
        }
        if self.due.is_some_and(|due| due <= Instant::now()) {
            return true;
        }
        match shared.writer.data_version() {
            // The write connection is in use. Check again on the next poll.
            None => false,
            // If reading `data_version` failed, stop waiting. The next claim will report the error.
            Some(version) => version.map_or(true, |version| version != self.data_version),
        }
    }

    /// Waits until there may be more rows to claim, or until `at_most` has elapsed.
    async fn wait(&self, shared: &Shared, watch: &mut WalWatcher, at_most: Duration) {
        let end = Instant::now() + at_most;
        let mut fast_poll_until = None;
        while !self.may_find_more(shared) {
            let now = Instant::now();
            if now >= end {
                return;
            }
            let pause = match fast_poll_until {
                Some(until) if now < until => FAST_POLL_INTERVAL,
                _ if watch.is_active() => WATCHED_POLL_INTERVAL,
                _ => POLL_INTERVAL,
            };
            tokio::select! {
                () = watch.written() => fast_poll_until = Some(Instant::now() + FAST_POLL_DURATION),
                () = tokio::time::sleep(pause.min(end - now)) => {}
            }
        }
    }
}

#[async_trait]
impl Claimer for SqliteClaimer {
    async fn claim(&mut self) -> Result<Claimed, StoreError> {
        self.seen = None;
        let (claimable, settles) = (self.shared.signals.claimable(), self.shared.signals.settles());
        let (policy, relay) = (Arc::clone(&self.policy), self.shared.options.relay.clone());
        let sent_at = Instant::now();
        let work = move |writer: &mut WriteConnection| {
            // Always flush a claim to disk, regardless of the `synchronous` setting. This also flushes the
            // application's earlier commits, so a power failure cannot roll back an event that we published.
            let (version, mut claimed, due) = writer.transaction(Synchronous::Full, |conn| {
                let claimed = claim(conn, &policy, &relay, sent_at)?;
                let due = match claimed {
                    Claimed::Held => next_due(conn, &policy, rows::now(conn)?)?,
                    _ => None,
                };
                Ok((data_version(conn)?, claimed, due))
            })?;
            if let Claimed::Rows(claim) = &mut claimed {
                claim.events.iter_mut().for_each(rows::classify);
            }
            Ok((version, claimed, due))
        };
        let (data_version, claimed, due) = self.shared.writer.run(work).await?;
        let held = matches!(claimed, Claimed::Held);
        let due = due.map(|due| Instant::now() + due + MAX_CLOCK_LAG);
        self.seen = Some(LastSeen { data_version, claimable, settles, held, due });
        Ok(claimed)
    }

    async fn wait(&mut self, at_most: Duration) {
        let Some(seen) = &self.seen else { return };
        let watch = self.watch.get_or_insert_with(|| WalWatcher::new(&self.shared.options.path));
        seen.wait(&self.shared, watch, at_most).await;
    }

    fn hears_settles(&self) -> bool {
        true
    }
}

fn claim(conn: &Connection, policy: &QueuePolicy, relay: &str, sent_at: Instant) -> Result<Claimed, Error> {
    let (paused, was_ordered): (bool, Option<bool>) = conn
        .prepare_cached(include_str!("sql/queue_state.sql"))?
        .query_row([&policy.name], |row| row.try_into())
        .optional()?
        .unwrap_or_default();
    record_ordering(conn, policy, was_ordered)?;
    if paused {
        return Ok(Claimed::Paused);
    }
    conn.prepare_cached(include_str!("sql/requeue_inserted.sql"))?
        .execute(params![policy.name, policy.batch])?;
    let now = rows::now(conn)?;
    let found = match policy.ordering {
        Ordering::Key => select_ordered(conn, policy, now)?,
        Ordering::None => select_unordered(conn, policy, now)?,
    };
    if found.picked.is_empty() {
        return empty_result(conn, policy, now, &found);
    }
    let token = rand::rng().random_range(1..=i64::MAX);
    let claimed_at = rows::date(now);
    conn.prepare_cached(include_str!("sql/claim_insert.sql"))?.execute(params![
        token,
        policy.name,
        relay,
        now,
        rows::after(now, policy.lease),
        found.picked.len() as u64,
        found.ready_range.map(|(from, _)| from),
        found.ready_range.map(|(_, to)| to),
    ])?;
    let events = claim_rows(conn, token, now, &found.picked)?;
    Ok(Claimed::Rows(Claim { token, events, claimed_at, sent_at, more: found.more, block_from: 0 }))
}

/// Records the queue's ordering mode. The trigger `outbox_changed` reads the mode to decide whether a
/// manually changed row must wait for earlier rows with the same key.
fn record_ordering(conn: &Connection, policy: &QueuePolicy, was_ordered: Option<bool>) -> Result<(), Error> {
    let is_ordered = policy.ordering == Ordering::Key;
    if was_ordered != Some(is_ordered) {
        conn.execute(include_str!("sql/queue_set_ordered.sql"), params![policy.name, is_ordered])?;
        if is_ordered {
            conn.execute(include_str!("sql/block_retried.sql"), [&policy.name])?;
        }
    }
    Ok(())
}

/// The rows selected for a claim, or the reason why there are none.
struct SelectedRows {
    /// The selected rows in delivery order. Each pair holds a row's seq, and whether that row is blocking its
    /// key.
    picked: Vec<(i64, bool)>,
    /// The lowest and highest seq of the selected ready rows.
    ready_range: Option<(i64, i64)>,
    /// Whether another claim might find rows right away. Only used if `picked` is empty.
    claim_again: bool,
    /// Whether the queue has to wait for rows in flight. Only used if `picked` is empty.
    held: bool,
    /// Whether more rows may be claimable than were selected.
    more: bool,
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
    Ok(Claimed::Empty { next_due: next_due(conn, policy, now)? })
}

fn next_due(conn: &Connection, policy: &QueuePolicy, now: i64) -> Result<Option<Duration>, Error> {
    let due: Option<i64> = conn
        .prepare_cached(include_str!("sql/next_due.sql"))?
        .query_row(params![policy.name, now], |row| row.get(0))
        .optional()?;
    Ok(due.map(|due| Duration::from_millis(due.saturating_sub(now).max(0).cast_unsigned())))
}

fn claim_rows(conn: &Connection, token: i64, now: i64, picked: &[(i64, bool)]) -> Result<Vec<Event>, Error> {
    let mut read = conn.prepare_cached(include_str!("sql/event.sql"))?;
    let mut events = Vec::with_capacity(picked.len());
    for &(seq, is_hold) in picked {
        let mut found = read.query([seq])?;
        let row = found
            .next()?
            .ok_or_else(|| Error::conflict(format!("cannot claim row {seq}: it no longer exists")))?;
        events.push(rows::event(row, seq, is_hold)?);
    }
    let seqs: Value = picked.iter().map(|&(seq, _)| seq).collect();
    let marked = conn.prepare_cached(include_str!("sql/claim_rows.sql"))?.execute(params![
        seqs.to_string(),
        token,
        now
    ])?;
    if marked != picked.len() {
        return Err(Error::conflict(format!("only {marked} of {} rows are still PENDING", picked.len())));
    }
    Ok(events)
}

fn limits(policy: &QueuePolicy) -> BatchLimits {
    BatchLimits { rows: u64::from(policy.batch.max(1)), bytes: policy.batch_bytes }
}

fn select_ordered(conn: &Connection, policy: &QueuePolicy, now: i64) -> Result<SelectedRows, Error> {
    let limits = limits(policy);
    let in_claims: u64 = conn
        .prepare_cached(include_str!("sql/rows_in_claims.sql"))?
        .query_row([&policy.name], |row| row.get(0))?;
    let mut windows = ScanWindows::first(limits.rows, in_claims);
    loop {
        let scan = Scan::new(conn, policy, now, windows)?;
        let ready_end = if scan.ready < windows.rows { i64::MAX } else { scan.last_ready };
        let plan = plan_claim(&scan.candidates, &scan.states, ready_end, limits, windows.parked);
        let seen = ScanSummary {
            ready: scan.ready,
            due: scan.due,
            more_followers: scan.more_followers,
            claimable: plan.claimable,
        };
        if let Some(larger) = windows.grown(limits.rows, seen) {
            windows = larger;
            continue;
        }
        scan.park(&plan.park)?;
        let rows = || plan.pick.iter().map(|&index| &scan.candidates[index]);
        let ready = || rows().filter(|row| row.kind == CandidateKind::Ready).map(|row| row.seq);
        let in_flight = plan.in_flight || scan.walked_any;
        let is_hold =
            |row: &Candidate| scan.states[row.key].block.is_some_and(|block| block.hold_after == row.seq);
        return Ok(SelectedRows {
            picked: rows().map(|row| (row.seq, is_hold(row))).collect(),
            ready_range: ready().min().zip(ready().max()),
            // Parking rows or updating blocked keys lets the next scan skip them. That scan may then reach
            // claimable rows that were beyond this scan's limits.
            claim_again: !plan.park.is_empty() || scan.cleared,
            held: in_flight,
            more: scan.ready >= windows.rows
                || scan.more_followers
                || plan.claimable > plan.pick.len() as u64,
        });
    }
}

/// One scan of an ordered queue. It collects the candidates and key states that [`plan_claim`] needs.
struct Scan<'c> {
    conn: &'c Connection,
    policy: &'c QueuePolicy,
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
    /// Whether the scan deleted a key from `outbox_blocked_keys`, or found a new blocking event for a key.
    cleared: bool,
}

impl<'c> Scan<'c> {
    fn new(
        conn: &'c Connection,
        policy: &'c QueuePolicy,
        now: i64,
        windows: ScanWindows,
    ) -> Result<Self, Error> {
        let mut scan = Self {
            conn,
            policy,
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
        let blocks: bool = conn
            .prepare_cached(include_str!("sql/queue_has_blocks.sql"))?
            .query_row([&policy.name], |row| row.get(0))?;
        if blocks {
            scan.walk_released_keys()?;
        }
        scan.read_ready()?;
        scan.read_due()?;
        scan.sort_candidates();
        scan.states.resize(scan.keys.len(), KeyState::default());
        if blocks {
            scan.read_blocks()?;
        }
        Ok(scan)
    }

    /// Sorts the candidates by seq, with low-priority ones last. If one row of a key has low priority, all
    /// rows of that key get low priority, so that they stay in order.
    fn sort_candidates(&mut self) {
        let mut low_priority = vec![false; self.keys.len()];
        for row in self.candidates.iter().filter(|row| row.low_priority) {
            low_priority[row.key] = true;
        }
        for row in &mut self.candidates {
            row.low_priority = low_priority[row.key];
        }
        self.candidates.sort_unstable_by_key(|row| (row.low_priority, row.seq));
    }

    fn read_ready(&mut self) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("sql/ready.sql"))?;
        let mut found = statement.query(params![self.policy.name, self.windows.rows])?;
        while let Some(row) = found.next()? {
            let candidate = candidate(row, CandidateKind::Ready, &mut self.keys)?;
            self.ready += 1;
            self.last_ready = candidate.seq;
            self.candidates.push(candidate);
        }
        Ok(())
    }

    fn read_due(&mut self) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("sql/due.sql"))?;
        let mut found = statement.query(params![self.policy.name, self.windows.rows, self.now])?;
        // Due rows get normal priority until they fill half of the batch. The rest get low priority, so that
        // a backlog of retries cannot starve new rows.
        let mut due_quota = (self.policy.batch / 2).max(1);
        while let Some(row) = found.next()? {
            let mut candidate = candidate(row, CandidateKind::Due, &mut self.keys)?;
            candidate.low_priority = due_quota == 0;
            due_quota = due_quota.saturating_sub(u32::from(!candidate.in_flight));
            self.candidates.push(candidate);
            self.due += 1;
        }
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

    /// Adds the parked rows of unblocked keys to the candidates, until the scan reaches its row limits. The
    /// remaining keys get no [`FollowerState`], so none of their rows are claimed this time.
    fn walk_released_keys(&mut self) -> Result<(), Error> {
        let mut room = 2 * self.windows.all_followers;
        for (index, follow_from) in self.released_keys()? {
            if room == 0 {
                break;
            }
            let parked = self.parked(index, follow_from, room.min(self.windows.followers))?;
            room -= parked.len() as u64;
            self.walk_key(index, follow_from, &parked)?;
        }
        Ok(())
    }

    fn walk_key(&mut self, index: usize, follow_from: i64, parked: &[ParkedRow]) -> Result<(), Error> {
        let failed = match self.policy.on_failed {
            OnFailed::Block => self.first_failed(index, follow_from)?,
            OnFailed::Skip => None,
        };
        match walk(parked, failed) {
            WalkOutcome::Unblock => {
                self.cleared = true;
                self.update_block(include_str!("sql/block_delete.sql"), index)?;
            }
            WalkOutcome::Hold(head) => {
                self.cleared = true;
                self.update_block_at(include_str!("sql/block_hold_at.sql"), index, head)?;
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
                    self.update_block_at(include_str!("sql/block_follow_from.sql"), index, parked[0].seq)?;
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
        }));
        self.more_followers |= followers.len() as u64 == self.windows.followers
            || self.candidates.len() as u64 == self.windows.all_followers;
    }

    fn released_keys(&mut self) -> Result<Vec<(usize, i64)>, Error> {
        let mut statement = self.conn.prepare_cached(include_str!("sql/released_keys.sql"))?;
        let mut found =
            statement.query(params![self.policy.name, self.policy.batch.max(1), self.windows.rows])?;
        let mut keys = Vec::new();
        while let Some(row) = found.next()? {
            keys.push((self.keys.index(rows::bytes(row, 0)?, rows::bytes(row, 1)?), row.get(2)?));
        }
        Ok(keys)
    }

    fn parked(&self, index: usize, follow_from: i64, limit: u64) -> Result<Vec<ParkedRow>, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        let mut statement = self.conn.prepare_cached(include_str!("sql/walk.sql"))?;
        let found = statement.query_map(
            params![self.policy.name, aggregate_type, aggregate_id, follow_from, limit],
            |row| {
                Ok(ParkedRow {
                    seq: row.get(0)?,
                    in_flight: row.get(1)?,
                    retried: row.get(2)?,
                    lost_count: rows::count(row.get(3)?),
                    bytes: row.get(4)?,
                })
            },
        )?;
        Ok(found.collect::<Result<_, _>>()?)
    }

    fn first_failed(&self, index: usize, follow_from: i64) -> Result<Option<i64>, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        Ok(self
            .conn
            .prepare_cached(include_str!("sql/walk_failed.sql"))?
            .query_row(params![self.policy.name, aggregate_type, aggregate_id, follow_from], |row| row.get(0))
            .optional()?)
    }

    fn follower_waits(&self, index: usize, follow_from: i64) -> Result<bool, Error> {
        let Key { aggregate_type, aggregate_id } = self.keys.get(index);
        Ok(self
            .conn
            .prepare_cached(include_str!("sql/walk_waits.sql"))?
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

    fn park(&self, park: &[usize]) -> Result<(), Error> {
        let mut statement = self.conn.prepare_cached(include_str!("sql/park.sql"))?;
        let mut lowered = HashSet::new();
        for row in park.iter().map(|&index| &self.candidates[index]) {
            statement.execute([row.seq, self.now])?;
            // Claims search for parked rows starting at `follow_from`. Lower `follow_from` if the search
            // would miss this row. That is possible if the row was delayed, or if a manual change parked a
            // later row first. `park` is in seq order, so one update per key is enough.
            let follow_from = self.states[row.key].block.map_or(i64::MIN, |block| block.follow_from);
            if row.seq <= follow_from && lowered.insert(row.key) {
                self.update_block_at(include_str!("sql/block_lower.sql"), row.key, row.seq)?;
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
    })
}

fn select_unordered(conn: &Connection, policy: &QueuePolicy, now: i64) -> Result<SelectedRows, Error> {
    let limits = limits(policy);
    let blocks: bool = conn
        .prepare_cached(include_str!("sql/queue_has_blocks.sql"))?
        .query_row([&policy.name], |row| row.get(0))?;
    if blocks {
        conn.prepare_cached(include_str!("sql/unordered_unpark.sql"))?
            .execute(params![policy.name, limits.rows])?;
        conn.prepare_cached(include_str!("sql/unordered_unblock.sql"))?.execute([&policy.name])?;
    }
    let mut found = Vec::new();
    for statement in [include_str!("sql/unordered_urgent.sql"), include_str!("sql/unordered_ready.sql")] {
        let mut statement = conn.prepare_cached(statement)?;
        for row in statement.query_map(params![policy.name, limits.rows], unordered_candidate)? {
            found.push(row?);
        }
    }
    let ready_seqs: HashSet<i64> = found.iter().map(|row| row.seq).collect();
    let mut statement = conn.prepare_cached(include_str!("sql/unordered_due.sql"))?;
    // Reserve up to half of the batch for new rows, so that a backlog of retries cannot starve them.
    let due = limits.rows - (ready_seqs.len() as u64).min(limits.rows / 2);
    for row in statement.query_map(params![policy.name, due, now], unordered_candidate)? {
        found.push(row?);
    }
    let picked = pick_unordered(found, limits);
    let ready = || picked.iter().copied().filter(|seq| ready_seqs.contains(seq));
    let held = picked.is_empty()
        && conn
            .prepare_cached(include_str!("sql/in_flight.sql"))?
            .query_row([&policy.name], |row| row.get(0))?;
    Ok(SelectedRows {
        ready_range: ready().min().zip(ready().max()),
        picked: picked.iter().map(|&seq| (seq, false)).collect(),
        claim_again: false,
        held,
        more: false,
    })
}

fn unordered_candidate(row: &Row<'_>) -> rusqlite::Result<UnorderedCandidate> {
    Ok(UnorderedCandidate {
        seq: row.get(0)?,
        priority: row.get(1)?,
        lost_count: rows::count(row.get(2)?),
        bytes: row.get(3)?,
    })
}
