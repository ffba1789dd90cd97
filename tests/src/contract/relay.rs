//! A simulated relay that lets a test claim, settle and sweep one step at a time.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::harness::Harness;
use super::shortcuts::{BatchClaimer, StoreExt};
use outbox_store::{
    Claim, ClaimLimits, Claimed, Event, QueuePolicy, Remainder, Settled, Store, StoreError, Swept, Verdict,
};

/// How long to retry a busy or conflicting operation before failing the test.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// A simulated relay for one queue, which a test drives step by step.
pub struct Relay {
    /// The store that this relay uses.
    pub store: Arc<dyn Store>,
    /// The policy of the relay's queue.
    pub policy: Arc<QueuePolicy>,
    /// The mutex is never locked. It exists only to make `Relay` implement `Sync`, because a `Claimer` is
    /// not required to be `Sync`.
    claimer: Mutex<BatchClaimer>,
    limits: Option<ClaimLimits>,
    remainder: Remainder,
}

/// Returns the verdict for an event that the sink acknowledged.
#[must_use]
pub fn published() -> Verdict {
    Verdict::Published { receipt: Some("place/1".to_owned()) }
}

/// Returns a verdict that retries the event in an hour. Use [`Harness::make_due`] to skip the wait.
#[must_use]
pub fn retry() -> Verdict {
    Verdict::Retry { after: Duration::from_secs(3600), error: "nack".to_owned() }
}

/// Returns the verdict that requeues an unsent event.
#[must_use]
pub fn release() -> Verdict {
    Verdict::Requeue
}

/// Returns the label (event type) of each event, in order.
#[must_use]
pub fn labels(events: &[Event]) -> Vec<&str> {
    events.iter().map(|event| event.event_type.as_deref().unwrap_or("")).collect()
}

/// Returns the part of a claim whose flags are false, and the part whose flags are true.
#[must_use]
pub fn partition(claim: &Claim, flags: impl IntoIterator<Item = bool>) -> (Claim, Claim) {
    let mut parts = [(); 2].map(|()| Claim { events: Vec::new(), ..*claim });
    for (event, flag) in claim.events.iter().zip(flags) {
        parts[usize::from(flag)].events.push(event.clone());
    }
    parts.into()
}

impl Relay {
    /// Creates a relay for the queue `default` with the given batch size.
    pub async fn new(h: &dyn Harness, batch: u32) -> Self {
        Self::with(h, |policy| policy.batch = batch).await
    }

    /// Works like [`Self::new`], but lets events pass a dead letter.
    pub async fn skipping(h: &dyn Harness, batch: u32) -> Self {
        Self::with(h, |policy| (policy.batch, policy.on_failed) = (batch, outbox_store::OnFailed::Skip)).await
    }

    /// Creates a relay whose policy is the default policy modified by `change`.
    pub async fn with(h: &dyn Harness, change: impl FnOnce(&mut QueuePolicy)) -> Self {
        let mut policy = QueuePolicy::named("default");
        change(&mut policy);
        let policy = Arc::new(policy);
        let store = h.store().await;
        store.register_queues(&[&policy.name]).await.expect("register");
        Self::on(store, policy)
    }

    /// Creates a relay on an existing store.
    #[must_use]
    pub fn on(store: Arc<dyn Store>, policy: Arc<QueuePolicy>) -> Self {
        let claimer = Mutex::new(store.batch_claimer(Arc::clone(&policy)));
        Self { store, policy, claimer, limits: None, remainder: Remainder::Claimable }
    }

    /// Limits the following claims, as a relay does for a slow sink.
    pub fn limit_claims(&mut self, rows: usize, rows_per_key: usize) {
        self.limits = Some(ClaimLimits::of(&self.policy).at_most(rows, rows_per_key));
    }

    /// Simulates a crash by discarding the claimer's state. Open claims remain in the database.
    pub fn crash(&mut self) {
        self.claimer = Mutex::new(self.store.batch_claimer(Arc::clone(&self.policy)));
    }

    /// Tries to claim once, without retrying.
    ///
    /// # Errors
    ///
    /// Returns any error from the store.
    pub async fn try_claim(&mut self) -> Result<Claimed, StoreError> {
        let claimer = self.claimer.get_mut().expect("the mutex is never locked, so it cannot be poisoned");
        let Some(limits) = self.limits else { return claimer.claim().await };
        let outcome = claimer.claim_within(limits).await?;
        self.remainder = outcome.remainder;
        Ok(outcome.claimed)
    }

