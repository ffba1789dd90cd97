//! An in-memory reference model that tracks the expected state of each row and checks delivery order.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use outbox_store::{Claim, Event, OnFailed, Ordering, Published, QueuePolicy, Verdict};
use outbox_tests::contract::{Available, Row};

/// Applications write to the first queue. The second queue only receives copies, and events that an operator moves
/// there.
pub(super) const QUEUES: [&str; 2] = ["default", "other"];

/// The start of the `aggregate_id` of each job that has no ordering key.
pub(super) const KEYLESS_PREFIX: &str = "keyless-";

/// The start of the `aggregate_id` of each unique job.
pub(super) const UNIQUE_PREFIX: &str = "unique-";

/// The key that has the aggregate type of a schedule's runs.
pub(super) const SCHEDULE_KEY: &str = "C";

/// Returns whether a dead letter of this key blocks it.
pub(super) fn failed_blocks(on_failed: OnFailed, key: &str) -> bool {
    on_failed == OnFailed::Block && key != SCHEDULE_KEY && !key.starts_with(KEYLESS_PREFIX)
}

/// The expected state of a committed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Pending,
    /// Delayed or in backoff. The row cannot be claimed until the test makes it due.
    Waiting,
    InFlight(i64),
    Published,
    /// Delivered and then removed, because the queue has `published = "delete"`.
    Deleted,
    Failed,
    Discarded,
    Cancelled,
}

impl State {
    pub(super) fn is_done(self) -> bool {
        matches!(self, Self::Published | Self::Deleted | Self::Discarded | Self::Cancelled)
    }
}

/// The numbers of the operations that determine a row's ages.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ages {
    pub(super) first_failure: Option<usize>,
    pub(super) first_and_last_snooze: Option<(usize, usize)>,
    pub(super) last_claim: usize,
}

impl Ages {
    pub(super) fn fail(&mut self, operation: usize) {
        self.first_failure.get_or_insert(operation);
    }

    pub(super) fn snooze(&mut self, operation: usize) {
        self.first_and_last_snooze.get_or_insert((operation, operation)).1 = operation;
    }
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) queue: String,
    pub(super) key: String,
    pub(super) state: State,
    /// Whether the row was inserted with a delay, which exempts it from per-key ordering.
    delayed: bool,
    /// Whether the row is still waiting for its initial delay to end. Manual changes preserve this delay.
    pub(super) delay_left: bool,
    was_rescheduled: bool,
    /// Whether later events with the same key may be delivered first. Set for delayed and manually changed
    /// rows.
    pub(super) out_of_order: bool,
    /// Whether the row's latest verdict was to join a line.
    pub(super) is_in_line: bool,
    pub(super) delivered: bool,
    /// Whether an action has replayed the row, and so has a record of its delivery.
    pub(super) was_replayed: bool,
    pub(super) retry_count: i64,
    pub(super) lost_count: i64,
    pub(super) ages: Ages,
}

impl Entry {
    /// Returns the row to its queue. This cancels a retry backoff but preserves the initial delay.
    pub(super) fn requeue(&mut self) {
        self.state = if self.delay_left { State::Waiting } else { State::Pending };
    }

    pub(super) fn cancel(&mut self) {
        self.state = if self.was_replayed { State::Published } else { State::Cancelled };
    }

    /// Returns a waiting row to its queue, with its counts. Unless it is postponed, it is part of its key's order.
    pub(super) fn reschedule(&mut self, is_postponed: bool) {
        (self.delayed, self.delay_left, self.was_rescheduled) = (is_postponed, is_postponed, true);
        (self.ages, self.is_in_line) = (Ages::default(), false);
        self.requeue();
    }

    pub(super) fn move_to(&mut self, queue: &str) {
        queue.clone_into(&mut self.queue);
        self.ages = Ages::default();
        if matches!(self.state, State::Pending | State::Waiting | State::InFlight(_)) {
            self.requeue();
        }
    }

    fn shares_key(&self, other: &Self) -> bool {
        self.key == other.key && self.queue == other.queue
    }
}

