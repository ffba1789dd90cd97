//! Pure functions that decide which rows a claim takes, which it parks, and how far it scans.
//!
//! The rules are described in `crates/outbox-store/PROTOCOL.md`. This crate uses the following terms:
//!
//! - A key's *blocking event*, or *head*, is a retried, snoozed or FAILED row that its later rows wait for.
//! - Those later rows are *followers*. A claim *parks* them, so that later scans skip them.
//! - A key is *released* when its blocking event is resolved. It may still have parked followers.
//! - A *walk* reads a released key's parked rows in order, to find those that can be claimed.
//!
//! Every claim scans from the start of the queue and keeps no cursor. This is cheap because SQLite indexes
//! contain no dead entries. SQLite also has a single writer, so seq order is commit order.

use std::collections::HashSet;

use outbox_store::{ClaimLimits, QueuePolicy, weight};

use super::turns::{CandidateKind, Turn};

/// A row that is considered for a claim on an ordered queue.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) seq: i64,
    /// The index of the row's key in the claim's list of keys.
    pub(crate) key: usize,
    pub(crate) kind: CandidateKind,
    /// True if the status is PROCESSING, false if it is PENDING.
    pub(crate) in_flight: bool,
    pub(crate) lost_count: u32,
    pub(crate) bytes: u64,
    /// Whether the row is only claimed if the other candidates do not fill the batch.
    pub(crate) low_priority: bool,
    /// The row's position in the scan. Each kind of row is read in the order of how long it has waited.
    pub(crate) position: usize,
}

/// A key's row in `outbox_blocked_keys`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// The seq of the blocking event. Rows with a higher seq wait.
    pub(crate) hold_after: i64,
    /// Whether the blocking event is resolved, so that the key's later rows can be claimed.
    pub(crate) released: bool,
    /// The seq at which the search for the key's waiting rows starts.
    pub(crate) follow_from: i64,
}

/// What [`walk`] found about the events still waiting on a key whose blocking event is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FollowerState {
    /// Whether a row of the key is in flight.
    pub(crate) busy: bool,
    /// Whether the key still has a parked row that has not been claimed.
    pub(crate) waits: bool,
}

/// What a claim knows about one key: whether the key is blocked, and whether it has rows waiting.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyState {
    pub(crate) block: Option<Block>,
    /// The state of this key's parked rows, or `None` if the scan did not read them. No rows are claimed for
    /// an unblocked key that the scan did not reach.
    pub(crate) walked: Option<FollowerState>,
    /// Whether a worker is running a job with this key.
    pub(crate) running: bool,
    /// Whether the rows are jobs without a key or unique jobs, which have no order to keep.
    pub(crate) has_no_order: bool,
}

/// Limits on how many rows one scan reads and parks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScanWindows {
    /// The maximum number of ready rows to read. The same limit applies separately to due rows.
    pub(crate) rows: u64,
    /// The maximum number of parked rows to read for each unblocked key. The limit keeps one hot key from
    /// filling the batch.
    pub(crate) followers: u64,
    /// The maximum number of parked rows to read across all keys. This limit starts higher than the per-key
    /// limit, so that delivery catches up quickly when many keys are unblocked at once.
    pub(crate) all_followers: u64,
    /// Whether parked rows are claimed only after all other candidates. This keeps an unblocked key with a
    /// large backlog from starving other keys.
    pub(crate) followers_last: bool,
    /// The maximum number of rows to park.
    pub(crate) parked: u64,
    /// Whether an earlier scan of the same claim found too few claimable rows.
    pub(crate) is_grown: bool,
}

/// The row counts of a scan, used to decide whether to scan again with higher row limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanSummary {
    pub(crate) ready: u64,
    pub(crate) due: u64,
    /// The number of distant rows: delayed rows that are due, but must wait for ready rows that were not read.
    pub(crate) distant_due: u64,
    /// Whether the scan may have reached a row limit before it read all parked rows of unblocked keys.
    pub(crate) more_followers: bool,
    /// The number of claimable rows, before [`BatchLimits`] are applied.
    pub(crate) claimable: u64,
    /// Whether any claimable row is of the kind whose turn it is.
    pub(crate) turn_has_rows: bool,
    /// The number of rows that the claim can park.
    pub(crate) parkable: u64,
}

