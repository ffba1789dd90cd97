//! Tests the token bucket of `rate_limit`, `max_in_flight` under concurrent claims, and that claims of one row starve no
//! kind of row. The model test covers how limits interact with the rest of the protocol.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use outbox_store::jobs::{JobReport, JobsClaimed};
use outbox_store::limits::{MAX_RATE_BURST, QueueLimits};
use outbox_store::{ClaimLimits, Claimed, JobPolicy, Ordering, QueuePolicy, RateLimit, Verdict};
use outbox_tests::contract::{Harness, Relay, StoreExt, insert, labels, published, retry, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};

use crate::engines::on_each_engine;
use crate::jobs::worker::{ACK, Worker};

async fn insert_keys(h: &dyn SqlHarness, count: usize) {
    insert(h, &(0..count).map(|key| row(&key.to_string(), "x")).collect::<Vec<_>>()).await;
}

async fn worker(h: &dyn SqlHarness, change: impl FnOnce(&mut JobPolicy)) -> Worker {
    let mut policy = JobPolicy::default();
    change(&mut policy);
    Worker::declare(h.store().await, "default", &policy).await
}

#[tokio::test]
async fn concurrent_claims_never_exceed_max_in_flight() {
    for ordering in [Ordering::Key, Ordering::None] {
        on_each_engine(async |h| {
            insert_keys(h, 200).await;
            let mut workers = Vec::new();
            for _ in 0..4 {
                workers.push(
                    worker(h, |policy| (policy.ordering, policy.max_in_flight) = (ordering, Some(5))).await,
                );
            }
            for _ in 0..30 {
                let jobs = join_all(workers.iter_mut().map(|worker| worker.claim(3))).await.concat();
                assert_eq!(jobs.len(), 5, "{ordering:?}");
                let acks: Vec<_> = jobs.iter().map(|job| (job.token, ACK)).collect();
                workers[0].jobs().report(&acks).await.unwrap();
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_job_keeps_its_slot_after_its_lease_was_renewed() {
    for ordering in [Ordering::Key, Ordering::None] {
        on_each_engine(async |h| {
            insert_keys(h, 5).await;
            let mut worker =
                worker(h, |policy| (policy.ordering, policy.max_in_flight) = (ordering, Some(2))).await;
            let jobs = worker.claim(5).await;
            assert_eq!(jobs.len(), 2);
            // Only the renewal keeps these leases from being swept.
            h.sql("UPDATE outbox_claims SET lease_until = claimed_at").await;
            for job in &jobs {
                worker.report(job.token, JobReport::Heartbeat).await;
            }
            assert!(!worker.sweep().await, "{ordering:?}");
            assert_eq!(worker.claim(5).await.len(), 0, "{ordering:?}");
            worker.report(jobs[0].token, ACK).await;
            assert_eq!(worker.claim(5).await.len(), 1, "{ordering:?}");
        })
        .await;
    }
}

#[tokio::test]
async fn a_full_bucket_holds_one_second_of_tokens() {
    on_each_engine(async |h| {
        insert_keys(h, 50).await;
        let mut worker = worker(h, |policy| policy.rate_limit = Some(RateLimit::per_minute(20 * 60))).await;
        assert_eq!(worker.claim(50).await.len(), 20);
    })
    .await;
}

#[tokio::test]
async fn rate_burst_sets_the_size_of_the_bucket() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 50).await;
        insert_keys(h, 100).await;
        for (rate, burst, at_once) in [
            (RateLimit::per_second(10), 1, 1),
            (RateLimit::per_second(100), 10, 10),
            (RateLimit::per_second(100), 4, 7),
            (RateLimit::per_second(100), 1, 6),
            (RateLimit::per_minute(30), 30, 30),
            (RateLimit::per_hour(1), MAX_RATE_BURST, 46),
        ] {
            let limits = QueueLimits::new(None, Some(rate)).with_burst(Some(burst));
            assert!(relay.store.set_limits("default", limits).await.unwrap());
            assert!(!relay.store.set_limits("default", limits).await.unwrap());
            let claim = relay.rows().await;
            assert_eq!(claim.events.len(), at_once, "{limits}");
            relay.settle_all(&claim, published()).await;
        }
    })
    .await;
}

#[tokio::test]
async fn on_sqlite_a_policy_that_is_stored_without_a_burst_removes_the_burst() {
    let h = &SqliteHarness::new().await;
    insert_keys(h, 5).await;
    let rate_limit = Some(RateLimit::per_hour(1));
    worker(h, |policy| (policy.rate_limit, policy.rate_burst) = (rate_limit, Some(3))).await;
    let mut stored = JobPolicy::default();
    stored.rate_limit = rate_limit;
    h.sql(&format!("UPDATE outbox_queues SET job_policy = '{}'", stored.to_json())).await;
    assert_eq!(Worker::declare(h.store().await, "default", &stored).await.claim(5).await.len(), 1);
}

#[tokio::test]
async fn a_claim_reports_when_the_next_token_is_due() {
    for ordering in [Ordering::Key, Ordering::None] {
        on_each_engine(async |h| {
            let (store, limits) = (h.store().await, QueueLimits::new(None, Some(RateLimit::per_hour(2))));
            store.register_queues(&["default"]).await.unwrap();
            store.set_limits("default", limits).await.unwrap();
            let mut claimer =
                store.batch_claimer(Arc::new(QueuePolicy { ordering, ..QueuePolicy::named("default") }));
            insert_keys(h, 3).await;
            let full_batch = ClaimLimits::of(&QueuePolicy::named("default"));
            let outcome = claimer.claim_within(full_batch).await.unwrap();
            assert!(matches!(outcome.claimed, Claimed::Rows(claim) if claim.events.len() == 1));
            assert_eq!(outcome.limit_wait, None);

            // A restart declares the same limits again, which must not refill the bucket.
            assert!(!store.set_limits("default", limits).await.unwrap());
            let outcome = claimer.claim_within(full_batch).await.unwrap();
            assert!(matches!(outcome.claimed, Claimed::Held));
            let wait = outcome.limit_wait.unwrap();
            assert!((Duration::from_mins(25)..=Duration::from_secs(1801)).contains(&wait), "{wait:?}");

            assert!(store.set_limits("default", QueueLimits::default()).await.unwrap());
            assert!(
                matches!(claimer.claim().await.unwrap(), Claimed::Rows(claim) if claim.events.len() == 2)
            );
        })
        .await;
    }
}

#[tokio::test]
async fn returned_tokens_can_be_spent_again_but_do_not_overfill_the_bucket() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        assert!(!relay.store.return_tokens("default", 1).await.unwrap(), "the queue has no rate limit");
        let limits = QueueLimits::new(None, Some(RateLimit::per_hour(1)));
        relay.store.set_limits("default", limits).await.unwrap();
        insert_keys(h, 5).await;
        for returned in [1, 3, 1] {
            assert_eq!(relay.rows().await.events.len(), 1);
            relay.expect_held().await;
            assert!(relay.store.return_tokens("default", returned).await.unwrap());
        }
    })
    .await;
}