/// The expected contents of the queues.
pub(super) struct Reference {
    on_failed: OnFailed,
    is_ordered: bool,
    max_retries: i64,
    /// The state that a row enters when the sink acknowledges it.
    pub(super) acked: State,
    pub(super) rows: BTreeMap<i64, Entry>,
    /// The rows of each claim that has not been settled or swept, by claim token.
    pub(super) active_claims: HashMap<i64, Vec<i64>>,
    pub(super) operation_starts: Vec<SystemTime>,
}

impl Reference {
    pub(super) fn new(policy: &QueuePolicy) -> Self {
        Self {
            on_failed: policy.on_failed,
            is_ordered: policy.ordering == Ordering::Key,
            max_retries: i64::from(policy.max_retries),
            acked: if policy.published == Published::Keep { State::Published } else { State::Deleted },
            rows: BTreeMap::new(),
            active_claims: HashMap::new(),
            operation_starts: vec![SystemTime::now()],
        }
    }

    /// Returns the number of the current operation.
    pub(super) fn operation(&self) -> usize {
        self.operation_starts.len() - 1
    }

    /// Records a commit. Asserts that each row's `seq` is above those of its key's earlier rows.
    pub(super) fn commit(&mut self, queue: &str, rows: Vec<(i64, String, bool)>) {
        for (seq, key, delayed) in rows {
            let earlier = self.rows.range(seq..).find(|(_, other)| other.key == key);
            assert!(earlier.is_none(), "row {seq} was committed after {earlier:?}");
            let state = if delayed { State::Waiting } else { State::Pending };
            let entry = Entry {
                queue: queue.to_owned(),
                key,
                state,
                delayed,
                delay_left: delayed,
                was_rescheduled: false,
                out_of_order: delayed,
                is_in_line: false,
                delivered: false,
                was_replayed: false,
                retry_count: 0,
                lost_count: 0,
                ages: Ages::default(),
            };
            self.rows.insert(seq, entry);
        }
    }

    /// Records a claim. Asserts that the claimed rows were available and in order, and that no other claim
    /// contains the same keys.
    pub(super) fn claimed(&mut self, queue: &str, claim: &Claim) {
        assert!(claim.events.is_sorted_by_key(|event| event.seq), "the claim is not in seq order");
        let seqs: Vec<i64> = claim.events.iter().map(|event| event.seq).collect();
        for event in &claim.events {
            let Event { seq, .. } = *event;
            let entry = self.assert_pending(queue, event);
            if !self.is_ordered {
                continue;
            }
            self.assert_first_of_key(seq, &seqs);
            let ordered =
                |other: &&Entry| other.shares_key(entry) && !other.out_of_order && !entry.out_of_order;
            let others = self.rows.values().filter(ordered).map(|other| other.state);
            let busy = others.filter(|state| matches!(state, State::InFlight(_))).count();
            assert_eq!(busy, 0, "row {seq} was claimed while its key {} is in flight", entry.key);
        }
        self.add_claim(claim.token, seqs);
    }

    /// Asserts that a claimed event was pending in `queue` and has the expected counters.
    pub(super) fn assert_pending(&self, queue: &str, event: &Event) -> &Entry {
        let seq = event.seq;
        let entry = self.rows.get(&seq).unwrap_or_else(|| panic!("row {seq} was never committed"));
        assert_eq!(entry.state, State::Pending, "row {seq} was claimed but was not claimable");
        assert_eq!((entry.queue.as_str(), &entry.key), (queue, &event.aggregate_id));
        assert_eq!(i64::from(event.retry_count), entry.retry_count, "retry_count of row {seq}");
        assert_eq!(i64::from(event.lost_count), entry.lost_count, "lost_count of row {seq}");
        entry
    }

    pub(super) fn add_claim(&mut self, token: i64, seqs: Vec<i64>) {
        for seq in &seqs {
            self.entry(*seq).state = State::InFlight(token);
            self.entry(*seq).ages.last_claim = self.operation();
        }
        assert!(self.active_claims.insert(token, seqs).is_none(), "two claims have the same token");
    }