/// The maximum size of a batch, in rows and in payload bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLimits {
    pub(crate) rows: u64,
    pub(crate) rows_per_key: u64,
    pub(crate) bytes: u64,
    /// The batch size from which the scan limits are derived. They must not shrink to nothing in a small claim.
    pub(crate) scan_rows: u64,
    /// The kind of candidate that goes first.
    pub(crate) turn: CandidateKind,
    /// See [`Turn::retries_go_first`].
    pub(crate) retries_go_first: bool,
    /// Whether the batch is for workers, which take at most one row per key.
    pub(crate) is_jobs: bool,
}

impl BatchLimits {
    pub(crate) fn for_events(policy: &QueuePolicy, limits: ClaimLimits, turn: Turn) -> Self {
        let (rows, rows_per_key) = (limits.rows.into(), limits.rows_per_key.into());
        let scan_rows = policy.batch.max(1).into();
        let retries_go_first = turn.retries_go_first() && !limits.prefers_new;
        let turn = if limits.prefers_new { CandidateKind::Ready } else { turn.kind() };
        Self {
            rows,
            rows_per_key,
            bytes: policy.batch_bytes,
            scan_rows,
            turn,
            retries_go_first,
            is_jobs: false,
        }
    }

    pub(crate) fn for_jobs(rows: u64, bytes: u64, turn: Turn) -> Self {
        let (turn, retries_go_first) = (turn.kind(), turn.retries_go_first());
        Self {
            rows,
            rows_per_key: 1,
            bytes,
            scan_rows: rows.max(MIN_JOB_SCAN_ROWS),
            turn,
            retries_go_first,
            is_jobs: true,
        }
    }

    /// Ready rows and the oldest due rows keep their turns, so that failing urgent rows cannot starve them.
    pub(crate) fn urgent_due_rows_go_first(self) -> bool {
        self.turn == CandidateKind::Follower || self.retries_go_first
    }

    /// Returns whether the sink is so slow that parking a backlog adds little to its cost. A fast one with many keys
    /// also gets few rows per key.
    pub(crate) fn is_slow(self) -> bool {
        self.spreads() && self.rows_per_key <= self.scan_rows / 32 && self.rows < self.scan_rows / 2
    }

    /// Returns whether the batch spreads over keys, because its sink is slow to send the events of one key.
    pub(crate) fn spreads(self) -> bool {
        !self.is_jobs && self.rows_per_key < self.scan_rows
    }
}

/// The candidates to claim and to park, as indices into the candidate list.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ClaimPlan {
    /// The candidates to claim, in seq order.
    pub(crate) pick: Vec<usize>,
    /// The candidates to park, in seq order.
    pub(crate) park: Vec<usize>,
    /// The ready rows of busy keys, in seq order. The claim parks them if they hide other keys.
    pub(crate) backlog: Vec<usize>,
    /// The number of claimable rows, before [`BatchLimits`] are applied.
    pub(crate) claimable: u64,
    /// Whether any claimable row is of the kind whose turn it is.
    pub(crate) turn_has_rows: bool,
    /// Whether any candidate is in flight.
    pub(crate) in_flight: bool,
}

/// The rows selected for a claim, or the reason why there are none.
pub(crate) struct SelectedRows {
    /// The selected rows in delivery order. Each pair holds a row's seq, and whether that row is blocking its
    /// key.
    pub(crate) picked: Vec<(i64, bool)>,
    /// The lowest and highest seq of the selected ready rows.
    pub(crate) ready_range: Option<(i64, i64)>,
    /// Whether another claim might find rows right away.
    pub(super) claim_again: bool,
    /// Whether the queue has to wait for rows in flight. Only used if `picked` is empty.
    pub(super) held: bool,
    /// Whether more rows may be claimable than were selected.
    pub(crate) more: bool,
}

/// Returns the upper bound on the row limit of a scan for events.
pub(crate) fn max_window_rows(batch: u64) -> u64 {
    (64 * batch).min(32_000).max(16 * batch)
}

/// The range of a scan's row limit in a job queue. The maximum keeps a claim that parks every row short.
const MIN_JOB_SCAN_ROWS: u64 = 16;
const MAX_JOB_SCAN_ROWS: u64 = 2048;

