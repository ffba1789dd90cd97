//! Checks that a queue keeps moving once the random faults have ended, although some of its rows always fail.
//!
//! - A kind of row (new, due or parked) that has a claimable row gets one within [`MAX_CLAIMS_PER_TURN`] claims.
//!   This excludes only the first claim, which applies manual changes and makes distant rows ready.
//! - Every row that does not fail is delivered within [`MAX_CLAIMS_PER_ROW`] claims per row in the queue, unless an
//!   earlier row of its key still waits.

use std::collections::{HashMap, HashSet};

use outbox_store::contract::{Available, NewRow, Row, When, row};
use outbox_store::limits::QueueLimits;
use outbox_store::{Ordering, RateLimit};
use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::case::{Case, HOUR};
use super::reference::{QUEUES, State, failed_blocks};

/// The share of the cases that check progress. The check takes several times as long as the rest of a case.
pub(super) const SHARE_OF_CASES: f64 = 0.08;

/// The three kinds of row take turns.
const MAX_CLAIMS_PER_TURN: u32 = 3;

/// Each row needs one turn, and may first wait for a turn of a failing row.
const MAX_CLAIMS_PER_ROW: usize = 2 * MAX_CLAIMS_PER_TURN as usize;

/// The rows of these keys always fail.
const FAILING_PREFIX: &str = "failing-";

/// The first attempt for each of these keys fails, so that the key's other rows are parked.
const FLAKY_PREFIX: &str = "flaky-";

#[derive(Default)]
pub(super) struct Progress {
    /// The number of rows that every claim scans.
    window: usize,
    claims_left: usize,
    /// The rows as they were before the latest claim.
    rows: Vec<Row>,
    /// For each claimable row, its kind and the number of consecutive claims in which that kind has had no turn. The
    /// count is per row because a claim may park a due row, after it has rebuilt the block of a manually changed key.
    waits: HashMap<i64, (Available, u32)>,
    failed_keys: HashSet<String>,
}

impl Progress {
    /// Adds a backlog of all kinds of row, and usually limits each claim to one row. No claim may be in flight.
    pub(super) async fn start(case: &mut Case<'_>, window: usize) -> Self {
        case.log_step("checking progress".to_owned());
        let rows = backlog(&mut case.rng, window);
        case.insert_rows(&rows).await;
        let limits = [(Some(1), None), (None, Some(RateLimit::per_hour(1))), (Some(2), None), (None, None)];
        let &(max_in_flight, rate_limit) = limits.choose(&mut case.rng).expect("there are limits");
        case.set_limits(QueueLimits::new(max_in_flight, rate_limit)).await;
        let waiting = case.model.rows.values().filter(|entry| !entry.state.is_done()).count();
        let claims_left = waiting * MAX_CLAIMS_PER_ROW;
        Self { window, claims_left, ..Self::default() }
    }

    /// Makes all waiting rows due, and returns whether any row has yet to be delivered.
    pub(super) async fn needs_claim(&mut self, case: &mut Case<'_>) -> bool {
        let waiting = case.model.rows.iter().filter(|(_, entry)| entry.state == State::Waiting);
        let waiting: Vec<i64> = waiting.map(|(seq, _)| *seq).collect();
        if !waiting.is_empty() {
            case.make_these_due(&waiting).await;
        }
        case.refill_bucket().await;
        let is_first_claim = self.rows.is_empty();
        self.rows = case.h.rows().await;
        if case.policy.ordering == Ordering::None {
            self.count_unparking_as_turn();
        }
        let first_rows = self.first_rows(case);
        let undelivered: Vec<_> =
            first_rows.iter().filter(|row| !row.key.starts_with(FAILING_PREFIX)).collect();
        if undelivered.is_empty() {
            case.set_limits(QueueLimits::default()).await;
            return false;
        }
        assert!(self.claims_left > 0, "these rows were not delivered in time: {undelivered:#?}");
        let claimable = self.claimable_rows(case, first_rows).await;
        let wait = |row: Row| {
            let earlier = self.waits.get(&row.seq).filter(|(kind, _)| *kind == row.available);
            (row.seq, (row.available, earlier.map_or(0, |(_, claims)| *claims) + 1))
        };
        self.waits = claimable.into_iter().filter(|_| !is_first_claim).map(wait).collect();
        self.claims_left -= 1;
        true
    }