    /// Asserts that the claim did not skip an earlier row with the same key, even one that was requeued
    /// manually.
    pub(super) fn assert_first_of_key(&self, seq: i64, claim: &[i64]) {
        let entry = &self.rows[&seq];
        for (earlier, other) in self.rows.range(..seq).filter(|(_, other)| other.shares_key(entry)) {
            let skipped = other.state == State::Failed && !failed_blocks(self.on_failed, &other.key);
            let holds_key = other.state == State::Waiting && !other.delay_left;
            assert!(
                !(entry.was_rescheduled && holds_key),
                "the rescheduled row {seq} passed {earlier}: {other:?}"
            );
            assert!(
                entry.delayed || other.delayed || other.state.is_done() || skipped || claim.contains(earlier),
                "row {seq} was claimed before row {earlier}: {other:?}"
            );
        }
    }

    pub(super) fn entry(&mut self, seq: i64) -> &mut Entry {
        self.rows.get_mut(&seq).expect("the row exists in the model")
    }

    /// Records that the sink received an event. For a first delivery, asserts that the event did not overtake
    /// an earlier event with the same key.
    pub(super) fn deliver(&mut self, seq: i64) {
        let entry = self.rows[&seq].clone();
        let skips = !failed_blocks(self.on_failed, &entry.key);
        // A relay with an expired claim may still send an event that was delivered, dead-lettered or
        // discarded.
        let settled = entry.state.is_done() || skips && entry.state == State::Failed;
        if entry.delivered || settled {
            return;
        }
        if self.is_ordered && !entry.out_of_order {
            let done = |other: &Entry| {
                other.delivered
                    || other.out_of_order
                    || other.state.is_done()
                    || skips && other.state == State::Failed
            };
            let before = self.rows.range(..seq).filter(|(_, other)| other.shares_key(&entry) && !done(other));
            let before: Vec<_> = before.map(|(seq, other)| (seq, other.state)).collect();
            assert!(before.is_empty(), "row {seq} of key {} was delivered before {before:?}", entry.key);
        }
        self.entry(seq).delivered = true;
    }

    /// Applies the verdicts of a claim that was settled successfully.
    pub(super) fn settled(&mut self, token: i64, verdicts: &[Verdict]) {
        let seqs = self.active_claims.remove(&token).expect("the claim is active");
        for (seq, verdict) in seqs.into_iter().zip(verdicts) {
            let (acked, operation, entry) = (self.acked, self.operation(), self.entry(seq));
            if entry.state != State::InFlight(token) {
                continue; // A manual SQL update removed the row from the claim.
            }
            entry.is_in_line = *verdict == outbox_store::lines::join_line();
            match verdict {
                Verdict::Published { .. } => entry.state = acked,
                Verdict::Retry { .. } => {
                    entry.state = State::Waiting;
                    entry.retry_count += 1;
                    entry.ages.fail(operation);
                }
                Verdict::Snooze { .. } => {
                    entry.state = State::Waiting;
                    entry.ages.snooze(operation);
                }
                Verdict::Failed { .. } => entry.state = State::Failed,
                Verdict::Requeue => entry.state = State::Pending,
            }
        }
    }

    /// Records that some rows of an active claim were settled.
    pub(super) fn settled_part(&mut self, token: i64, seqs: &[i64], verdicts: &[Verdict]) {
        let mut rest = self.active_claims.insert(token, seqs.to_vec()).expect("the claim is active");
        self.settled(token, verdicts);
        rest.retain(|seq| !seqs.contains(seq));
        self.active_claims.insert(token, rest);
    }

    /// Records that the sweep removed an expired claim. `failed` means that the claim's only row became a
    /// dead letter.
    pub(super) fn swept(&mut self, token: i64, recovered: u64, failed: bool) {
        let mut seqs = self.active_claims.remove(&token).expect("swept a claim that was not active");
        let (max_retries, alone) = (self.max_retries, seqs.len() == 1);
        seqs.retain(|seq| self.rows[seq].state == State::InFlight(token));
        assert_eq!(recovered, if failed { 0 } else { seqs.len() as u64 }, "rows recovered");
        for seq in seqs {
            let (operation, entry) = (self.operation(), self.entry(seq));
            assert_eq!(
                failed,
                alone && entry.lost_count >= max_retries,
                "unexpected dead-letter decision for row {seq} with lost_count {}",
                entry.lost_count
            );
            entry.lost_count += 1;
            entry.ages.fail(operation);
            entry.state = if failed { State::Failed } else { State::Pending };
        }
    }

