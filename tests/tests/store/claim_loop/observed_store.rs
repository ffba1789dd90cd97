//! Wraps a store to record what a claim loop does, and to lengthen its waits.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::adoption::AdoptionStore;
use outbox_store::jobs::{
    FinishedJob, JobClaimer, JobQueue, JobReport, JobStore, JobToken, JobsClaimed, LeaseRequest, LeasedJob,
    PolicyChange, Reply,
};
use outbox_store::limits::QueueLimits;
use outbox_store::routing::RoutingStore;
use outbox_store::schedules::ScheduleStore;
use outbox_store::sources::SourceStore;
use outbox_store::{
    AdminStore, Claim, ClaimLimits, ClaimOutcome, Claimed, Claimer, JobPolicy, OrphansFrom, PurgeBatch,
    PurgeCursor, QueuePolicy, QueueStats, SchemaState, Settled, Store, StoreError, Swept, Verdict,
    WalCheckpoint,
};
use outbox_tests::contract::labels;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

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
    /// How often the policies of all job queues were read.
    pub(super) policy_reads: usize,
    /// For each search for jobs that were acked with SQL, the value of `policy_reads` at that time.
    pub(super) sql_ack_searches: Vec<usize>,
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
    async fn claim(&mut self, limits: ClaimLimits) -> Result<ClaimOutcome> {
        self.observer.activity().phase = Phase::Working;
        let _gate = self.observer.claim_gate.lock().await;
        let claimed = self.inner.claim(limits).await;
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

    async fn ack_and_claim(
        &mut self,
        _acks: &[(JobToken, JobReport)],
        _requests: &[LeaseRequest],
        _defer_suspects: bool,
    ) -> Result<Option<(Vec<Reply>, Vec<LeasedJob>)>> {
        Ok(None)
    }

    fn skip_claim(&mut self, poll_interval: Duration) -> Option<Duration> {
        self.inner.skip_claim(without_poll(poll_interval))
    }

    async fn wait(&mut self, at_most: Duration) {
        self.observer.wait(self.inner.wait(without_poll(at_most))).await;
    }
}

pub(super) struct ObservedStore {
    pub(super) inner: Arc<dyn Store>,
    pub(super) observer: Arc<Observer>,
}

#[async_trait]
impl JobStore for ObservedStore {
    async fn job_queues(&self) -> Result<Vec<JobQueue>> {
        self.observer.activity().policy_reads += 1;
        self.inner.jobs().job_queues().await
    }

    async fn replace_policy(
        &self,
        queue: &str,
        expected: Option<&str>,
        policy: Option<&JobPolicy>,
    ) -> Result<PolicyChange> {
        self.inner.jobs().replace_policy(queue, expected, policy).await
    }

    fn job_claimer(&self, queue: &JobQueue) -> Result<Box<dyn JobClaimer>> {
        let (inner, observer) = (self.inner.jobs().job_claimer(queue)?, Arc::clone(&self.observer));
        Ok(Box::new(ObservedJobClaimer { inner, observer }))
    }

    async fn report(&self, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>> {
        self.inner.jobs().report(reports).await
    }

    async fn take_sql_acks(&self, queue: &str, limit: u32) -> Result<Vec<FinishedJob>> {
        let policy_reads = self.observer.activity().policy_reads;
        self.observer.activity().sql_ack_searches.push(policy_reads);
        self.inner.jobs().take_sql_acks(queue, limit).await
    }

    fn quoted_schema(&self) -> Option<String> {
        self.inner.jobs().quoted_schema()
    }
}

/// Implements [`Store`], and forwards the listed methods.
macro_rules! impl_store {
    (
        { $($getter:ident() -> $result:ty;)* }
        async { $($method:ident($($name:ident: $type:ty),*) $(-> $output:ty)?;)* }
    ) => {
        #[async_trait]
        impl Store for ObservedStore {
            fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
                let (inner, observer) = (self.inner.claimer(policy), Arc::clone(&self.observer));
                Box::new(ObservedClaimer { inner, observer, has_just_claimed: false })
            }

            fn jobs(&self) -> &dyn JobStore {
                self
            }

            $(fn $getter(&self) -> $result {
                self.inner.$getter()
            })*

            $(async fn $method(&self, $($name: $type),*) $(-> $output)? {
                self.inner.$method($($name),*).await
            })*
        }
    };
}

impl_store! {
    {
        admin() -> &dyn AdminStore;
        schedules() -> &dyn ScheduleStore;
        routing() -> &dyn RoutingStore;
        sources() -> &dyn SourceStore;
        adoptions() -> &dyn AdoptionStore;
        in_place() -> Result<()>;
        longest_call() -> Duration;
    }
    async {
        schema_state() -> Result<SchemaState>;
        migrate() -> Result<Vec<i64>>;
        register_queues(queues: &[&str]) -> Result<()>;
        settle(policy: &QueuePolicy, claim: &Claim, verdicts: &[Verdict], rest: usize) -> Result<Settled>;
        snooze_errors(ids: &[Uuid]) -> Result<HashMap<Uuid, String>>;
        sweep(policy: &QueuePolicy) -> Result<Option<Swept>>;
        recover_some_orphans(policy: &QueuePolicy, from: &OrphansFrom) -> Result<(u64, Option<OrphansFrom>)>;
        purge(policy: &QueuePolicy, limit: u32) -> Result<u64>;
        purge_batch(policy: &QueuePolicy, from: &PurgeCursor, limit: u32) -> Result<PurgeBatch>;
        checkpoint() -> Result<Option<WalCheckpoint>>;
        stats() -> Result<Vec<QueueStats>>;
        set_paused(queue: &str, paused: bool) -> Result<()>;
        set_limits(queue: &str, limits: QueueLimits) -> Result<bool>;
        return_tokens(queue: &str, unsent: u32) -> Result<bool>;
        setup_problems() -> Result<Vec<String>>;
        reopen(relay: &str) -> Result<Arc<dyn Store>>;
        ping() -> Result<()>;
        close();
    }
}
