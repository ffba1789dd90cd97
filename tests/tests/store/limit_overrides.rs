//! Tests how an operator's override combines with the limits that starting processes store.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, join};
use outbox_store::limits::{LimitChange, QueueLimits};
use outbox_store::{JobPolicy, RateLimit, Store};
use outbox_tests::cli::{connect, sql};
use outbox_tests::contract::{Harness, Relay, insert, row};
use outbox_tests::harness::SqlHarness;
use outbox_tests::postgres::until_true;

use crate::engines::{on_each_engine, on_each_postgres};
use crate::jobs::worker::Worker;

const QUEUE: &str = "default";

fn slots(max_in_flight: u32) -> QueueLimits {
    QueueLimits::new(Some(max_in_flight), None)
}

fn rate(limit: RateLimit) -> QueueLimits {
    QueueLimits::new(None, Some(limit))
}

/// Returns the limits in force and the configured limits of the queue `default`.
pub(crate) async fn stored_limits(store: &dyn Store) -> [QueueLimits; 2] {
    let queues = store.admin().limits().await.expect("limits");
    let queue = queues.iter().find(|limited| limited.queue == QUEUE);
    queue.map(|queue| [queue.limits, queue.configured()]).unwrap_or_default()
}

/// Returns `false` if `expected` is outdated.
async fn try_override(store: &dyn Store, limits: QueueLimits, expected: [QueueLimits; 2]) -> bool {
    let change = LimitChange {
        queue: QUEUE.to_owned(),
        limits,
        expected,
        who: "operator".to_owned(),
        what: "limit".to_owned(),
        filter: limits.to_string(),
    };
    store.admin().override_limits(&change).await.expect("override").is_some()
}

/// Overrides these limits of the queue `default`, as `outbox limit` does. The default limits remove the override.
pub(crate) async fn set_override(store: &dyn Store, limits: QueueLimits) {
    while !try_override(store, limits, stored_limits(store).await).await {}
}

/// Stores `limits` as a starting worker or relay does.
async fn deploy(store: &dyn Store, has_jobs: bool, limits: QueueLimits) {
    store.register_queues(&[QUEUE]).await.unwrap();
    if !has_jobs {
        store.set_limits(QUEUE, limits).await.unwrap();
        return;
    }
    let (jobs, mut policy) = (store.jobs(), JobPolicy::default());
    (policy.max_in_flight, policy.rate_limit, policy.rate_burst) =
        (limits.max_in_flight, limits.rate_limit, limits.rate_burst);
    let stored = jobs.job_queues().await.unwrap().pop().map(|queue| queue.policy_json);
    jobs.replace_policy(QUEUE, stored.as_deref(), Some(&policy)).await.unwrap();
}

async fn insert_keys(h: &dyn SqlHarness, count: usize) {
    insert(h, &Vec::from_iter((0..count).map(|key| row(&key.to_string(), "x")))).await;
}

