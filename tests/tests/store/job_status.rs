//! Tests what the stores report about job queues: statistics, blocked keys, searches and event history.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::jobs::{JobReport, JobStatus, JobsClaimed, LeaseRequest, LeasedJob};
use outbox_store::stored_error::INTERRUPTED;
use outbox_store::{
    AdminStore, EventFilter, EventState, JobPolicy, JobQueueStats, OnFailed, OutstandingRow, OutstandingWork,
    Phase, RelayHeartbeat, Store,
};
use outbox_tests::contract::{NewRow, When, insert, row};
use outbox_tests::harness::{SqlHarness, each_engine};

const HOUR: Duration = Duration::from_hours(1);

/// The queue `default` as an ordered job queue with three attempts per job, where dead letters block.
struct Queue(Arc<dyn Store>);

impl Queue {
    async fn new(harness: &dyn SqlHarness, rows: &[NewRow]) -> Self {
        let (store, mut policy) = (harness.store().await, JobPolicy::default());
        (policy.max_retries, policy.on_failed) = (2, OnFailed::Block);
        store.jobs().replace_policy("default", None, Some(&policy)).await.unwrap();
        insert(harness, rows).await;
        Self(store)
    }

    fn admin(&self) -> &dyn AdminStore {
        self.0.admin()
    }

    async fn claim(&self, worker: &str) -> LeasedJob {
        let jobs = self.0.jobs();
        let mut claimer = jobs.job_claimer(&jobs.job_queues().await.unwrap()[0]).unwrap();
        for _ in 0..1000 {
            match claimer.claim_jobs(&[LeaseRequest::new(worker.into(), HOUR)], false).await.unwrap() {
                JobsClaimed::Jobs(mut jobs) => return jobs.remove(0),
                _ => claimer.wait(Duration::from_millis(20)).await,
            }
        }
        panic!("no job became claimable");
    }

    async fn report(&self, job: &LeasedJob, report: JobReport) {
        let replies = self.0.jobs().report(&[(job.token, report)]).await.unwrap();
        assert_eq!(replies[0].status, JobStatus::Ok);
    }

    async fn stats(&self) -> JobQueueStats {
        self.admin().job_stats().await.unwrap().remove(0)
    }

    async fn blocked_keys(&self) -> usize {
        let listed = self.admin().blocked_keys(10).await.unwrap().len();
        assert_eq!(self.0.stats().await.unwrap()[0].blocked_keys, listed as u64);
        listed
    }

    /// Returns the sorted labels of the matching jobs.
    async fn find(&self, window: u32, set: impl FnOnce(&mut EventFilter)) -> Vec<String> {
        let mut filter = EventFilter::default();
        set(&mut filter);
        let found = self.admin().find(&filter, window, window).await.unwrap().events;
        assert_eq!(self.admin().ids(&filter).await.unwrap().len(), found.len());
        let mut labels: Vec<_> = found.into_iter().filter_map(|job| job.event_type).collect();
        labels.sort();
        labels
    }
}

fn nack(permanent: bool) -> JobReport {
    JobReport::Nack { error: "no".to_owned(), permanent, delay: Some(HOUR) }
}

