//! Tests that the claim loop of a job queue skips the claim after a job only if that claim would find nothing.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::jobs::dispatch::{ClaimRequest, ClaimedJob, DispatchTasks, Dispatcher};
use outbox_runtime::jobs::policy::Declaration;
use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use outbox_store::{JobPolicy, Ordering};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::contract::{NewRow, When, insert, row};
use outbox_tests::harness::SqlHarness;
use tokio::time::{sleep, timeout};

use super::fixture::{DELAY, ORDERINGS, QUIET_TIME, SERIES_LENGTH, disable_other_wake_ups};
use super::observed_store::{HOUR, ObservedStore, Observer, Phase};
use crate::engines::on_each_postgres;
use crate::jobs::worker::{ACK, REQUEUE, Worker, keyless};

struct Fixture<'a> {
    h: &'a dyn SqlHarness,
    policy: JobPolicy,
    observer: Arc<Observer>,
    dispatcher: Arc<Dispatcher>,
    _tasks: DispatchTasks,
}

async fn on_each_queue(test: impl AsyncFn(&Fixture<'_>)) {
    for ordering in ORDERINGS {
        on_queue(ordering, &test).await;
    }
}

async fn on_queue(ordering: Ordering, test: &impl AsyncFn(&Fixture<'_>)) {
    on_each_postgres(async |h| {
        let h: &dyn SqlHarness = h;
        disable_other_wake_ups(h).await;
        let (mut policy, observer) = (JobPolicy::default(), Arc::<Observer>::default());
        (policy.ordering, policy.lease) = (ordering, HOUR * 3);
        let store = Arc::new(ObservedStore { inner: h.store().await, observer: Arc::clone(&observer) });
        let queues = [("default".to_owned(), Declaration::Policy(Box::new(policy.clone())))];
        let (dispatcher, tasks) = Dispatcher::start(store, "process", &queues).await.unwrap();
        let fixture = Fixture { h, policy, observer, dispatcher, _tasks: tasks };
        let result = timeout(HANG_TIMEOUT, test(&fixture)).await;
        assert!(result.is_ok(), "timed out: {ordering:?}, {:?}", fixture.observer.activity());
    })
    .await;
}

impl Fixture<'_> {
    async fn claim(&self, wait: Duration) -> Option<ClaimedJob> {
        let mut request = ClaimRequest::new("worker".into(), 1);
        request.wait = wait;
        self.dispatcher.claim("default", request).await.unwrap().jobs.pop()
    }

    async fn expect(&self, label: &str, wait: Duration) -> JobToken {
        let job = self.claim(wait).await.expect(label);
        assert_eq!(job.event.event_type.as_deref(), Some(label));
        job.token
    }

    /// Runs `action` once a request is waiting, and returns the job that the request then gets.
    async fn expect_after(&self, label: &str, action: impl Future<Output = ()>) -> JobToken {
        let mut claim = pin!(self.expect(label, HOUR));
        tokio::select! {
            _ = &mut claim => panic!("{label} was claimed too early"),
            () = self.until_asleep() => action.await,
        }
        claim.await
    }

    /// Commits a row while a request is waiting, so that its claim leaves nothing.
    async fn start(&self, row: NewRow) -> JobToken {
        let label = row.event_type.clone().unwrap();
        self.expect_after(&label, async { drop(insert(self.h, &[row]).await) }).await
    }

    async fn report(&self, token: JobToken, report: JobReport) {
        assert_eq!(self.dispatcher.report(vec![(token, report)]).await.unwrap(), [JobStatus::Ok]);
    }

    /// Requeues a job through another process, which sends no notification.
    async fn requeue_elsewhere(&self, token: JobToken) {
        self.h.store().await.jobs().report(&[(token, REQUEUE)]).await.unwrap();
    }

    /// Runs isolated jobs until each job of a series has cost exactly one claim. A busy machine can add claims for
    /// any one job, and the first claims back off from the shortcuts.
    async fn until_each_job_costs_one_claim(&self, acks_while_waiting: bool) {
        let (mut previous, mut series) = (self.start(keyless("first")).await, 0);
        while series < SERIES_LENGTH {
            let before = self.claims();
            if acks_while_waiting {
                let ack_and_insert = async {
                    self.report(previous, ACK).await;
                    self.until_asleep().await;
                    insert(self.h, &[keyless("next")]).await;
                };
                previous = self.expect_after("next", ack_and_insert).await;
            } else {
                self.report(previous, ACK).await;
                previous = self.start(keyless("next")).await;
            }
            series = if self.claims() == before + 1 { series + 1 } else { 0 };
        }
    }

    /// Runs a job whose claim leaves nothing, with a claimer that has been skipping claims.
    async fn start_isolated_job(&self) -> JobToken {
        self.until_each_job_costs_one_claim(false).await;
        self.start(keyless("isolated")).await
    }

    fn claims(&self) -> usize {
        self.observer.activity().claims
    }

    async fn until_asleep(&self) {
        loop {
            let before = self.claims();
            sleep(QUIET_TIME).await;
            if self.claims() == before && self.observer.activity().phase == Phase::Waiting {
                return;
            }
        }
    }
}

#[tokio::test]
async fn an_isolated_job_costs_one_claim() {
    for acks_while_waiting in [false, true] {
        on_each_queue(async |f| f.until_each_job_costs_one_claim(acks_while_waiting).await).await;
    }
}

#[tokio::test]
async fn a_job_that_is_brought_forward_wakes_a_waiting_request() {
    on_each_queue(async |f| {
        for job in [keyless("urgent").priority(1), row("A", "keyed")] {
            let (id, label) = (job.id, job.event_type.clone().unwrap());
            insert(f.h, &[job.when(When::In(HOUR))]).await;
            let bring_forward = async {
                let mut transaction = f.h.begin().await;
                assert!(transaction.reschedule_job(id, Duration::ZERO.into()).await);
                transaction.commit().await;
            };
            f.expect_after(&label, bring_forward).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_job_that_commits_between_two_requests_is_claimed() {
    on_each_queue(async |f| {
        f.start_isolated_job().await;
        insert(f.h, &[keyless("next")]).await;
        f.expect("next", HOUR).await;
    })
    .await;
}

#[tokio::test]
async fn a_job_that_the_last_claim_left_is_claimed() {
    on_each_queue(async |f| {
        f.start_isolated_job().await;
        f.expect_after("1", async { drop(insert(f.h, &["1", "2"].map(keyless)).await) }).await;
        f.expect("2", HOUR).await;
    })
    .await;
}

#[tokio::test]
async fn a_job_that_becomes_due_after_the_last_claim_is_claimed() {
    on_each_queue(async |f| {
        f.start_isolated_job().await;
        let rows = [keyless("ready"), keyless("delayed").when(When::In(DELAY))];
        let mut labels = Vec::new();
        let claims = async {
            for _ in &rows {
                labels.extend(f.claim(HOUR).await.unwrap().event.event_type);
            }
        };
        tokio::join!(claims, async {
            f.until_asleep().await;
            insert(f.h, &rows).await
        });
        labels.sort();
        assert_eq!(labels, ["delayed", "ready"]);
    })
    .await;
}

#[tokio::test]
async fn a_job_that_is_retried_or_requeued_is_claimed_again() {
    let nack = JobReport::Nack { error: "failed".to_owned(), permanent: false, delay: Some(DELAY) };
    for report in [nack, REQUEUE] {
        on_each_queue(async |f| {
            let token = f.start_isolated_job().await;
            f.report(token, report.clone()).await;
            f.expect("isolated", HOUR).await;
        })
        .await;
    }
}

#[tokio::test]
async fn the_ack_of_a_job_with_a_key_starts_its_parked_follower() {
    on_queue(Ordering::Key, &async |f| {
        let first = f.start(row("A", "A1")).await;
        insert(f.h, &[row("A", "A2")]).await;
        // A new worker starts with the general claim, which parks the follower.
        Worker::declare(f.h.store().await, "default", &f.policy).await.expect([]).await;
        f.start_isolated_job().await;
        f.report(first, ACK).await;
        f.expect("A2", HOUR).await;
    })
    .await;
}

#[tokio::test]
async fn a_request_ends_only_after_a_claim() {
    for wait in [Duration::ZERO, DELAY] {
        on_each_queue(async |f| {
            let token = f.start_isolated_job().await;
            f.requeue_elsewhere(token).await;
            f.expect("isolated", wait).await;
        })
        .await;
    }
}

#[tokio::test]
async fn the_claim_after_an_empty_one_is_not_skipped() {
    on_each_queue(async |f| {
        let token = f.start_isolated_job().await;
        assert!(f.claim(Duration::ZERO).await.is_none());
        f.requeue_elsewhere(token).await;
        f.expect("isolated", HOUR).await;
    })
    .await;
}