#[tokio::test]
async fn a_deployment_changes_only_the_limits_that_are_not_overridden() {
    let (none, slow) = (QueueLimits::default(), rate(RateLimit::per_minute(150)));
    let fast = QueueLimits::new(Some(9), Some(RateLimit::per_second(100)));
    for has_jobs in [false, true] {
        on_each_engine(async |h| {
            let store = &*h.store().await;
            deploy(store, has_jobs, none).await;
            for (limits, configured, in_force) in [
                (slow, fast, QueueLimits::new(Some(9), slow.rate_limit)),
                (slow, none, slow),
                // The stored row does not change, but the configuration must be recorded.
                (slow, slow, slow),
                (slow, rate(RateLimit::per_hour(1)).with_burst(Some(500)), slow.with_burst(Some(3))),
                (slow, rate(RateLimit::per_hour(1)).with_burst(Some(2)), slow.with_burst(Some(2))),
                (
                    slots(20),
                    fast.with_burst(Some(500)),
                    QueueLimits::new(Some(20), fast.rate_limit).with_burst(Some(500)),
                ),
                (slots(20), none, slots(20)),
            ] {
                set_override(store, limits).await;
                deploy(store, has_jobs, configured).await;
                assert_eq!(stored_limits(store).await, [in_force, configured], "jobs: {has_jobs}");
                set_override(store, none).await;
                assert_eq!(stored_limits(store).await, [configured; 2], "jobs: {has_jobs}");
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_deployment_does_not_refill_the_bucket_of_an_override() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        insert_keys(h, 3).await;
        set_override(&*relay.store, rate(RateLimit::per_hour(1))).await;
        assert_eq!(relay.rows().await.events.len(), 1);
        for configured in [rate(RateLimit::per_second(100)), slots(5), QueueLimits::default()] {
            assert!(relay.store.set_limits(QUEUE, configured).await.unwrap());
            assert!(!relay.store.set_limits(QUEUE, configured).await.unwrap());
            relay.expect_held().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_low_rate_does_not_inherit_the_configured_burst() {
    on_each_engine(async |h| {
        insert_keys(h, 50).await;
        let mut policy = JobPolicy::default();
        (policy.rate_limit, policy.rate_burst) = (Some(RateLimit::per_second(100)), Some(500));
        let mut worker = Worker::declare(h.store().await, QUEUE, &policy).await;
        set_override(&*worker.store, rate(RateLimit::per_second(1))).await;
        let (began, mut started) = (Instant::now(), 0);
        while started < 2 {
            started += worker.claim(50).await.len();
            // The bucket holds one token and a margin of 50 ms. A slow machine only makes this easier.
            assert!(started as f64 <= 1.1 + began.elapsed().as_secs_f64(), "{started} jobs have started");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_change_that_is_based_on_outdated_limits_is_neither_applied_nor_recorded() {
    on_each_engine(async |h| {
        let store = &*h.store().await;
        deploy(store, false, slots(9)).await;
        set_override(store, slots(2)).await;
        for outdated in [[slots(9), slots(9)], [slots(2), slots(8)]] {
            assert!(!try_override(store, slots(1), outdated).await);
            assert!(!try_override(store, QueueLimits::default(), outdated).await);
        }
        assert_eq!(stored_limits(store).await, [slots(2), slots(9)]);
        assert_eq!(h.texts("SELECT filter FROM outbox_actions").await, ["max_in_flight = 2"]);
    })
    .await;
}

/// Returns each override in a sequence that sets, changes and removes one. The other values are the limits that a process
/// deploys at the same time, and the limits that must then be in force.
fn races() -> [[QueueLimits; 3]; 4] {
    let (none, per_second) = (QueueLimits::default(), |count| rate(RateLimit::per_second(count)));
    let both = QueueLimits::new(Some(1), per_second(7).rate_limit);
    [
        [slots(1), per_second(7), both],
        [slots(2), none, slots(2)],
        [none, slots(8), slots(8)],
        [slots(3), none, slots(3)],
    ]
}

#[tokio::test]
async fn an_override_and_a_concurrent_deployment_both_take_effect() {
    for has_jobs in [false, true] {
        on_each_engine(async |h| {
            let (operator, process) = (h.store().await, h.store().await);
            deploy(&*process, has_jobs, slots(9)).await;
            for _ in 0..5 {
                for [limits, configured, in_force] in races() {
                    join(set_override(&*operator, limits), deploy(&*process, has_jobs, configured)).await;
                    assert_eq!(stored_limits(&*operator).await, [in_force, configured], "jobs: {has_jobs}");
                }
            }
        })
        .await;
    }
}

/// Both statements take their snapshots and then wait for the queue's row, so the second has not seen what the first wrote.
#[tokio::test]
async fn an_override_and_a_deployment_that_wait_for_one_lock_both_take_effect() {
    for (has_jobs, is_override_first) in [(false, false), (false, true), (true, false), (true, true)] {
        on_each_postgres(async |h| {
            let (operator, process) = (h.store().await, h.store().await);
            let (mut holder, mut observer) =
                (connect(h.url()).await.unwrap(), connect(h.url()).await.unwrap());
            deploy(&*process, has_jobs, slots(9)).await;
            for [limits, configured, in_force] in races() {
                let (operator_store, process) = (Arc::clone(&operator), Arc::clone(&process));
                let mut steps = [
                    Either::Left(async move { deploy(&*process, has_jobs, configured).await }),
                    Either::Right(async move { set_override(&*operator_store, limits).await }),
                ];
                steps.rotate_left(is_override_first.into());
                sql(&mut holder, "BEGIN; SELECT FROM outbox_queues FOR NO KEY UPDATE").await.unwrap();
                let mut waiting = Vec::new();
                for step in steps {
                    waiting.push(tokio::spawn(step));
                    let all_wait = format!(
                        "SELECT count(*) = {} FROM pg_stat_activity
                         WHERE datname = current_database() AND wait_event_type = 'Lock'",
                        waiting.len()
                    );
                    until_true(&mut observer, &all_wait).await.unwrap();
                }
                sql(&mut holder, "COMMIT").await.unwrap();
                for step in waiting {
                    step.await.unwrap();
                }
                let case = format!("jobs: {has_jobs}, override first: {is_override_first}");
                assert_eq!(stored_limits(&*operator).await, [in_force, configured], "{case}");
            }
        })
        .await;
    }
}