#[tokio::test]
async fn running_and_snoozed_jobs_are_healthy_until_a_lease_expires() {
    for harness in each_engine().await {
        let mut rows = vec![row("a", "a1"), row("b", "b1"), row("c", "c1").priority(1)];
        rows.extend((0..5).map(|_| row("z", "later").when(When::In(HOUR))));
        let queue = Queue::new(&*harness, &rows).await;
        let jobs = queue.stats().await;
        assert_eq!((jobs.due_for.is_some(), jobs.priority_ignored), (true, 1));

        let first = queue.claim("one").await.event.id;
        queue.claim("one").await;
        queue.report(&queue.claim("two").await, JobReport::Snooze { delay: Some(HOUR) }).await;
        let stats = queue.0.stats().await.unwrap().remove(0);
        assert_eq!((stats.pending, stats.processing, stats.oldest_pending_age), (6, 2, None));
        assert_eq!(queue.blocked_keys().await, 0);
        let jobs = queue.stats().await;
        assert_eq!((jobs.running, jobs.expired_leases, jobs.due_for), (2, 0, None));
        assert_eq!(
            (jobs.workers.len(), jobs.workers[0].name.as_str(), jobs.workers[0].running),
            (1, "one", 2)
        );
        let run = queue.admin().event_history(first).await.unwrap().unwrap().run.unwrap();
        assert_eq!((run.worker.as_str(), run.is_expired), ("one", false));
        // The delayed jobs fill the search window.
        assert_eq!(queue.find(2, |filter| filter.states = vec![EventState::InFlight]).await, ["a1", "b1"]);
        assert!(queue.find(99, |filter| filter.expired = true).await.is_empty());

        harness.expire_claims().await;
        let jobs = queue.stats().await;
        assert_eq!((jobs.running, jobs.expired_leases, jobs.longest_run, jobs.workers), (0, 2, None, vec![]));
        assert_eq!(queue.find(2, |filter| filter.expired = true).await, ["a1", "b1"]);
        assert_eq!(queue.find(2, |filter| (filter.expired, filter.ids) = (true, vec![first])).await, ["a1"]);
    }
}

#[tokio::test]
async fn a_job_is_not_due_while_it_waits_for_its_key() {
    for harness in each_engine().await {
        let queue = Queue::new(&*harness, &[row("a", "a1"), row("a", "a2"), row("a", "a3")]).await;
        let first = queue.claim("one").await;
        assert_eq!(queue.stats().await.due_for, None);
        // This claim parks the waiting jobs.
        insert(&*harness, &[row("b", "b1")]).await;
        queue.claim("one").await;
        assert_eq!(queue.stats().await.due_for, None);

        queue.report(&first, JobReport::Ack { result: None }).await;
        assert_eq!((queue.stats().await.due_for.is_some(), queue.blocked_keys().await), (true, 0));
        queue.report(&queue.claim("one").await, nack(true)).await;
        assert_eq!((queue.stats().await.due_for, queue.blocked_keys().await), (None, 1));
    }
}

#[tokio::test]
async fn counts_searches_and_rows_agree_on_each_phase() {
    for harness in each_engine().await {
        let rows = [row("a", "running"), row("b", "retrying"), row("c", "snoozed"), row("d", "failed")];
        let queue = Queue::new(&*harness, &rows).await;
        queue.claim("one").await;
        // The next claim parks this job.
        insert(&*harness, &[row("a", "behind")]).await;
        for report in [nack(false), JobReport::Snooze { delay: Some(HOUR) }, nack(true)] {
            queue.report(&queue.claim("one").await, report).await;
        }
        let later = |label, when| row(label, label).when(when);
        let rows = [row("e", "new"), later("due", When::Ago(HOUR)), later("delayed", When::In(HOUR * 2))];
        insert(&*harness, &rows).await;

        let expected =
            [&["behind", "due", "new"][..], &["delayed"], &["retrying"], &["snoozed"], &["running"]];
        let all = queue.admin().ids(&EventFilter::default()).await.unwrap();
        let counts = queue.admin().phase_counts("default", 99).await.unwrap();
        for ((phase, labels), count) in Phase::ALL.into_iter().zip(expected).zip(counts) {
            assert_eq!((count.phase, count.events, count.is_capped), (phase, labels.len() as u64, false));
            // With ids in the filter, the stores compare in Rust instead of SQL.
            for ids in [Vec::new(), all.clone()] {
                assert_eq!(
                    queue.find(99, |filter| (filter.phase, filter.ids) = (Some(phase), ids)).await,
                    labels
                );
            }
            let of_type = queue
                .find(99, |filter| (filter.phase, filter.event_type) = (Some(phase), Some("due".into())));
            assert_eq!(of_type.await.len(), usize::from(phase == Phase::Ready));
        }
        // The retrying and the snoozed job are due first, and fill the window.
        let delayed = queue.admin().phase_counts("default", 2).await.unwrap()[1];
        assert_eq!((delayed.events, delayed.is_capped), (0, true));
    }
}