    pub(super) fn made_due(&mut self, seqs: &[i64]) {
        for (seq, entry) in &mut self.rows {
            if entry.state == State::Waiting && (seqs.is_empty() || seqs.contains(seq)) {
                (entry.state, entry.delay_left) = (State::Pending, false);
            }
        }
    }

    pub(super) fn failed(&self) -> usize {
        self.rows.values().filter(|entry| entry.state == State::Failed).count()
    }

    pub(super) fn resolve_dead_letters(&mut self, retry: bool) {
        for entry in self.rows.values_mut().filter(|entry| entry.state == State::Failed) {
            if !retry {
                entry.state = State::Discarded;
                continue;
            }
            (entry.retry_count, entry.lost_count) = (0, 0);
            entry.requeue();
            entry.out_of_order |= !failed_blocks(self.on_failed, &entry.key);
        }
    }

    /// Returns the keys that definitely have a claimable row. Such a key has a pending row. In an ordered
    /// queue, it is not blocked by a dead letter, and none of its rows is in flight, in backoff or delayed.
    pub(super) fn claimable_keys(&self, queue: &str) -> Vec<&str> {
        let mut keys: BTreeMap<&str, (bool, bool)> = BTreeMap::new();
        for entry in self.rows.values().filter(|entry| entry.queue == queue) {
            let (free, pending) = keys.entry(&entry.key).or_insert((true, false));
            match entry.state {
                state if !self.is_ordered => *pending |= state == State::Pending,
                State::Published | State::Deleted | State::Discarded | State::Cancelled => {}
                State::Failed => *free &= !failed_blocks(self.on_failed, &entry.key),
                State::Pending if !entry.delayed => *pending = true,
                State::Pending | State::Waiting | State::InFlight(_) => *free = false,
            }
        }
        keys.into_iter().filter(|&(_, (free, pending))| free && pending).map(|(key, _)| key).collect()
    }

    /// Asserts that the stored rows match the model.
    pub(super) fn assert_same(&self, stored: &[Row]) {
        let stored: BTreeMap<i64, &Row> = stored.iter().map(|row| (row.seq, row)).collect();
        for seq in stored.keys() {
            assert!(self.rows.contains_key(seq), "row {seq} is stored but was never committed");
        }
        for (seq, entry) in &self.rows {
            let Some(row) = stored.get(seq) else {
                assert!(entry.state == State::Deleted, "row {seq} is missing from the database: {entry:?}");
                continue;
            };
            let status = match entry.state {
                State::Pending | State::Waiting => "PENDING",
                State::InFlight(_) => "PROCESSING",
                State::Published => "PUBLISHED",
                State::Failed | State::Discarded | State::Cancelled => "FAILED",
                State::Deleted => panic!("row {seq} was not deleted"),
            };
            assert_eq!(row.status, status, "row {seq}: {entry:?}, {row:?}");
            assert_eq!(row.queue, entry.queue, "row {seq}");
            assert_eq!(row.failed, entry.state == State::Failed, "row {seq}: {row:?}");
            assert_eq!(row.lost_count, entry.lost_count, "lost_count of row {seq}");
            if status == "PENDING" || status == "PROCESSING" {
                assert_eq!(row.retry_count, entry.retry_count, "retry_count of row {seq}");
            }
            if let State::InFlight(token) = entry.state {
                assert_eq!(row.claim_token, Some(token), "row {seq}");
            }
            if entry.state == State::Waiting {
                assert!(
                    matches!(row.available, Available::Later(_) | Available::Parked),
                    "row {seq}: {row:?}"
                );
            }
        }
    }
}