    /// Once a queue has neither ordering nor a limit per key, SQLite's claims unpark rows, which then take the
    /// turns of their new kind.
    fn count_unparking_as_turn(&mut self) {
        let was_unparked = |row: &Row| {
            row.available != Available::Parked
                && matches!(self.waits.get(&row.seq), Some((Available::Parked, _)))
        };
        if self.rows.iter().any(was_unparked) {
            self.waits.retain(|_, (kind, _)| *kind != Available::Parked);
        }
    }

    /// Records the rows of a claim, and asserts that no kind of row has missed its turn.
    pub(super) fn claimed(&mut self, seqs: &[i64]) {
        let had_turn = |kind| self.rows.iter().any(|row| row.available == kind && seqs.contains(&row.seq));
        self.waits.retain(|_, (kind, _)| !had_turn(*kind));
        for (seq, (kind, claims)) in &self.waits {
            assert!(
                *claims < MAX_CLAIMS_PER_TURN,
                "{kind:?} rows such as {seq} got no turn in {claims} claims: {:#?}",
                self.rows
            );
        }
    }

    /// Returns whether the receiver rejects this attempt for a row of `key`.
    pub(super) fn fails(&mut self, key: &str) -> bool {
        key.starts_with(FAILING_PREFIX)
            || key.starts_with(FLAKY_PREFIX) && self.failed_keys.insert(key.to_owned())
    }

    /// Returns the pending rows that wait for no earlier row.
    fn first_rows(&self, case: &Case<'_>) -> Vec<Row> {
        let is_ordered = case.policy.ordering == Ordering::Key;
        let blocks = |row: &Row| row.failed && failed_blocks(case.policy.on_failed, &row.key);
        let mut seen = HashSet::new();
        let rows = self.rows.iter().filter(|row| row.queue == QUEUES[0] && (!row.settled || blocks(row)));
        rows.filter(|row| (seen.insert(&row.key) || !is_ordered) && !row.settled).cloned().collect()
    }

    /// Returns those of the rows that are within the reach of the next claim.
    async fn claimable_rows(&self, case: &mut Case<'_>, first_rows: Vec<Row>) -> Vec<Row> {
        if case.policy.ordering == Ordering::None {
            // Only the rows with the highest priority must get a turn. A parked row first waits for its key's.
            let pending = format!("outbox_tasks WHERE queue = '{}' AND status = 'PENDING'", QUEUES[0]);
            let less_urgent = format!(
                "SELECT CAST(seq AS text) FROM {pending} AND priority < (SELECT max(priority) FROM {pending} AND priority > 0)"
            );
            let less_urgent = case.h.texts(&less_urgent).await;
            let goes_first = |row: &Row| match row.available {
                Available::Parked => less_urgent.is_empty(),
                _ => !less_urgent.contains(&row.seq.to_string()),
            };
            return first_rows.into_iter().filter(goes_first).collect();
        }
        let blocks = case.h.blocks().await;
        let unblocked: Vec<_> =
            blocks.iter().filter(|block| block.released).map(|block| &block.key).collect();
        let is_new = |row: &&Row| row.queue == QUEUES[0] && !row.settled && row.available == Available::Ready;
        let reach = self.rows.iter().filter(is_new).nth(self.window - 1).map_or(i64::MAX, |row| row.seq);
        let is_claimable = |row: &Row| match row.available {
            // One claim looks at the parked rows of as many keys as fill half of its window.
            Available::Parked => unblocked.contains(&&row.key) && unblocked.len() <= (self.window / 2).max(1),
            _ => !unblocked.contains(&&row.key),
        };
        first_rows.into_iter().filter(|row| row.seq <= reach).filter(is_claimable).collect()
    }
}

/// Returns failing and flaky keys, then more new rows than a scan reads, and then as many delayed rows.
fn backlog(rng: &mut impl Rng, window: usize) -> Vec<NewRow> {
    let mut keys = Vec::new();
    for (prefix, count, rows) in [(FAILING_PREFIX, rng.random_range(1..5), 2), (FLAKY_PREFIX, 2, 5)] {
        keys.extend((0..count * rows).map(|n| format!("{prefix}{}", n % count)));
    }
    keys.shuffle(rng);
    let beyond_window = window.min(16) + 4;
    keys.extend((0..beyond_window + 8).map(|n| format!("new-{n}")));
    let delayed = (0..beyond_window).map(|n| row(&format!("delayed-{n}"), "x").when(When::In(HOUR)));
    keys.iter().map(|key| row(key, "x")).chain(delayed).collect()
}
