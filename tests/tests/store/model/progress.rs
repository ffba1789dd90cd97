//! Checks that a queue keeps moving once the random faults have ended, although some of its rows always fail.
//!
//! - A kind of row (new, due or parked) that has a claimable row gets one within [`MAX_CLAIMS_PER_TURN`] claims.
//!   This excludes only the first claim, which applies manual changes and makes distant rows ready.
//! - In an ordered queue, new urgent jobs suspend those turns. Once they have started, one of the most urgent due jobs starts
//!   within [`MAX_CLAIMS_PER_URGENT_TURN`] claims, whether it was delayed, retried or snoozed.
//! - Every row that does not fail is delivered within [`MAX_CLAIMS_PER_ROW`] claims per row in the queue, unless an
//!   earlier row of its key still waits.

use std::collections::{HashMap, HashSet};

use outbox_store::limits::QueueLimits;
use outbox_store::{Ordering, RateLimit};
use outbox_tests::contract::{Available, NewRow, Row, When, row};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::case::{Case, HOUR};
use super::reference::{KEYLESS_PREFIX, QUEUES, State, failed_blocks};
use crate::jobs::worker::keyless;

/// The share of the cases that check progress. The check takes several times as long as the rest of a case.
pub(super) const SHARE_OF_CASES: f64 = 0.08;

/// The three kinds of row take turns.
const MAX_CLAIMS_PER_TURN: u32 = 3;

/// Due urgent jobs are sure of only the turn of retries, which is every second turn of due rows.
const MAX_CLAIMS_PER_URGENT_TURN: u32 = 2 * MAX_CLAIMS_PER_TURN;

/// Each row needs one turn, and may first wait for a turn of a failing row.
const MAX_CLAIMS_PER_ROW: usize = 2 * MAX_CLAIMS_PER_TURN as usize;

/// The rows of the keys that contain this text always fail.
const FAILING_MARK: &str = "failing-";

/// The first attempt for each key that contains this text fails, so that the key's other rows are parked.
const FLAKY_MARK: &str = "flaky-";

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
    /// The due jobs with the highest priority in an ordered queue, and the number of claims that have passed them over.
    urgent_wait: (Vec<i64>, u32),
    failed_keys: HashSet<String>,
}

impl Progress {
    /// Adds a backlog of all kinds of row, and usually limits each claim to one row. No claim may be in flight.
    pub(super) async fn start(case: &mut Case<'_>, window: usize) -> Self {
        case.log_step("checking progress".to_owned());
        let mut rows = backlog(&mut case.rng, window);
        if has_urgent_jobs(case) {
            rows.extend(urgent_jobs(&mut case.rng));
        }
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
        let undelivered: Vec<_> = first_rows.iter().filter(|row| !row.key.contains(FAILING_MARK)).collect();
        if undelivered.is_empty() {
            case.set_limits(QueueLimits::default()).await;
            return false;
        }
        assert!(self.claims_left > 0, "these rows were not delivered in time: {undelivered:#?}");
        let mut claimable = self.claimable_rows(case, first_rows).await;
        if has_urgent_jobs(case) {
            let has_new_urgent_jobs = !most_urgent_jobs(case, Available::Ready, &self.rows).await.is_empty();
            let mut due = most_urgent_jobs(case, Available::Due, &self.rows).await;
            if has_new_urgent_jobs || is_first_claim {
                claimable.clear();
                due.clear();
            }
            let has_waited = due.iter().any(|seq| self.urgent_wait.0.contains(seq));
            self.urgent_wait = (due, if has_waited { self.urgent_wait.1 + 1 } else { 1 });
        }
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
        let (urgent, claims) = &mut self.urgent_wait;
        if urgent.iter().any(|seq| seqs.contains(seq)) {
            urgent.clear();
        }
        assert!(
            urgent.is_empty() || *claims < MAX_CLAIMS_PER_URGENT_TURN,
            "none of the urgent jobs {urgent:?} started in {claims} claims"
        );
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
        key.contains(FAILING_MARK) || key.contains(FLAKY_MARK) && self.failed_keys.insert(key.to_owned())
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

fn has_urgent_jobs(case: &Case<'_>) -> bool {
    case.has_jobs && case.policy.ordering == Ordering::Key
}

/// Returns the waiting jobs of this kind that have no key and the highest priority, if that is above 0.
async fn most_urgent_jobs(case: &mut Case<'_>, kind: Available, rows: &[Row]) -> Vec<i64> {
    let rows = rows.iter().filter(|row| row.queue == QUEUES[0] && !row.settled && row.available == kind);
    let seqs = rows.fold("0".to_owned(), |list, row| format!("{list}, {}", row.seq));
    let urgent =
        format!("outbox_tasks WHERE seq IN ({seqs}) AND aggregate_type = 'outbox-job' AND priority > 0");
    let select =
        format!("SELECT CAST(seq AS text) FROM {urgent} AND priority = (SELECT max(priority) FROM {urgent})");
    case.h.texts(&select).await.iter().map(|seq| seq.parse().expect("seq")).collect()
}

/// Returns new and delayed jobs without a key that have random priorities. Some fail once, and some always.
fn urgent_jobs(rng: &mut impl RngExt) -> Vec<NewRow> {
    let job = |n| {
        let mark = ["", "", FLAKY_MARK, FAILING_MARK][rng.random_range(0..4)];
        let job = keyless(&format!("{KEYLESS_PREFIX}{mark}urgent-{n}")).priority(rng.random_range(1..4));
        job.when(if rng.random() { When::In(HOUR) } else { When::Now })
    };
    (0..6).map(job).collect()
}

/// Returns failing and flaky keys, then more new rows than a scan reads, and then as many delayed rows.
fn backlog(rng: &mut impl RngExt, window: usize) -> Vec<NewRow> {
    let mut keys = Vec::new();
    for (prefix, count, rows) in [(FAILING_MARK, rng.random_range(1..5), 2), (FLAKY_MARK, 2, 5)] {
        keys.extend((0..count * rows).map(|n| format!("{prefix}{}", n % count)));
    }
    keys.shuffle(rng);
    let beyond_window = window.min(16) + 4;
    keys.extend((0..beyond_window + 8).map(|n| format!("new-{n}")));
    let delayed = (0..beyond_window).map(|n| row(&format!("delayed-{n}"), "x").when(When::In(HOUR)));
    keys.iter().map(|key| row(key, "x")).chain(delayed).collect()
}