/// Even a claim for one job looks for this many keys, so that it gets past the backlog of a few busy keys.
pub(crate) const MIN_JOB_KEYS: u64 = 8;

impl ScanWindows {
    /// Returns the row limits of the first scan for a batch size of `limit`. The scan has to read past the
    /// rows in flight, so it reads up to `limit + in_flight` rows.
    pub(crate) fn first(limit: u64, in_flight: u64) -> Self {
        let rows = limit.saturating_add(in_flight).min(max_window_rows(limit));
        let half = (limit / 2).max(1);
        Self {
            rows,
            followers: (limit / 16).max(1),
            all_followers: half,
            followers_last: false,
            parked: half,
            is_grown: false,
        }
    }

    /// Adapts the limits of the first scan to a batch that spreads over keys.
    pub(crate) fn spread(self, limits: BatchLimits) -> Self {
        let all_followers = self.all_followers.max(limits.rows);
        Self { followers: limits.rows_per_key, all_followers, ..self }
    }

    /// Returns the row limits of the first scan for jobs. Scans do not see running jobs.
    pub(crate) fn for_jobs(limit: u64) -> Self {
        Self {
            rows: limit,
            followers: 1,
            all_followers: limit,
            followers_last: false,
            parked: MAX_JOB_SCAN_ROWS,
            is_grown: false,
        }
    }

    /// Returns higher row limits for another scan. Returns `None` if the last scan found enough claimable
    /// rows, read all rows, or already used the highest limits.
    pub(crate) fn grown(self, limits: BatchLimits, seen: ScanSummary) -> Option<Self> {
        let limit = limits.scan_rows;
        let (followers, max_rows, min_claimable) = if limits.is_jobs {
            (1, limit.max(MAX_JOB_SCAN_ROWS), limits.rows.clamp(MIN_JOB_KEYS, MIN_JOB_SCAN_ROWS))
        } else {
            (limits.rows_per_key, max_window_rows(limit), 0)
        };
        // Stop once a quarter of a batch can be claimed. One hot key can own half of the rows, and those rows
        // cannot be claimed while the key has an event in flight. Requiring half a batch would then cause
        // frequent rescans.
        let enough = seen.claimable * 4 >= limits.rows && seen.claimable >= min_claimable;
        // Rows that cannot be claimed must not hide the others of the kind whose turn it is.
        let may_hide_turn = !seen.turn_has_rows
            && match limits.turn {
                CandidateKind::Ready => seen.ready >= self.rows,
                // Distant rows do not count, because the claim makes them ready.
                CandidateKind::Due => seen.due - seen.distant_due >= self.rows,
                CandidateKind::Follower => false,
            };
        let more_followers = seen.more_followers && self.followers < followers;
        let all_seen = seen.ready < self.rows && seen.due < self.rows && !more_followers;
        // Reading further would only repeat work, because later claims skip the rows that this one parks.
        let parks_instead = limits.spreads() && self.is_grown && seen.parkable >= limit;
        if enough && !may_hide_turn || self.rows >= max_rows || all_seen || parks_instead {
            return None;
        }
        // Also allow more rows to be parked. A longer scan finds more rows of blocked keys, and later claims
        // would have to read those rows again unless they are parked now.
        let rows = (self.rows * 4).min(max_rows);
        Some(Self {
            rows,
            followers,
            all_followers: limit,
            followers_last: !limits.spreads(),
            parked: self.parked.max(4 * limit),
            is_grown: true,
        })
    }
}