    /// Returns what the last claim after [`Relay::limit_claims`] left in the queue.
    pub fn remainder(&self) -> Remainder {
        self.remainder
    }

    /// Claims events, retrying while the store is busy or reports a conflict.
    pub async fn claim(&mut self) -> Claimed {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.try_claim().await {
                Ok(Claimed::Busy) | Err(StoreError::Conflict(_)) => {
                    assert!(Instant::now() < deadline, "the queue is still busy after {RETRY_TIMEOUT:?}");
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Ok(other) => return other,
                Err(error) => panic!("claim: {error}"),
            }
        }
    }

    /// Claims events and asserts that the batch is neither empty nor larger than the policy allows.
    pub async fn rows(&mut self) -> Claim {
        match self.claim().await {
            Claimed::Rows(claim) => {
                assert!(!claim.events.is_empty(), "the claim has no events");
                assert!(claim.events.len() <= self.policy.batch as usize, "more rows than the batch allows");
                claim
            }
            other => panic!("expected rows, got {other:?}"),
        }
    }

    /// Claims events and asserts that they have exactly these labels, in this order.
    pub async fn expect(&mut self, expected: &[&str]) -> Claim {
        let claim = self.rows().await;
        assert_eq!(labels(&claim.events), expected);
        claim
    }

    /// Asserts that a claim returns no events.
    pub async fn expect_nothing(&mut self) -> Claimed {
        match self.claim().await {
            Claimed::Rows(claim) => panic!("expected nothing, got {:?}", labels(&claim.events)),
            other => other,
        }
    }

    /// Asserts that a claim returns [`Claimed::Held`].
    pub async fn expect_held(&mut self) {
        let claimed = self.expect_nothing().await;
        assert!(matches!(claimed, Claimed::Held), "expected Held, got {claimed:?}");
    }

    /// Asserts that a claim returns [`Claimed::Empty`], and returns the time until the next event is due.
    pub async fn expect_empty(&mut self) -> Option<Duration> {
        match self.expect_nothing().await {
            Claimed::Empty { next_due } => next_due,
            other => panic!("expected Empty, got {other:?}"),
        }
    }

    /// Asserts that a claim returns [`Claimed::Held`] or [`Claimed::Empty`]. Use this when both are valid,
    /// because the result depends on whether the relay's scan sees an in-flight event.
    pub async fn expect_held_or_empty(&mut self) {
        let claimed = self.expect_nothing().await;
        assert!(
            matches!(claimed, Claimed::Held | Claimed::Empty { .. }),
            "expected nothing, got {claimed:?}"
        );
    }

    /// Settles the claim and asserts that its lease was not lost.
    pub async fn settle(&self, claim: &Claim, verdicts: &[Verdict]) {
        assert_eq!(self.try_settle(claim, verdicts).await, Settled::Done);
    }

    /// Settles the claim, retrying on conflict, and returns the result.
    pub async fn try_settle(&self, claim: &Claim, verdicts: &[Verdict]) -> Settled {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.store.settle(&self.policy, claim, verdicts, 0).await {
                Ok(settled) => return settled,
                Err(StoreError::Conflict(_)) if Instant::now() < deadline => {}
                Err(error) => panic!("settle: {error}"),
            }
        }
    }

    /// Settles every event in the claim with the same verdict.
    pub async fn settle_all(&self, claim: &Claim, verdict: Verdict) {
        self.settle(claim, &vec![verdict; claim.events.len()]).await;
    }

    /// Settles every event in the claim as published.
    pub async fn publish(&self, claim: &Claim) {
        self.settle_all(claim, published()).await;
    }

    /// Claims and publishes until no event can be claimed. Returns the labels in delivery order.
    pub async fn drain(&mut self) -> Vec<String> {
        let mut delivered = Vec::new();
        while let Claimed::Rows(claim) = self.claim().await {
            delivered.extend(labels(&claim.events).into_iter().map(str::to_owned));
            self.publish(&claim).await;
        }
        delivered
    }

    /// Recovers all expired claims of the queue.
    pub async fn sweep(&self) -> Vec<Swept> {
        let mut swept = Vec::new();
        while let Some(one) = self.store.sweep(&self.policy).await.expect("sweep") {
            swept.push(one);
        }
        swept
    }
}
