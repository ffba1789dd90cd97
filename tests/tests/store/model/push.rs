//! Runs one randomised case in which relays push events to a sink.

use std::collections::{HashMap, HashSet};

use outbox_store::lines::{LineId, Wake, Woken, join_line};
use outbox_store::{Claim, Claimed, Ordering, Remainder, Settled, Verdict};
use outbox_tests::contract::{Relay, partition, published};
use rand::RngExt;

use super::case::{Case, HOUR, STEADY_STEPS};
use super::locks::MAX_CLAIMS_BESIDE_LOCKS;
use super::progress::{self, Progress};
use super::reference::State;

/// The maximum number of rows that one claim scans, as a multiple of the batch size.
const MAX_WINDOW_BATCHES: u32 = 64;

/// A claim that a relay has not settled yet. The lease may already have expired.
struct Batch {
    relay: usize,
    claim: Claim,
}

struct PushCase<'a> {
    case: Case<'a>,
    batches: Vec<Batch>,
    /// Whether the relays claim less than a batch, as they do for a slow sink.
    limits_claims: bool,
    /// Whether many rows join the lines of endpoints.
    has_lines: bool,
}

/// Runs random steps, then drains the queues and compares the database with the model.
pub(super) async fn run(mut case: Case<'_>) {
    if case.policy.ordering == Ordering::None {
        // Manual changes treat a queue as ordered until its first claim.
        for relay in case.relay_per_queue() {
            case.relays[relay].expect_empty().await;
        }
    }
    if case.is_steady {
        return run_steady(case).await;
    }
    case.change_limits().await;
    let limits_claims = case.rng.random_bool(0.6);
    let has_lines = case.rng.random_bool(0.3);
    let mut push = PushCase { case, batches: Vec::new(), limits_claims, has_lines };
    let large = push.case.policy.batch <= 2 && push.case.rng.random_bool(0.05);
    if large {
        push.case.insert_backlog(MAX_WINDOW_BATCHES * push.case.policy.batch).await;
    }
    if limits_claims && push.case.policy.batch <= 8 && push.case.rng.random_bool(0.5) {
        push.case.insert_backlog(2 * push.case.policy.batch).await;
    }
    let manual_share = if large || push.case.rng.random_bool(0.6) { 0.25 } else { 0.0 };
    for _ in 0..push.case.rng.random_range(10..50) {
        if push.case.rng.random_bool(manual_share) {
            push.case.change_manually(&[]).await;
        }
        push.case.maybe_override_limits().await;
        push.step().await;
        push.case.compare_ages().await;
        if has_lines && push.case.rng.random_bool(0.2) {
            push.wake_line().await;
            push.case.compare_ages().await;
        }
    }
    push.finish().await;
}

/// Lets the first relay claim after each step.
async fn run_steady(mut case: Case<'_>) {
    let limits_claims = case.rng.random_bool(0.3);
    let mut push = PushCase { case, batches: Vec::new(), limits_claims, has_lines: false };
    for _ in 0..STEADY_STEPS {
        match push.case.rng.random_range(0..10) {
            0..3 => push.settle_any().await,
            3..9 => push.step().await,
            _ => push.case.disturb(&[]).await,
        }
        let transaction = push.case.lock_rows().await;
        push.claim(0).await;
        push.case.unlock_rows(transaction).await;
        push.case.compare_ages().await;
    }
    push.finish().await;
}

/// Returns the endpoint in whose line a row can wait.
fn endpoint_of(seq: i64) -> String {
    (seq % 2).to_string()
}