/// Decides which candidates to claim and which to park.
///
/// `candidates` must be sorted by seq, with low-priority ones last. `ready_end` is the seq of the last ready
/// row that was read, or `i64::MAX` if all were read. Due and parked rows after `ready_end` are skipped,
/// because they could overtake unread ready rows with the same key.
pub(crate) fn plan_claim(
    candidates: &[Candidate],
    keys: &[KeyState],
    ready_end: i64,
    limits: BatchLimits,
    max_parked: u64,
) -> ClaimPlan {
    let mut key_in_flight: Vec<bool> = keys.iter().map(|key| key.running).collect();
    for row in candidates.iter().filter(|row| row.in_flight) {
        key_in_flight[row.key] = true;
    }
    let mut plan =
        ClaimPlan { in_flight: candidates.iter().any(|row| row.in_flight), ..ClaimPlan::default() };
    let mut claimable = Vec::new();
    let mut key_claimable = vec![0; keys.len()];
    let mut key_has_unparked = vec![false; keys.len()];
    for (index, row) in candidates.iter().enumerate() {
        let key = &keys[row.key];
        // The scan of ready rows has not reached this row's seq, so neither claim nor park the row. If
        // parked, it could later overtake unread ready rows with the same key.
        let is_distant = row.kind != CandidateKind::Ready && row.seq > ready_end;
        if is_distant && !(row.kind == CandidateKind::Due && key.has_no_order) {
            continue;
        }
        // A manual change can park a row while earlier rows of its key are still ready. Do not claim the
        // parked row until the earlier rows are parked too.
        key_has_unparked[row.key] |= row.kind != CandidateKind::Follower;
        if row.kind == CandidateKind::Follower && key_has_unparked[row.key] {
            continue;
        }
        if !is_distant && should_park(row, key) && (plan.park.len() as u64) < max_parked {
            plan.park.push(index);
        }
        if row.in_flight || key_in_flight[row.key] || !passes_block(row, key) {
            continue;
        }
        key_claimable[row.key] += 1;
        key_in_flight[row.key] =
            key_claimable[row.key] >= limits.rows_per_key && (limits.is_jobs || limits.spreads());
        claimable.push(index);
    }
    plan.claimable = claimable.len() as u64;
    plan.turn_has_rows = claimable.iter().any(|&index| candidates[index].kind == limits.turn);
    // A claim of only ready rows keeps to seq order.
    if plan.turn_has_rows && candidates.iter().any(|row| row.kind != CandidateKind::Ready) {
        move_turn_to_front(candidates, &mut claimable, limits);
    }
    // The totals only grow, so once a row does not fit, no later row fits. A small row therefore cannot
    // overtake a larger one with the same key.
    let (mut taken, mut bytes) = (0, 0);
    let fits = |&(count, index): &(u64, usize)| {
        taken += weight(candidates[index].lost_count);
        bytes += candidates[index].bytes;
        count == 1 || count <= limits.rows && taken <= limits.scan_rows && bytes <= limits.bytes
    };
    plan.pick = (1..).zip(claimable).take_while(fits).map(|(_, index)| index).collect();
    if limits.spreads() {
        plan.backlog = backlog(candidates, keys, limits);
    }
    for rows in [&mut plan.pick, &mut plan.park, &mut plan.backlog] {
        rows.sort_unstable_by_key(|&index| candidates[index].seq);
    }
    plan
}

/// Gives the first half of the batch to the kind of row whose turn it is. Only the first claimable row of a key may
/// move, so that the key stays in order.
fn move_turn_to_front(candidates: &[Candidate], claimable: &mut [usize], limits: BatchLimits) {
    let mut keys = HashSet::new();
    let rows = claimable.iter().map(|&index| &candidates[index]);
    let mut positions: Vec<_> =
        rows.filter(|row| keys.insert(row.key) && row.kind == limits.turn).map(|row| row.position).collect();
    positions.sort_unstable();
    positions.truncate(limits.rows.div_ceil(2) as usize);
    claimable.sort_by_cached_key(|&index| {
        positions.binary_search(&candidates[index].position).unwrap_or(usize::MAX)
    });
}

/// Returns the ready rows of the keys that have more rows than one claim takes.
///
/// This includes rows that are in flight or about to be claimed. If they are requeued, they are then parked ahead
/// of their key's other rows.
fn backlog(candidates: &[Candidate], keys: &[KeyState], limits: BatchLimits) -> Vec<usize> {
    let mut key_rows = vec![0; keys.len()];
    candidates.iter().for_each(|row| key_rows[row.key] += 1);
    // A few rows are cheaper to read again than to park.
    let few = limits.rows_per_key.max(limits.scan_rows / 64);
    let is_backlog = |row: &Candidate| {
        let key = &keys[row.key];
        row.kind == CandidateKind::Ready
            && key_rows[row.key] > few
            && key.block.is_none_or(|block| block.released)
            && !should_park(row, key)
    };
    (0..candidates.len()).filter(|&index| is_backlog(&candidates[index])).collect()
}

