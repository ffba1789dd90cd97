//! Tests that a queue resumes after the database's clock was ahead and has been corrected.

use std::time::Duration;

use outbox_store::jobs::JobsClaimed;
use outbox_store::{JobPolicy, RateLimit};
use outbox_tests::contract::{Harness, Relay, When, insert, retry, row};
use outbox_tests::harness::SqlHarness;

use crate::engines::{on_each_engine, on_each_postgres};
use crate::jobs::worker::Worker;

/// SQLite reads this as a day in milliseconds, and PostgreSQL as 1,000 days in seconds.
const STEP: &str = "'86400000'";

#[tokio::test]
async fn a_rate_limit_waits_for_at_most_one_bucket() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let mut policy = JobPolicy::default();
        policy.rate_limit = Some(RateLimit::per_second(1));
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        assert_eq!(worker.claim(1).await.len(), 1);
        h.sql(&format!("UPDATE outbox_limits SET bucket_full_at = bucket_full_at + {STEP}")).await;

        let JobsClaimed::Limited(wait) = worker.try_claim(1, false).await else {
            panic!("expected no token")
        };
        assert!(wait <= Duration::from_millis(1001), "{wait:?}");
        tokio::time::sleep(wait + Duration::from_millis(2)).await;
        assert_eq!(worker.claim(1).await.len(), 1);
    })
    .await;
}

#[tokio::test]
async fn a_large_burst_waits_for_one_token_and_is_not_refilled() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let mut policy = JobPolicy::default();
        (policy.rate_limit, policy.rate_burst) = (Some(RateLimit::per_minute(1)), Some(100));
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        assert_eq!(worker.claim(1).await.len(), 1);
        insert(h, &[row("B", "B1")]).await;
        h.sql(&format!("UPDATE outbox_limits SET bucket_full_at = bucket_full_at + {STEP}")).await;

        let JobsClaimed::Limited(wait) = worker.try_claim(1, false).await else {
            panic!("expected no token")
        };
        assert!((30..=60).contains(&wait.as_secs()), "{wait:?}");
    })
    .await;
}

#[tokio::test]
async fn a_sweep_restarts_leases_that_began_in_the_future() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1").queue("jobs")]).await;
        let mut relay = Relay::with(h, |policy| policy.lease = Duration::from_hours(1)).await;
        let mut worker = Worker::declare(h.store().await, "jobs", &JobPolicy::default()).await;
        relay.expect(&["A1"]).await;
        worker.expect(["B1"]).await;
        let shift = format!("claimed_at = claimed_at + {STEP}, lease_until = lease_until + {STEP}");
        h.sql(&format!("UPDATE outbox_claims SET {shift}")).await;

        assert!(relay.sweep().await.is_empty() && !worker.sweep().await, "their owners may still be running");
        let now = if h.concurrent_writers() { "now()" } else { "unixepoch('subsec') * 1000" };
        let [early, late] = [59, 61].map(|minutes| match h.concurrent_writers() {
            true => format!("{now} + '{minutes} minutes'"),
            false => format!("{now} + {minutes} * 60000"),
        });
        let restarted = format!(
            "SELECT queue FROM outbox_claims WHERE lease_until BETWEEN {early} AND {late} ORDER BY 1"
        );
        assert_eq!(h.texts(&restarted).await, ["default", "jobs"]);
    })
    .await;
}

#[tokio::test]
async fn a_sweep_recovers_a_retry_whose_due_time_now_lies_in_the_future() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        insert(h, &[row("A", "A1")]).await;
        let claim = relay.expect(&["A1"]).await;
        relay.settle_all(&claim, retry()).await;
        h.make_due(&[]).await;
        relay.expect(&["A1"]).await;
        h.sql(&format!("UPDATE outbox_tasks SET available_at = available_at + {STEP}")).await;

        h.expire_claims().await;
        assert_eq!(relay.sweep().await[0].recovered, 1);
        relay.expect(&["A1"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_scan_cursor_from_the_future_skips_no_due_row() {
    on_each_postgres(async |h| {
        h.store().await.register_queues(&["ordered", "unordered"]).await.unwrap();
        for (token, queue, is_ordered) in [(1, "ordered", true), (2, "unordered", false)] {
            let seqs = insert(h, &[row("A", "A1").queue(queue).when(When::In(Duration::from_hours(1)))]).await;
            h.make_due(&seqs).await;
            let claim = format!(
                "SELECT event_event_type FROM outbox_claim_v4('{queue}', {is_ordered}, false, false, {token}, 'relay', 60000,
                     'ready', 100, 100, 100, 1000000, false, outbox_cursor_epoch_v1(), 1, now() + '1 day', 0, '{{}}', '{{}}',
                     '{{}}', '{{}}', 0), outbox_read_claim_v1({token}, locations, NULL)"
            );
            assert_eq!(h.texts(&claim).await, ["A1"], "{queue}");
        }
    })
    .await;
}
