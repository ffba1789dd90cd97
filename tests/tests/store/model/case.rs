//! Runs one randomised case, applying each step to both the store and the reference model.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use outbox_store::contract::{NewRow, Relay, When, Writer, insert, labels, row};
use outbox_store::{
    Change, Claim, Claimed, OnFailed, Published, QueuePolicy, Selection, Settled, Store, Verdict,
};
use outbox_tests::harness::SqlHarness;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::manual::ManualChange;
use super::reference::{QUEUES, Reference, State};

const HOUR: Duration = Duration::from_secs(3600);
const KEYS: [&str; 3] = ["A", "B", "C"];
/// The maximum number of rows that one claim scans, as a multiple of the batch size.
const MAX_WINDOW_BATCHES: u32 = 64;

/// A claim that a relay has not settled yet. The lease may already have expired.
struct Batch {
    relay: usize,
    claim: Claim,
}

/// An application transaction that has inserted rows but not yet committed.
struct OpenTransaction {
    writer: Box<dyn Writer>,
    key: &'static str,
    rows: Vec<(i64, String, bool)>,
}

struct Case<'a> {
    h: Arc<dyn SqlHarness>,
    rng: StdRng,
    policy: Arc<QueuePolicy>,
    /// The last relay serves the second queue. All others serve the default queue.
    relays: Vec<Relay>,
    model: Reference,
    batches: Vec<Batch>,
    open: Vec<OpenTransaction>,
    paused: bool,
    log: &'a Mutex<Vec<String>>,
}

/// Runs random steps, then drains the queues and compares the database with the model.
pub(super) async fn run(
    h: Arc<dyn SqlHarness>,
    stores: &[Arc<dyn Store>],
    seed: u64,
    log: &Mutex<Vec<String>>,
) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut policy = QueuePolicy::named("default");
    policy.batch = [1, 2, 3, 8, 64][rng.random_range(0..5)];
    policy.on_failed = if rng.random_bool(0.5) { OnFailed::Skip } else { OnFailed::Block };
    policy.published = if rng.random_bool(0.5) { Published::Keep } else { Published::Delete };
    policy.max_retries = rng.random_range(0..3);
    let policy = Arc::new(policy);
    stores[0].register_queues(&QUEUES).await.expect("register");
    let mut relays: Vec<_> =
        stores.iter().map(|store| Relay::on(Arc::clone(store), Arc::clone(&policy))).collect();
    let mut other = QueuePolicy::clone(&policy);
    QUEUES[1].clone_into(&mut other.name);
    relays.push(Relay::on(Arc::clone(&stores[0]), Arc::new(other)));
    let model = Reference::new(&policy);
    let mut case =
        Case { h, rng, policy, relays, model, batches: Vec::new(), open: Vec::new(), paused: false, log };
    case.log_step(format!("{:?}", case.policy));
    let large = case.policy.batch <= 2 && case.rng.random_bool(0.05);
    if large {
        case.insert_backlog().await;
    }
    let manual_share = if large || case.rng.random_bool(0.6) { 0.25 } else { 0.0 };
    for _ in 0..case.rng.random_range(10..50) {
        if case.rng.random_bool(manual_share) {
            case.change_manually().await;
        }
        case.step().await;
    }
    case.finish().await;
}