/// Returns whether the row must be parked to wait for earlier rows with the same key. For an unblocked key,
/// parking is unnecessary if all of the key's parked rows are already in flight.
fn should_park(row: &Candidate, key: &KeyState) -> bool {
    let Some(block) = key.block else { return false };
    let followers_wait = key.walked.is_none_or(|walked| walked.waits);
    !row.in_flight
        && row.kind != CandidateKind::Follower
        && if block.released { followers_wait } else { row.seq > block.hold_after || key.running }
}

fn passes_block(row: &Candidate, key: &KeyState) -> bool {
    let Some(block) = key.block else { return true };
    if block.released {
        row.kind == CandidateKind::Follower && key.walked.is_some_and(|walked| !walked.busy)
    } else {
        row.seq <= block.hold_after
    }
}

/// An undelivered row of a key that has been unblocked. The row is either parked or being retried.
#[derive(Clone, Debug)]
pub(crate) struct ParkedRow {
    pub(crate) seq: i64,
    pub(crate) in_flight: bool,
    pub(crate) retried: bool,
    pub(crate) lost_count: u32,
    pub(crate) bytes: u64,
}

/// What a claim should do with a key whose blocking event is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalkOutcome {
    /// No rows are waiting, so the key can be deleted from `outbox_blocked_keys`.
    Unblock,
    /// The key's first row is being retried or is FAILED. That row becomes the blocking event. The value is
    /// the row's seq.
    Hold(i64),
    /// A row of the key is in flight.
    Busy,
    /// This many of the key's parked rows can be claimed, starting with the first.
    Follow(usize),
}

/// Decides what to do with a key whose blocking event is resolved, given the key's parked rows in seq order.
///
/// `failed` is the seq of the key's first dead letter, if dead letters block keys in this queue. Rows can be
/// claimed only up to that dead letter or the first row that is being retried, whichever comes first.
pub(crate) fn walk(parked: &[ParkedRow], failed: Option<i64>) -> WalkOutcome {
    let retried = parked.iter().find(|row| row.retried).map(|row| row.seq);
    let head = match (retried, failed) {
        (Some(retried), Some(failed)) => Some(retried.min(failed)),
        (retried, failed) => retried.or(failed),
    };
    let before = parked.iter().take_while(|row| head.is_none_or(|head| row.seq < head)).count();
    // A row must not become the blocking event while it is in flight. The relay that claimed the row might
    // then publish it without unblocking the key. Claim nothing for this key until the row is settled.
    let busy = parked.iter().take(before).any(|row| row.in_flight)
        || parked.get(before).is_some_and(|row| row.in_flight && head == Some(row.seq));
    match (busy, before, head) {
        (true, ..) => WalkOutcome::Busy,
        (false, 0, None) => WalkOutcome::Unblock,
        (false, 0, Some(head)) => WalkOutcome::Hold(head),
        (false, followers, _) => WalkOutcome::Follow(followers),
    }
}

/// A row that is considered for a claim on an unordered queue.
#[derive(Clone, Debug)]
pub(crate) struct UnorderedCandidate {
    pub(crate) seq: i64,
    pub(crate) priority: i64,
    pub(crate) is_due: bool,
    pub(crate) lost_count: u32,
    pub(crate) bytes: u64,
}

/// Returns the seqs to claim among rows that have no order, by descending priority and then by seq. `rows` must not contain
/// duplicates, and its due rows must be in the order in which to choose them.
///
/// Urgent rows are chosen first, and then the kind whose turn it is. No rows are parked, so due rows take that turn too.
pub(crate) fn pick_unordered(mut rows: Vec<UnorderedCandidate>, limits: BatchLimits) -> Vec<i64> {
    let is_due_turn = limits.turn != CandidateKind::Ready;
    rows.sort_by_key(|row| {
        (-row.priority.max(0), row.is_due != is_due_turn, (!row.is_due).then_some(row.seq))
    });
    let (mut taken, mut bytes) = (0, 0);
    let fits = |(index, row): &(usize, &UnorderedCandidate)| {
        taken += weight(row.lost_count);
        bytes += row.bytes;
        *index == 0 || taken <= limits.rows && bytes <= limits.bytes
    };
    rows.truncate(rows.iter().enumerate().take_while(fits).count());
    rows.sort_unstable_by_key(|row| (-row.priority, row.seq));
    rows.into_iter().map(|row| row.seq).collect()
}

#[cfg(test)]
mod tests;