#[tokio::test]
async fn attempts_left_follow_failures_and_losses() {
    for harness in each_engine().await {
        let rows = [
            row("a", "last").max_retries(1),
            row("b", "two"),
            row("c", "lost"),
            row("d", "new").max_retries(0),
        ];
        let queue = Queue::new(&*harness, &rows).await;
        for _ in 0..2 {
            queue.report(&queue.claim("one").await, nack(false)).await;
        }
        harness.set_counts(queue.claim("one").await.event.seq, 0, 2).await;
        queue.claim("one").await;
        assert_eq!((queue.stats().await.last_attempt, queue.blocked_keys().await), (2, 2));
        assert_eq!(queue.find(99, |filter| filter.attempts_left = Some(1)).await, ["last", "lost"]);
        assert_eq!(queue.find(99, |filter| filter.attempts_left = Some(2)).await, ["last", "lost", "two"]);
    }
}

#[tokio::test]
async fn workers_that_stopped_over_an_hour_ago_are_not_listed() {
    for harness in each_engine().await {
        let queue = Queue::new(&*harness, &[]).await;
        for (name, is_worker, has_stopped) in
            [("crashed", true, false), ("cron", true, true), ("relay", false, true)]
        {
            let mut process =
                RelayHeartbeat::new(name.to_owned(), String::new(), std::time::SystemTime::now().into());
            (process.report, process.has_stopped) = (format!(r#"{{"is_worker":{is_worker}}}"#), has_stopped);
            queue.admin().write_heartbeat(&process).await.unwrap();
        }
        assert_eq!(queue.admin().relays().await.unwrap().len(), 3);
        let two_hours = if harness.concurrent_writers() { "interval '2 hours'" } else { "7200000" };
        harness.sql(&format!("update outbox_relays set seen_at = seen_at - {two_hours}")).await;
        let listed = queue.admin().relays().await.unwrap();
        assert_eq!(listed.iter().map(|process| &process.relay).collect::<Vec<_>>(), ["crashed", "relay"]);
    }
}

#[tokio::test]
async fn the_oldest_work_of_each_kind_is_found() {
    for harness in each_engine().await {
        let heads = ["running", "failed", "retried", "snoozed", "done"];
        let mut rows: Vec<_> = heads.iter().chain(&heads).map(|key| row(key, key)).collect();
        rows.push(row("later", "later").when(When::In(HOUR)));
        let queue = Queue::new(&*harness, &rows).await;
        let work = async || queue.admin().outstanding("default", &[]).await.unwrap();
        let key = |row: Option<OutstandingRow>| row.map(|row| row.key.1).unwrap_or_default();
        let mut found = work().await;
        assert!(found.ready_unchanged_for.take().is_some());
        assert_eq!((key(found.ready.take()), found), ("running".to_owned(), OutstandingWork::default()));

        let mut jobs = Vec::new();
        for _ in heads {
            jobs.push(queue.claim("one").await);
        }
        // This claim parks the waiting jobs.
        insert(&*harness, &[row("last", "last")]).await;
        let last = queue.claim("one").await;
        let age = queue.0.stats().await.unwrap()[0].oldest_pending_age;
        assert!(age.is_some(), "the jobs behind a running job are not waiting");
        queue.report(&jobs[1], nack(true)).await;
        queue.report(&jobs[2], nack(false)).await;
        queue.report(&jobs[3], JobReport::Snooze { delay: Some(HOUR) }).await;
        let found = work().await;
        assert_eq!((found.since_delivery, found.several_failed_within), (None, None));
        assert_eq!(
            [found.ready, found.due, found.unblocked, found.stranded, found.snoozed].map(key),
            [""; 5]
        );
        let blockers = [found.running_blocker, found.failed_blocker, found.other_blocker, found.retried];
        assert_eq!(blockers[0].as_ref().map(|row| row.count), Some(2));
        assert_eq!(blockers.map(key), ["running", "failed", "retried", "retried"]);

        queue.report(&jobs[4], JobReport::Ack { result: None }).await;
        queue.report(&last, nack(false)).await;
        harness.forget_claims().await;
        let found = work().await;
        assert!(found.since_delivery.is_some() && found.several_failed_within.is_none(), "{found:?}");
        let kinds = [found.unblocked, found.stranded, found.polling, found.returned];
        assert_eq!(kinds.map(key), ["done", "running", "snoozed", ""]);

        // A lease clears held_since.
        let hour = if harness.concurrent_writers() { "interval '1 hour'" } else { "3600000" };
        harness.sql("update outbox_tasks set held_since = null, status = 'PROCESSING' where held_since is not null").await;
        harness.sql(&format!("update outbox_ages set first_at = first_at - {hour}")).await;
        harness.sql(&format!("update outbox_snoozes set count = 3, reason = '{INTERRUPTED}'")).await;
        assert_eq!(key(work().await.returned), "snoozed", "a run has interrupted the report");
    }
}

#[tokio::test]
async fn later_activity_does_not_reset_the_age_of_waiting_work() {
    for harness in each_engine().await {
        let hour = if harness.concurrent_writers() { "interval '1 hour'" } else { "3600000" };
        let queue =
            Queue::new(&*harness, &[row("a", "1"), row("a", "2"), row("a", "3"), row("a", "4")]).await;
        let backlog_size =
            async || queue.admin().backlog_size("default", HOUR / 2, HOUR).await.unwrap().unwrap();
        let first = queue.claim("one").await;
        // This claim parks the waiting jobs.
        insert(&*harness, &[row("b", "other"), row("c", "later").when(When::In(HOUR))]).await;
        let other = queue.claim("one").await;
        queue.report(&other, JobReport::Ack { result: None }).await;
        assert_eq!(backlog_size().await, 0);
        harness.sql(&format!("update outbox_tasks set created_at = created_at - 2 * {hour}, updated_at = updated_at - {hour}")).await;
        assert_eq!(backlog_size().await, 3);

        queue.report(&first, JobReport::Ack { result: None }).await;
        let second = queue.claim("one").await;
        assert_eq!(backlog_size().await, 2);
        let work = queue.admin().outstanding("default", &[]).await.unwrap();
        let is_an_hour = |age: Option<Duration>| age.is_some_and(|age| (HOUR..HOUR * 3 / 2).contains(&age));
        assert!(is_an_hour(work.blocked.as_ref().map(|row| row.age)), "{work:?}");
        assert!(is_an_hour(queue.0.stats().await.unwrap()[0].oldest_pending_age));
        assert!(work.running_blocker.unwrap().age < HOUR / 2, "the new job has not held up its key for long");

        // The time in retries starts with the first failure, and includes later attempts.
        queue
            .report(
                &second,
                JobReport::Nack { error: "no".to_owned(), permanent: false, delay: Some(Duration::ZERO) },
            )
            .await;
        assert!(queue.admin().outstanding("default", &[]).await.unwrap().retried.unwrap().age < HOUR / 2);
        harness.sql(&format!("update outbox_ages set first_at = first_at - {hour}")).await;
        let second = queue.claim("one").await;
        queue.report(&second, nack(false)).await;
        let work = queue.admin().outstanding("default", &[]).await.unwrap();
        let ages = [&work.retried, &work.other_blocker]
            .map(|row| row.as_ref().map(|row| row.age + Duration::from_secs(1)));
        assert!(ages.into_iter().all(is_an_hour), "{work:?}");
    }
}
