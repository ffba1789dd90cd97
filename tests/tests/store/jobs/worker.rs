//! A simulated worker that lets a test claim jobs and report on them one step at a time.

use std::sync::Arc;
use std::time::Duration;

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::jobs::{
    JobClaimer, JobQueue, JobReport, JobStatus, JobStore, JobToken, JobsClaimed, LeaseRequest, LeasedJob,
    Reply,
};
use outbox_store::{Claimed, JobPolicy, QueuePolicy, Store, StoreError};
use outbox_tests::contract::{Harness, NewRow, row};

pub(crate) const HOUR: Duration = Duration::from_hours(1);
pub(crate) const ACK: JobReport = JobReport::Ack { result: None };
pub(crate) const SNOOZE: JobReport = JobReport::Snooze { delay: Some(HOUR) };
pub(crate) const REQUEUE: JobReport = JobReport::Snooze { delay: Some(Duration::ZERO) };
/// How many claims in a row may be busy before the test fails.
pub(crate) const MAX_BUSY_CLAIMS: usize = 1000;

pub(crate) fn nack(permanent: bool) -> JobReport {
    JobReport::Nack { error: "nack".to_owned(), permanent, delay: Some(HOUR) }
}

/// Creates a job without a key.
pub(crate) fn keyless(label: &str) -> NewRow {
    NewRow { aggregate_type: KEYLESS_JOB_TYPE.to_owned(), ..row(label, label) }
}

pub(crate) fn labels(jobs: &[LeasedJob]) -> Vec<&str> {
    jobs.iter().map(|job| job.event.event_type.as_deref().unwrap_or("")).collect()
}

pub(crate) struct Worker {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) policy: QueuePolicy,
    pub(crate) claimer: Box<dyn JobClaimer>,
    /// The number of claims so far, including busy ones.
    pub(crate) claims: usize,
}

impl Worker {
    /// Creates a worker for the queue `default`, with the default policy.
    pub(crate) async fn new(h: &dyn Harness) -> Self {
        Self::declare(h.store().await, "default", &JobPolicy::default()).await
    }

    /// Stores `policy` unless the queue already has one, and creates a worker that expects `policy`.
    pub(crate) async fn declare(store: Arc<dyn Store>, queue: &str, policy: &JobPolicy) -> Self {
        let jobs = store.jobs();
        jobs.replace_policy(queue, None, Some(policy)).await.expect("store the policy");
        let claimer = jobs.job_claimer(&JobQueue::new(queue.to_owned(), policy.to_json())).expect("claimer");
        Self { store, policy: policy.for_queue(queue), claimer, claims: 0 }
    }

    /// Replaces the stored policy, and claims with the new one from then on.
    pub(crate) async fn replace_policy(&mut self, policy: &JobPolicy) {
        let (name, queues) = (&self.policy.name, self.jobs().job_queues().await.expect("job queues"));
        let stored = queues.iter().find(|queue| queue.name == *name).map(|queue| queue.policy_json.as_str());
        self.jobs().replace_policy(name, stored, Some(policy)).await.expect("replace the policy");
        *self = Self::declare(Arc::clone(&self.store), name, policy).await;
    }

    pub(crate) fn jobs(&self) -> &dyn JobStore {
        self.store.jobs()
    }

    /// Tries once to claim up to `max` jobs. A conflict counts as a busy queue.
    pub(crate) async fn try_claim(&mut self, max: usize, defer_suspects: bool) -> JobsClaimed {
        self.claims += 1;
        let requests = vec![LeaseRequest::new("worker".into(), HOUR); max];
        match self.claimer.claim_jobs(&requests, defer_suspects).await {
            Err(StoreError::Conflict(_)) => JobsClaimed::Nothing(Claimed::Busy),
            claimed => claimed.expect("claim"),
        }
    }

    /// Claims up to `max` jobs, retrying while the queue is busy or a job has just become due.
    pub(crate) async fn claim(&mut self, max: usize) -> Vec<LeasedJob> {
        for attempt in 0..MAX_BUSY_CLAIMS {
            match self.try_claim(max, false).await {
                JobsClaimed::Jobs(jobs) => return jobs,
                // Another worker may be waiting for the CPU while it holds the queue lock.
                JobsClaimed::Nothing(Claimed::Busy) if attempt >= MAX_BUSY_CLAIMS / 2 => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                JobsClaimed::Nothing(Claimed::Busy | Claimed::Empty { next_due: Some(Duration::ZERO) }) => {}
                JobsClaimed::Nothing(_) | JobsClaimed::Limited(_) => return Vec::new(),
                other => panic!("expected jobs, got {other:?}"),
            }
        }
        panic!("the queue is still busy");
    }

    /// Asserts that exactly the jobs with these labels can be claimed, and returns their tokens. List the
    /// labels in `seq` order.
    pub(crate) async fn expect<const N: usize>(&mut self, labels: [&str; N]) -> [JobToken; N] {
        let mut jobs = Vec::new();
        while let claimed @ [_, ..] = &self.claim(N + 1).await[..] {
            jobs.extend_from_slice(claimed);
        }
        jobs.sort_by_key(|job| job.event.seq);
        assert_eq!(self::labels(&jobs), labels);
        std::array::from_fn(|index| jobs[index].token)
    }

    /// Acks jobs, and claims up to as many in the same transaction if the store can.
    pub(crate) async fn ack_and_claim(&mut self, tokens: &[JobToken]) -> (Vec<Reply>, Vec<LeasedJob>) {
        let acks: Vec<_> = tokens.iter().map(|&token| (token, ACK)).collect();
        let requests = vec![LeaseRequest::new("worker".into(), HOUR); tokens.len()];
        match self.claimer.ack_and_claim(&acks, &requests, false).await {
            Ok(None) | Err(StoreError::Conflict(_)) => {
                (self.jobs().report(&acks).await.expect("report"), Vec::new())
            }
            result => result.expect("ack and claim").expect("a result"),
        }
    }

    pub(crate) async fn try_report(&self, token: JobToken, report: JobReport) -> JobStatus {
        self.jobs().report(&[(token, report)]).await.expect("report")[0].status
    }

    /// Sends a report and asserts that it was recorded.
    pub(crate) async fn report(&self, token: JobToken, report: JobReport) {
        assert_eq!(self.try_report(token, report).await, JobStatus::Ok);
    }

    /// Recovers one expired claim, and returns whether there was one.
    pub(crate) async fn sweep(&self) -> bool {
        self.store.sweep(&self.policy).await.expect("sweep").is_some()
    }
}
