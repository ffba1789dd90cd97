//! Checks when a PostgreSQL claimer leaves its queue to another relay.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{ClaimLimits, Claimed, Ordering, QueuePolicy};
use outbox_tests::contract::{BatchClaimer, Harness, StoreExt, insert, row};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection};

async fn two_claimers(h: &PostgresHarness, ordering: Ordering) -> [BatchClaimer; 2] {
    let store = h.store().await;
    store.register_queues(&["default"]).await.expect("register");
    [(); 2].map(|()| store.batch_claimer(Arc::new(QueuePolicy { ordering, ..QueuePolicy::named("default") })))
}

/// Inserts an event and claims after an interval. Returns whether the claimer has yielded instead.
async fn yields(h: &PostgresHarness, claimer: &mut BatchClaimer, key: &str, concurrency: u32) -> bool {
    let mut limits = ClaimLimits::of(&QueuePolicy::named("default"));
    limits.concurrency = concurrency;
    insert(h, &[row(key, key)]).await;
    claimer.linger(Duration::from_millis(1)).await;
    let outcome = claimer.claim_within(limits).await.expect("claim");
    assert_eq!(matches!(outcome.claimed, Claimed::Rows(_)), !outcome.is_contended, "{outcome:?}");
    outcome.is_contended
}

#[tokio::test]
async fn only_the_relay_that_claimed_last_keeps_claiming_periodically() {
    for ordering in [Ordering::Key, Ordering::None] {
        let h = PostgresHarness::new(shared()).await;
        // A vacuum would clear the sign of the other relay's claim.
        h.edit("ALTER TABLE outbox_queues SET (autovacuum_enabled = off)").await;
        let mut claimers = two_claimers(&h, ordering).await;
        let steps = [(0, false), (0, false), (1, false), (0, true), (1, false), (0, false), (1, true)];
        for (step, (relay, expected)) in steps.into_iter().enumerate() {
            let has_yielded = yields(&h, &mut claimers[relay], &step.to_string(), 500).await;
            assert_eq!(has_yielded, expected, "{ordering:?}, step {step}");
        }
    }
}

#[tokio::test]
async fn both_relays_keep_claiming_while_the_sink_is_loaded() {
    for ordering in [Ordering::Key, Ordering::None] {
        let h = PostgresHarness::new(shared()).await;
        let mut claimers = two_claimers(&h, ordering).await;
        for step in 0..6 {
            assert!(
                !yields(&h, &mut claimers[step % 2], &step.to_string(), 2).await,
                "{ordering:?}, step {step}"
            );
        }
    }
}

#[tokio::test]
async fn a_locked_queue_is_contended_only_if_a_claim_holds_the_lock() {
    let h = PostgresHarness::new(shared()).await;
    let [mut claimer, _] = two_claimers(&h, Ordering::Key).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    for (lock, is_contended) in [
        ("SELECT FROM outbox_queues FOR UPDATE", false),
        ("SELECT FROM outbox_claim_lock_queue_v1('default')", true),
    ] {
        let mut transaction = db.begin().await.expect("begin");
        sqlx::query(lock).execute(&mut *transaction).await.expect("lock");
        let outcome =
            claimer.claim_within(ClaimLimits::of(&QueuePolicy::named("default"))).await.expect("claim");
        assert!(matches!(outcome.claimed, Claimed::Busy), "{lock}");
        assert_eq!(outcome.is_contended, is_contended, "{lock}");
        transaction.rollback().await.expect("rollback");
    }
}