impl Case<'_> {
    fn log_step(&self, step: String) {
        self.log.lock().expect("log").push(step);
    }

    async fn step(&mut self) {
        match self.rng.random_range(0..100) {
            0..25 => self.insert().await,
            25..32 => self.begin().await,
            32..40 => self.end_transaction().await,
            40..60 => self.claim_any().await,
            60..77 => self.settle_any().await,
            77..80 => self.split_any().await,
            80..83 => self.crash(),
            83..87 => self.expire().await,
            87..94 => self.make_due().await,
            94..96 => self.pause(!self.paused).await,
            96..98 => self.retry_or_discard().await,
            _ => self.compare().await,
        }
    }

    /// Picks a random key. Returns `None` if an open transaction has written to that key, because writes to a
    /// key must not overlap.
    fn pick_writable_key(&mut self) -> Option<&'static str> {
        let key = KEYS[self.rng.random_range(0..KEYS.len())];
        self.open.iter().all(|open| open.key != key).then_some(key)
    }

    fn new_row(&mut self, key: &str) -> (NewRow, bool) {
        let delayed = self.rng.random_bool(0.1);
        let when = if delayed { When::In(HOUR) } else { When::Now };
        (row(key, "x").when(when), delayed)
    }

    async fn insert_into(&mut self, writer: &mut dyn Writer, key: &str) -> Vec<(i64, String, bool)> {
        let mut rows = Vec::new();
        for _ in 0..self.rng.random_range(1..4) {
            let (row, delayed) = self.new_row(key);
            rows.push((writer.insert(&row).await, key.to_owned(), delayed));
        }
        rows
    }

    async fn insert(&mut self) {
        let Some(key) = self.pick_writable_key() else { return };
        let mut writer = self.h.begin().await;
        let rows = self.insert_into(&mut *writer, key).await;
        if self.rng.random_bool(0.1) {
            self.log_step(format!("{key} rolls back {rows:?}"));
            writer.rollback().await;
        } else {
            self.log_step(format!("{key} commits {rows:?}"));
            writer.commit().await;
            self.model.commit(QUEUES[0], rows);
        }
    }

    /// Inserts more rows than one claim can scan. Sometimes the number of distinct keys also exceeds that
    /// limit.
    async fn insert_backlog(&mut self) {
        let window = MAX_WINDOW_BATCHES * self.policy.batch;
        let keys = [1, 5, 2 * window][self.rng.random_range(0..3)];
        let rows: Vec<_> =
            (0..2 * window).map(|_| row(&self.rng.random_range(0..keys).to_string(), "x")).collect();
        let seqs = insert(&*self.h, &rows).await;
        let rows = seqs.into_iter().zip(rows).map(|(seq, row)| (seq, row.aggregate_id, false)).collect();
        self.log_step(format!("backlog {rows:?}"));
        self.model.commit(QUEUES[0], rows);
    }

    /// Applies a command or a plain SQL update to a random selection of rows in any state.
    async fn change_manually(&mut self) {
        let manual = ManualChange::random(&mut self.rng);
        let copies = matches!(manual, ManualChange::Command(Change::Copy));
        let share = [0.2, 0.5, 1.0][self.rng.random_range(0..3)];
        let mut rows = self.h.rows().await;
        rows.retain(|_| self.rng.random_bool(share));
        // Copying events inserts rows, and writes to a key must not overlap. Skip the copy if any transaction
        // is open.
        if rows.is_empty() || copies && !self.open.is_empty() {
            return;
        }
        let seqs = rows.iter().map(|row| row.seq.to_string()).collect::<Vec<_>>().join(", ");
        self.log_step(format!("{manual:?} of {seqs}"));
        let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
        rows.retain(|row| {
            manual.apply(self.model.rows.get_mut(&row.seq).expect("the row exists in the model"))
        });
        let update =
            |column, value| format!("UPDATE outbox_tasks SET {column} = '{value}' WHERE seq IN ({seqs})");
        match &manual {
            ManualChange::SetStatus(status) => self.h.sql(&update("status", status)).await,
            ManualChange::SetQueue(queue) => self.h.sql(&update("queue", queue)).await,
            ManualChange::Command(change) => {
                let operate = self.relays[0].store.operate().expect("operate");
                assert_eq!(operate.change(change, &ids, None).await.expect("change"), rows.len() as u64);
            }
        }
        if copies {
            for (original, copy) in rows.into_iter().rev().zip(self.h.rows().await.into_iter().rev()) {
                self.model.commit(&original.queue, vec![(copy.seq, original.key, false)]);
            }
        }
        self.compare().await;
    }

    async fn begin(&mut self) {
        if !self.h.concurrent_writers() || self.open.len() >= 2 {
            return;
        }
        let Some(key) = self.pick_writable_key() else { return };
        let mut writer = self.h.begin().await;
        let rows = self.insert_into(&mut *writer, key).await;
        self.log_step(format!("{key} has inserted {rows:?}"));
        self.open.push(OpenTransaction { writer, key, rows });
    }

    async fn end_transaction(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let open = self.open.swap_remove(self.rng.random_range(0..self.open.len()));
        if self.rng.random_bool(0.2) {
            self.log_step(format!("{} rolls back late {:?}", open.key, open.rows));
            open.writer.rollback().await;
        } else {
            self.log_step(format!("{} commits late {:?}", open.key, open.rows));
            open.writer.commit().await;
            self.model.commit(QUEUES[0], open.rows);
        }
    }

    async fn claim_any(&mut self) {
        let relay = self.rng.random_range(0..self.relays.len());
        self.claim(relay).await;
    }

    /// Claims a batch and checks the result against the model. Returns whether any rows were claimed.
    async fn claim(&mut self, relay: usize) -> bool {
        let claimed = self.relays[relay].claim().await;
        let queue = &self.relays[relay].policy.name;
        match claimed {
            Claimed::Rows(claim) => {
                let seqs: Vec<i64> = claim.events.iter().map(|event| event.seq).collect();
                self.log_step(format!("relay {relay} claims {seqs:?} as {}", claim.token));
                assert!(!self.paused, "claimed rows from a paused queue");
                assert!(labels(&claim.events).len() <= self.policy.batch as usize);
                self.model.claimed(queue, &claim);
                self.batches.push(Batch { relay, claim });
                return true;
            }
            Claimed::Paused => assert!(self.paused, "the claim returned Paused, but the queue is not paused"),
            other => {
                self.log_step(format!("relay {relay} claims: {other:?}"));
                assert!(!self.paused, "expected Paused, got {other:?}");
                let free = self.model.claimable_keys(queue);
                // `Held` tells the relay to try again once another claim is settled. That result is valid
                // only if another claim is in flight.
                let waits = matches!(other, Claimed::Held) && !self.model.active_claims.is_empty();
                if !free.is_empty() && !waits {
                    let (rows, blocks) = (self.h.rows().await, self.h.blocks().await);
                    panic!("got {other:?}, but keys {free:?} have claimable rows: {rows:#?} {blocks:?}");
                }
            }
        }
        false
    }

    /// Generates random verdicts. As in the real pipeline, once an event is not acknowledged, later events
    /// with the same key are requeued unsent.
    fn verdicts(&mut self, claim: &Claim) -> Vec<Verdict> {
        let mut stopped: HashSet<String> = HashSet::new();
        let mut verdicts = Vec::new();
        for event in &claim.events {
            if stopped.contains(&event.aggregate_id) {
                verdicts.push(Verdict::Release);
                continue;
            }
            let verdict = match self.rng.random_range(0..10) {
                0..6 => Verdict::Published { receipt: Some("r".to_owned()) },
                6 | 7 => Verdict::Retry { after: HOUR, error: "nack".to_owned() },
                8 if self.rng.random_bool(0.5) => Verdict::Hold { after: HOUR, error: "no topic".to_owned() },
                8 => Verdict::Failed { error: "too large".to_owned() },
                _ => Verdict::Release,
            };
            let published = matches!(verdict, Verdict::Published { .. });
            // The sink may have received the event even though no acknowledgement arrived.
            if published
                || matches!(verdict, Verdict::Retry { .. } | Verdict::Release) && self.rng.random_bool(0.3)
            {
                self.model.deliver(event.seq);
            }
            if !published {
                stopped.insert(event.aggregate_id.clone());
            }
            verdicts.push(verdict);
        }
        verdicts
    }

    async fn settle_any(&mut self) {
        if self.batches.is_empty() {
            return;
        }
        let batch = self.batches.swap_remove(self.rng.random_range(0..self.batches.len()));
        let verdicts = self.verdicts(&batch.claim);
        self.settle(&batch, &verdicts).await;
    }

    /// Splits a claim by moving the rows of its last key to a new claim. A relay does the same when the sink
    /// is slow to acknowledge some events.
    async fn split_any(&mut self) {
        let Some(Batch { relay, claim }) = self.batches.last() else { return };
        let slow_key = &claim.events[claim.events.len() - 1].aggregate_id;
        let slow: Vec<_> = claim.events.iter().map(|event| event.aggregate_id == *slow_key).collect();
        if !slow.contains(&false) {
            return;
        }
        let (relay, Relay { store, policy, .. }) = (*relay, &self.relays[*relay]);
        self.log_step(format!("relay {relay} splits {}: {slow:?}", claim.token));
        if let Some((rest, slow)) = store.split(policy, claim, &slow).await.expect("split") {
            self.model.split(&rest, &slow);
            self.batches.pop();
            self.batches.extend([rest, slow].map(|claim| Batch { relay, claim }));
        }
    }

    async fn settle(&mut self, batch: &Batch, verdicts: &[Verdict]) {
        let token = batch.claim.token;
        self.log_step(format!("relay {} settles {token}: {verdicts:?}", batch.relay));
        let settled = self.relays[batch.relay].try_settle(&batch.claim, verdicts).await;
        if self.model.active_claims.contains_key(&token) {
            assert_eq!(settled, Settled::Done, "claim {token}");
            self.model.settled(&batch.claim, verdicts);
        } else {
            assert_eq!(settled, Settled::LeaseLost, "claim {token}");
        }
    }

    /// Crashes a random relay. It may have delivered some of its claimed rows without settling them.
    fn crash(&mut self) {
        let relay = self.rng.random_range(0..self.relays.len());
        self.log_step(format!("relay {relay} crashes"));
        let (lost, kept) = self.batches.drain(..).partition::<Vec<_>, _>(|batch| batch.relay == relay);
        self.batches = kept;
        for batch in lost {
            self.verdicts(&batch.claim);
        }
        self.relays[relay].crash();
    }

    /// Picks one relay for each queue.
    fn relay_per_queue(&mut self) -> [usize; 2] {
        let last = self.relays.len() - 1;
        [self.rng.random_range(0..last), last]
    }

    async fn expire(&mut self) {
        let [relay, other] = self.relay_per_queue();
        self.log_step(format!("leases expire, relay {relay} sweeps"));
        self.h.expire_claims().await;
        for swept in self.relays[relay].sweep().await.into_iter().chain(self.relays[other].sweep().await) {
            self.log_step(format!("swept {swept:?}"));
            self.model.swept(swept.token, swept.recovered, swept.failed.is_some());
        }
        assert!(self.model.active_claims.is_empty(), "an expired claim was not swept");
    }

    async fn make_due(&mut self) {
        let waiting = self.model.rows.iter().filter(|(_, entry)| entry.state == State::Waiting);
        let mut seqs: Vec<i64> = waiting.map(|(seq, _)| *seq).collect();
        let rng = &mut self.rng;
        seqs.retain(|_| rng.random_bool(0.6));
        if !seqs.is_empty() {
            self.make_these_due(&seqs).await;
        }
    }

    async fn make_these_due(&mut self, seqs: &[i64]) {
        self.log_step(format!("due: {seqs:?}"));
        self.h.make_due(seqs).await;
        self.model.made_due(seqs);
    }

    async fn pause(&mut self, paused: bool) {
        self.log_step(format!("paused: {paused}"));
        for queue in QUEUES {
            self.relays[0].store.set_paused(queue, paused).await.expect("pause");
        }
        self.paused = paused;
    }

    async fn retry_or_discard(&mut self) {
        let retry = self.rng.random_bool(0.6);
        self.resolve_dead_letters(retry).await;
    }

    async fn resolve_dead_letters(&mut self, retry: bool) {
        self.log_step(format!("the operator {} all failed rows", if retry { "retries" } else { "discards" }));
        let store = &self.relays[0].store;
        let done = match retry {
            true => store.retry_failed(&Selection::All).await,
            false => store.discard_failed(&Selection::All).await,
        };
        assert_eq!(done.expect("retry or discard"), self.model.failed() as u64);
        self.model.resolve_dead_letters(retry);
    }

    async fn compare(&mut self) {
        self.model.assert_same(&self.h.rows().await);
        self.h.assert_invariants().await;
    }

    /// Drains both queues and checks the final state. The relays keep their scan cursors, so this fails if a
    /// cursor has skipped a row.
    async fn finish(&mut self) {
        self.log_step("draining the queues".to_owned());
        while !self.open.is_empty() {
            self.end_transaction().await;
        }
        self.pause(false).await;
        self.expire().await;
        self.compare().await;
        let last = self.relay_per_queue();
        for round in 0.. {
            assert!(round < 20, "the queues did not drain: {:?}", self.model.rows);
            self.make_these_due(&[]).await;
            for relay in last {
                while self.claim(relay).await {
                    let batch = self.batches.pop().expect("a batch was just claimed");
                    batch.claim.events.iter().for_each(|event| self.model.deliver(event.seq));
                    let verdicts = vec![Verdict::Published { receipt: None }; batch.claim.events.len()];
                    self.settle(&batch, &verdicts).await;
                }
            }
            if self.model.failed() > 0 {
                self.resolve_dead_letters(round % 2 == 0).await;
            } else if self.model.rows.values().all(|entry| entry.state.is_done()) {
                break;
            }
        }
        self.settle_stale().await;
        self.compare().await;
        assert_eq!(self.h.claims().await, [0; 0]);
        assert_eq!(self.h.blocks().await, []);
        self.relays[0].crash();
        assert_eq!(self.relays[0].expect_empty().await, None);
    }

    /// Tries to settle the remaining expired claims, and checks that doing so has no effect.
    async fn settle_stale(&mut self) {
        while let Some(batch) = self.batches.pop() {
            let verdicts =
                vec![Verdict::Retry { after: HOUR, error: "late".to_owned() }; batch.claim.events.len()];
            self.settle(&batch, &verdicts).await;
        }
    }
}