#[tokio::test]
async fn events_that_are_always_due_do_not_starve_a_single_slot() {
    for ordering in [Ordering::Key, Ordering::None] {
        on_each_engine(async |h| {
            let mut relay = Relay::with(h, |policy| policy.ordering = ordering).await;
            relay.store.set_limits("default", QueueLimits::new(Some(1), None)).await.unwrap();
            insert(h, &[row("A", "bad"), row("B", "bad"), row("C", "good"), row("D", "good")]).await;
            let mut delivered = 0;
            for _ in 0..4 * 3 {
                let claim = relay.rows().await;
                let is_good = labels(&claim.events) == ["good"];
                let snooze = Verdict::Snooze { after: Duration::ZERO, error: "HTTP 500".to_owned() };
                relay.settle(&claim, &[if is_good { published() } else { snooze }]).await;
                delivered += usize::from(is_good);
            }
            assert_eq!(delivered, 2, "{ordering:?}: each new event gets a turn within three claims");
        })
        .await;
    }
}

/// The busy key was blocked first, and has more parked events than the test claims.
#[tokio::test]
async fn an_unblocked_key_is_not_starved_by_one_that_was_blocked_earlier() {
    for batch in [1, 500] {
        on_each_engine(async |h| {
            let mut relay = Relay::new(h, batch).await;
            relay.store.set_limits("default", QueueLimits::new(Some(1), None)).await.unwrap();
            for key in ["busy", "quiet"] {
                insert(h, &[row(key, key)]).await;
                let claim = relay.expect(&[key]).await;
                relay.settle_all(&claim, retry()).await;
                insert(h, &[row(key, key), row(key, key), row(key, key)]).await;
                relay.expect_empty().await;
                // SQLite dates blocks and events in milliseconds.
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            insert(h, &(0..60).map(|_| row("busy", "busy")).collect::<Vec<_>>()).await;
            relay.expect_empty().await;
            h.make_due(&[]).await;
            let mut quiet_events = 0;
            for _ in 0..30 {
                let claim = relay.rows().await;
                relay.publish(&claim).await;
                quiet_events += usize::from(labels(&claim.events) == ["quiet"]);
            }
            assert_eq!(quiet_events, 4, "with a batch of {batch}");
        })
        .await;
    }
}

#[tokio::test]
async fn a_queue_at_its_limit_is_limited_only_while_jobs_are_due() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let mut worker = worker(h, |policy| policy.max_in_flight = Some(1)).await;
        let [token] = worker.expect(["A1"]).await;
        assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::Nothing(Claimed::Empty { .. })));
        insert(h, &[row("B", "B1")]).await;
        assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::Limited(Duration::ZERO)));
        worker.report(token, ACK).await;
        worker.expect(["B1"]).await;
    })
    .await;
}
