//! What a claimer on PostgreSQL remembers of its last scan, and when it must not trust that.

use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::contract::{insert, row};
use outbox_store::{Claimed, Claimer, Published, QueuePolicy, Settled, Store, Verdict};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;

/// A store whose claimer has delivered everything, so that its next scan starts beyond all rows.
async fn drained(h: &PostgresHarness, safety_scan: Duration) -> (PostgresStore, Box<dyn Claimer>) {
    let mut options = PostgresOptions::from_url(h.url()).expect("url");
    options.safety_scan = safety_scan;
    let store = PostgresStore::connect(options).await.expect("connect");
    let mut policy = QueuePolicy::named("default");
    policy.published = Published::Keep;
    let policy = Arc::new(policy);
    let mut claimer = store.claimer(Arc::clone(&policy));
    for label in ["A1", "A2", "A3"] {
        insert(h, &[row("A", label)]).await;
        let Claimed::Rows(claim) = claimer.claim().await.expect("claim") else { panic!("no rows") };
        let verdicts = vec![Verdict::Published { receipt: None }; claim.events.len()];
        assert_eq!(store.settle(&policy, &claim, &verdicts).await.expect("settle"), Settled::Done);
    }
    assert!(matches!(claimer.claim().await.expect("claim"), Claimed::Empty { .. }));
    (store, claimer)
}

/// As a crash does that undoes a settle which was not flushed yet.
async fn put_back(h: &PostgresHarness, label: &str) {
    // A crash fires no trigger.
    h.edit("ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_put_back").await;
    h.edit(&format!(
        "UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL, claim_token = NULL WHERE event_type = '{label}'"
    ))
    .await;
}

async fn claimed(claimer: &mut dyn Claimer) -> Vec<String> {
    match claimer.claim().await.expect("claim") {
        Claimed::Rows(claim) => {
            claim.events.into_iter().map(|event| event.event_type.unwrap_or_default()).collect()
        }
        _ => Vec::new(),
    }
}

/// The server has gone and come back, and somebody else than the claimer has noticed: its next scan starts anew.
#[tokio::test]
async fn a_lost_connection_ends_the_memory() {
    for server in shared() {
        let (h, store, mut claimer) = loop {
            let h = PostgresHarness::new(server).await;
            let (store, mut claimer) = drained(&h, Duration::from_secs(3600)).await;
            put_back(&h, "A2").await;
            // Found already when a transaction of any database has just ended that was open before: that shows nothing.
            if claimed(claimer.as_mut()).await.is_empty() {
                break (h, store, claimer);
            }
        };
        let others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
            WHERE datname = current_database() AND pid <> pg_backend_pid()";
        h.edit(others).await;
        while store.ping().await.is_err() {}
        assert_eq!(claimed(claimer.as_mut()).await, ["A2"]);
    }
}

/// A row before the start that no rule has foreseen is found all the same.
#[tokio::test]
async fn a_safety_scan_finds_what_the_memory_misses() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        let (_store, mut claimer) = drained(&h, Duration::ZERO).await;
        put_back(&h, "A2").await;
        let found = async {
            loop {
                let found = claimed(claimer.as_mut()).await;
                if !found.is_empty() {
                    return found;
                }
                tokio::task::yield_now().await;
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(30), found).await.expect("found in time");
        assert_eq!(found, ["A2"]);
    }
}