impl PushCase<'_> {
    async fn step(&mut self) {
        if let Some(changes) = self.case.begin_job_changes().await {
            self.case.end_job_changes(changes).await;
        }
        match self.case.rng.random_range(0..100) {
            0..20 => self.case.insert().await,
            20..23 => self.case.fan_out().await,
            23 => self.case.rewrite_table().await,
            24 => self.case.change_limits().await,
            25..32 => self.case.begin().await,
            32..40 => self.case.end_transaction().await,
            40..60 => self.claim_any().await,
            60..72 => self.settle_any().await,
            72..80 => self.settle_part().await,
            80..83 => self.crash(),
            83..87 => self.expire().await,
            87..94 => self.case.make_due().await,
            94..96 => self.case.pause(!self.case.paused).await,
            96..98 => self.case.retry_or_discard().await,
            _ => self.case.compare().await,
        }
    }

    async fn claim_any(&mut self) {
        let relay = self.case.rng.random_range(0..self.case.relays.len());
        let transaction = self.case.lock_rows().await;
        self.claim(relay).await;
        self.case.unlock_rows(transaction).await;
    }

    async fn claim_until_not_busy(&mut self, relay: usize) -> Claimed {
        let relay = &mut self.case.relays[relay];
        if self.case.locked_keys.is_empty() {
            return relay.claim().await;
        }
        for _ in 0..MAX_CLAIMS_BESIDE_LOCKS {
            match relay.try_claim().await.expect("claim") {
                Claimed::Busy => {}
                claimed => return claimed,
            }
        }
        Claimed::Busy
    }

    /// Claims a batch and checks the result against the model. Returns whether any rows were claimed.
    async fn claim(&mut self, relay: usize) -> bool {
        let batch = self.case.policy.batch as usize;
        let (rows, rows_per_key) = match self.limits_claims {
            true => (self.case.rng.random_range(1..=batch), self.case.rng.random_range(1..=3)),
            false => (batch, batch),
        };
        self.case.relays[relay].limit_claims(rows, rows_per_key);
        let claimed = self.claim_until_not_busy(relay).await;
        let queue = &self.case.relays[relay].policy.name.clone();
        let admitted = self.case.admitted(queue);
        match claimed {
            Claimed::Rows(mut claim) => {
                claim.events.iter_mut().for_each(|event| event.destination = Some(endpoint_of(event.seq)));
                let seqs: Vec<i64> = claim.events.iter().map(|event| event.seq).collect();
                self.case.log_step(format!(
                    "relay {relay} claims {seqs:?} as {}, limits {rows}/{rows_per_key}",
                    claim.token
                ));
                assert!(!self.case.paused, "claimed rows from a paused queue");
                assert!(seqs.len() <= rows, "the claim exceeds its row limit");
                let of_key = |key| claim.events.iter().filter(|event| event.key() == key).count();
                assert!(
                    self.case.policy.ordering == Ordering::None
                        || claim.events.iter().all(|event| of_key(event.key()) <= rows_per_key),
                    "the claim exceeds its limit per key"
                );
                assert!(seqs.len() <= admitted, "the queue's limits admit only {admitted} rows");
                self.case.record_admission(queue, Some(claim.token), claim.events.len());
                self.case.model.claimed(queue, &claim);
                self.batches.push(Batch { relay, claim });
                self.check_remainder(relay, queue).await;
                return true;
            }
            Claimed::Paused => {
                assert!(self.case.paused, "the claim returned Paused, but the queue is not paused");
            }
            other => {
                self.case.log_step(format!("relay {relay} claims: {other:?}"));
                assert!(!self.case.paused, "expected Paused, got {other:?}");
                let mut free = self.case.model.claimable_keys(queue);
                free.retain(|key| self.case.locked_keys.iter().all(|locked| locked != key));
                // `Held` tells the relay to try again once another claim is settled. That result is valid
                // only if another claim is in flight, or the queue has reached a limit.
                let waits = matches!(other, Claimed::Held | Claimed::Busy)
                    && (!self.case.model.active_claims.is_empty() || admitted == 0);
                assert!(
                    free.is_empty() || waits,
                    "{other:?}, but {free:?} can be claimed: {}",
                    self.case.dump().await
                );
                if matches!(other, Claimed::Held) {
                    self.check_remainder(relay, queue).await;
                }
            }
        }
        false
    }

    /// A relay stops claiming after [`Remainder::Nothing`], so every row that is left must be due later or
    /// wait for a blocking event.
    async fn check_remainder(&mut self, relay: usize, queue: &str) {
        if self.case.relays[relay].remainder() != Remainder::Nothing {
            return;
        }
        let Case { h, model, .. } = &self.case;
        let (blocks, free) = (h.blocks().await, model.claimable_keys(queue));
        for (seq, entry) in &model.rows {
            let is_blocked = !free.contains(&entry.key.as_str())
                && blocks.iter().any(|block| block.key == entry.key && !block.released);
            assert!(
                entry.queue != queue || entry.state != State::Pending || is_blocked,
                "the remainder is Nothing, but row {seq} is left: {}",
                self.case.dump().await
            );
        }
    }

    /// Generates random verdicts. As in the real pipeline, once an event is not acknowledged, later events
    /// with the same key are requeued unsent.
    fn verdicts(&mut self, claim: &Claim) -> Vec<Verdict> {
        let mut stopped: HashSet<String> = HashSet::new();
        let mut verdicts = Vec::new();
        for event in &claim.events {
            if stopped.contains(&event.aggregate_id) {
                verdicts.push(Verdict::Requeue);
                continue;
            }
            let verdict = match self.case.rng.random_range(0..10) {
                _ if self.has_lines && self.case.rng.random_bool(0.5) => join_line(),
                0..6 => Verdict::Published { receipt: Some("r".to_owned()) },
                6 | 7 => Verdict::Retry { after: HOUR, error: "nack".to_owned() },
                8 if self.case.rng.random_bool(0.5) => {
                    Verdict::Snooze { after: HOUR, error: "no topic".to_owned() }
                }
                8 => Verdict::Failed { error: "too large".to_owned() },
                _ => Verdict::Requeue,
            };
            let published = matches!(verdict, Verdict::Published { .. });
            // The sink may have received the event even though no acknowledgement arrived.
            if published
                || matches!(verdict, Verdict::Retry { .. } | Verdict::Requeue)
                    && self.case.rng.random_bool(0.3)
            {
                self.case.model.deliver(event.seq);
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
        let batch = self.batches.swap_remove(self.case.rng.random_range(0..self.batches.len()));
        let verdicts = self.verdicts(&batch.claim);
        self.settle(&batch, &verdicts).await;
    }

    /// Settles the first few rows of each key, while the rest of their claim stays in flight. As in the real
    /// pipeline, only a key without rows in flight can get a verdict other than delivered.
    async fn settle_part(&mut self) {
        if self.batches.is_empty() {
            return;
        }
        let position = self.case.rng.random_range(0..self.batches.len());
        let Batch { relay, ref claim } = self.batches[position];
        let mut stopped = HashMap::new();
        let in_flight = claim.events.iter().map(|event| {
            let is_stopped = stopped.entry(event.key()).or_insert(false);
            *is_stopped |= self.case.rng.random_bool(0.4);
            *is_stopped
        });
        let (part, rest) = partition(claim, in_flight);
        if part.events.is_empty() || rest.events.is_empty() {
            return;
        }
        let seqs: Vec<i64> = part.events.iter().map(|event| event.seq).collect();
        let is_open: Vec<bool> = part.events.iter().map(|event| stopped[&event.key()]).collect();
        let (finished, open) = partition(&part, is_open.iter().copied());
        open.events.iter().for_each(|event| self.case.model.deliver(event.seq));
        let mut of_finished = self.verdicts(&finished).into_iter();
        let verdict = |is_open| if is_open { published() } else { of_finished.next().expect("one per row") };
        let verdicts: Vec<Verdict> = is_open.into_iter().map(verdict).collect();
        self.case.log_step(format!("relay {relay} settles {seqs:?} of {}: {verdicts:?}", part.token));
        let Relay { store, policy, .. } = &self.case.relays[relay];
        let is_active = self.case.model.active_claims.contains_key(&part.token);
        // A relay repeats the call if the response is lost.
        for _ in 0..self.case.rng.random_range(1..=2) {
            let settled = store.settle(policy, &part, &verdicts, rest.events.len()).await;
            assert_eq!(
                settled.expect("settle_part"),
                if is_active { Settled::Done } else { Settled::LeaseLost }
            );
        }
        if is_active {
            self.case.model.settled_part(part.token, &seqs, &verdicts);
        }
        self.batches[position].claim = rest;
    }

    async fn settle(&mut self, batch: &Batch, verdicts: &[Verdict]) {
        let token = batch.claim.token;
        self.case.log_step(format!("relay {} settles {token}: {verdicts:?}", batch.relay));
        let settled = self.case.relays[batch.relay].try_settle(&batch.claim, verdicts).await;
        if self.case.model.active_claims.contains_key(&token) {
            assert_eq!(settled, Settled::Done, "claim {token}");
            self.case.model.settled(token, verdicts);
        } else {
            assert_eq!(settled, Settled::LeaseLost, "claim {token}");
        }
    }

    /// Wakes the first rows of a random line.
    async fn wake_line(&mut self) {
        let relay = self.case.rng.random_range(0..self.case.relays.len());
        let (endpoint, limit) =
            (endpoint_of(self.case.rng.random_range(0..2)), self.case.rng.random_range(1..=3));
        let Relay { store, policy, .. } = &self.case.relays[relay];
        let line = self.case.model.rows.iter().filter(|(seq, entry)| {
            entry.state == State::Waiting
                && entry.is_in_line
                && entry.queue == policy.name
                && endpoint_of(**seq) == endpoint
        });
        let seqs: Vec<i64> = line.map(|(seq, _)| *seq).take(limit as usize).collect();
        self.case.log_step(format!("relay {relay} wakes {seqs:?}"));
        let wake = Wake { line: LineId::of(&endpoint), from_seq: 0, limit, is_probe: false };
        let woken = store.routing().wake_lines(&policy.name, vec![wake]).await.expect("wake");
        assert_eq!(woken, [Woken { count: seqs.len() as u32, last_seq: seqs.last().copied().unwrap_or(0) }]);
        if !seqs.is_empty() {
            self.case.model.made_due(&seqs);
        }
    }

    /// Crashes a random relay. It may have delivered some of its claimed rows without settling them.
    fn crash(&mut self) {
        let relay = self.case.rng.random_range(0..self.case.relays.len());
        self.case.log_step(format!("relay {relay} crashes"));
        let (lost, kept) = self.batches.drain(..).partition::<Vec<_>, _>(|batch| batch.relay == relay);
        self.batches = kept;
        for batch in lost {
            self.verdicts(&batch.claim);
        }
        self.case.relays[relay].crash();
    }

    async fn expire(&mut self) {
        self.case.log_step("leases expire".to_owned());
        self.case.h.expire_claims().await;
        self.case.sweep().await;
        assert!(self.case.model.active_claims.is_empty(), "an expired claim was not swept");
    }

    /// Drains both queues and checks the final state. The relays keep their scan cursors, so this fails if a
    /// cursor has skipped a row.
    async fn finish(&mut self) {
        while self.has_lines && !self.batches.is_empty() {
            self.settle_any().await;
            self.wake_line().await;
        }
        self.case.start_draining().await;
        self.expire().await;
        self.case.compare().await;
        let last = self.case.relay_per_queue();
        if self.case.rng.random_bool(progress::SHARE_OF_CASES) {
            self.check_progress(last[0]).await;
        }
        for round in 0.. {
            self.case.make_these_due(&[]).await;
            for relay in last {
                while self.claim(relay).await {
                    let batch = self.batches.pop().expect("a batch was just claimed");
                    batch.claim.events.iter().for_each(|event| self.case.model.deliver(event.seq));
                    let verdicts = vec![Verdict::Published { receipt: None }; batch.claim.events.len()];
                    self.settle(&batch, &verdicts).await;
                }
            }
            if self.case.end_round(round).await {
                break;
            }
        }
        self.settle_stale().await;
        self.case.assert_drained().await;
        self.case.relays[0].crash();
        assert_eq!(self.case.relays[0].expect_empty().await, None);
    }

    async fn check_progress(&mut self, relay: usize) {
        let window = self.case.policy.batch as usize;
        let mut progress = Progress::start(&mut self.case, window).await;
        while progress.needs_claim(&mut self.case).await {
            assert!(self.claim(relay).await, "nothing was claimed: {}", self.case.dump().await);
            let batch = self.batches.pop().expect("a batch was just claimed");
            progress.claimed(&batch.claim.events.iter().map(|event| event.seq).collect::<Vec<_>>());
            let (mut verdicts, mut stopped) = (Vec::new(), HashSet::new());
            for event in &batch.claim.events {
                verdicts.push(if stopped.contains(&event.key()) {
                    Verdict::Requeue
                } else if progress.fails(&event.aggregate_id) {
                    stopped.extend((self.case.policy.ordering == Ordering::Key).then(|| event.key()));
                    Verdict::Snooze { after: HOUR, error: "HTTP 500".to_owned() }
                } else {
                    self.case.model.deliver(event.seq);
                    published()
                });
            }
            self.settle(&batch, &verdicts).await;
        }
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
