//! Wraps a store to record what a claim loop does, and to lengthen its waits.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::jobs::{
    FinishedJob, JobClaimer, JobQueue, JobReport, JobStore, JobToken, JobsClaimed, LeaseRequest,
    PolicyChange, Reply,
};
use outbox_store::{
    Claim, ClaimLimits, ClaimOutcome, Claimed, Claimer, JobPolicy, QueuePolicy, QueueStats, SchemaState,
    Settled, Store, StoreError, Swept, Verdict, WalCheckpoint,
};
use outbox_tests::contract::labels;
use tokio_util::sync::CancellationToken;

type Result<T> = std::result::Result<T, StoreError>;

pub(super) const HOUR: Duration = Duration::from_hours(1);

/// A wait of this length is the fallback poll. It lasts an hour instead.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A claim interval of this length lasts an hour instead, or until [`Observer::interval_end`] is cancelled.
pub(super) const LONG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Working,
    InLongInterval,
    Waiting,
}

/// What one claim loop has done so far.
#[derive(Debug, Default)]
pub(super) struct Activity {
    pub(super) phase: Phase,
    pub(super) claims: usize,
    /// The claims that followed a claim with events, although no wait had ended in between.
    pub(super) unprompted_claims: usize,
    /// The labels of each claim that returned events, separated by spaces.
    pub(super) batches: Vec<String>,
}

#[derive(Default)]
pub(super) struct Observer {
    activity: Mutex<Activity>,
    /// No claim runs while a test holds this lock.
    pub(super) claim_gate: tokio::sync::Mutex<()>,
    pub(super) interval_end: CancellationToken,
}

impl Observer {
    pub(super) fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().expect("activity")
    }

    async fn wait(&self, wait: impl Future<Output = ()>) {
        self.activity().phase = Phase::Waiting;
        wait.await;
        self.activity().phase = Phase::Working;
    }
}

fn without_poll(wait: Duration) -> Duration {
    if wait >= POLL_INTERVAL { HOUR } else { wait }
}

struct ObservedClaimer {
    inner: Box<dyn Claimer>,
    observer: Arc<Observer>,
    /// Whether the last claim returned events, and no wait has ended since.
    has_just_claimed: bool,
}

#[async_trait]
impl Claimer for ObservedClaimer {
    async fn claim(&mut self) -> Result<Claimed> {
        unreachable!("the relay always passes limits")
    }

    async fn claim_within(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome> {
        self.observer.activity().phase = Phase::Working;
        let _gate = self.observer.claim_gate.lock().await;
        let claimed = self.inner.claim_within(limits).await;
        let mut activity = self.observer.activity();
        activity.claims += 1;
        activity.unprompted_claims += usize::from(std::mem::take(&mut self.has_just_claimed));
        if let Ok(ClaimOutcome { claimed: Claimed::Rows(claim), .. }) = &claimed {
            activity.batches.push(labels(&claim.events).join(" "));
            self.has_just_claimed = true;
        }
        claimed
    }

    async fn wait(&mut self, at_most: Duration) {
        self.observer.wait(self.inner.wait(without_poll(at_most))).await;
        self.has_just_claimed = false;
    }

    async fn linger(&mut self, interval: Duration) {
        if interval != LONG_INTERVAL {
            return self.inner.linger(interval).await;
        }
        self.observer.activity().phase = Phase::InLongInterval;
        self.observer.interval_end.run_until_cancelled(self.inner.linger(HOUR)).await;
        self.observer.activity().phase = Phase::Working;
    }

    fn hears_settles(&self) -> bool {
        self.inner.hears_settles()
    }
}

/// Its acks claim nothing.
struct ObservedJobClaimer {
    inner: Box<dyn JobClaimer>,
    observer: Arc<Observer>,
}

#[async_trait]
impl JobClaimer for ObservedJobClaimer {
    async fn claim_jobs(&mut self, requests: &[LeaseRequest], defer_suspects: bool) -> Result<JobsClaimed> {
        self.observer.activity().phase = Phase::Working;
        let claimed = self.inner.claim_jobs(requests, defer_suspects).await;
        self.observer.activity().claims += 1;
        claimed
    }

    fn skip_claim(&mut self, poll_interval: Duration) -> Option<Duration> {
        self.inner.skip_claim(without_poll(poll_interval))
    }

    async fn wait(&mut self, at_most: Duration) {
        self.observer.wait(self.inner.wait(without_poll(at_most))).await;
    }
}

/// This store has no administrative interface, so no heartbeat is written that could wake a claimer.
pub(super) struct ObservedStore {
    pub(super) inner: Arc<dyn Store>,
    pub(super) observer: Arc<Observer>,
}

impl ObservedStore {
    fn inner_jobs(&self) -> &dyn JobStore {
        self.inner.jobs().expect("the store supports jobs")
    }
}

#[async_trait]
impl JobStore for ObservedStore {
    async fn job_queues(&self) -> Result<Vec<JobQueue>> {
        self.inner_jobs().job_queues().await
    }

    async fn replace_policy(
        &self,
        queue: &str,
        expected: Option<&str>,
        policy: Option<&JobPolicy>,
    ) -> Result<PolicyChange> {
        self.inner_jobs().replace_policy(queue, expected, policy).await
    }

    fn job_claimer(&self, queue: &JobQueue) -> Result<Box<dyn JobClaimer>> {
        let (inner, observer) = (self.inner_jobs().job_claimer(queue)?, Arc::clone(&self.observer));
        Ok(Box::new(ObservedJobClaimer { inner, observer }))
    }

    async fn report(&self, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>> {
        self.inner_jobs().report(reports).await
    }

    async fn take_sql_acks(&self, queue: &str, limit: u32) -> Result<Vec<FinishedJob>> {
        self.inner_jobs().take_sql_acks(queue, limit).await
    }
}

/// Implements [`Store`], and forwards the listed asynchronous methods.
macro_rules! impl_store {
    ($($method:ident($($name:ident: $type:ty),*) $(-> $output:ty)?;)*) => {
        #[async_trait]
        impl Store for ObservedStore {
            fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
                let (inner, observer) = (self.inner.claimer(policy), Arc::clone(&self.observer));
                Box::new(ObservedClaimer { inner, observer, has_just_claimed: false })
            }

            fn jobs(&self) -> Option<&dyn JobStore> {
                Some(self)
            }

            fn longest_call(&self) -> Duration {
                self.inner.longest_call()
            }

            $(async fn $method(&self, $($name: $type),*) $(-> $output)? {
                self.inner.$method($($name),*).await
            })*
        }
    };
}

impl_store! {
    schema_state() -> Result<SchemaState>;
    migrate() -> Result<Vec<i64>>;
    register_queues(queues: &[&str]) -> Result<()>;
    settle(policy: &QueuePolicy, claim: &Claim, verdicts: &[Verdict]) -> Result<Settled>;
    settle_part(policy: &QueuePolicy, part: &Claim, verdicts: &[Verdict], rest: usize) -> Result<Settled>;
    sweep(policy: &QueuePolicy) -> Result<Option<Swept>>;
    recover_orphans(policy: &QueuePolicy) -> Result<u64>;
    purge(policy: &QueuePolicy, limit: u32) -> Result<u64>;
    checkpoint() -> Result<Option<WalCheckpoint>>;
    stats() -> Result<Vec<QueueStats>>;
    set_paused(queue: &str, paused: bool) -> Result<()>;
    ping() -> Result<()>;
    close();
}
