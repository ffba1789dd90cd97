//! Tests that a PostgreSQL claimer finds rows that become claimable after its scan cursor has passed them.

use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::{Claimed, Published, QueuePolicy, Settled, Store, Verdict};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::contract::{BatchClaimer, StoreExt, insert, row};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{shared, start_installed};
use rustix::process::{Pid, Signal, kill_process};
use sqlx::{Connection, PgConnection};

/// Returns a store and a claimer that has delivered every event, so that its cursor is past all rows.
async fn drained(h: &PostgresHarness, safety_scan: Duration) -> (PostgresStore, BatchClaimer) {
    let mut options = PostgresOptions::from_url(h.url()).expect("url");
    options.safety_scan = safety_scan;
    let store = PostgresStore::connect(options).await.expect("connect");
    let mut policy = QueuePolicy::named("default");
    policy.published = Published::Keep;
    let policy = Arc::new(policy);
    let mut claimer = store.batch_claimer(Arc::clone(&policy));
    for label in ["A1", "A2", "A3"] {
        insert(h, &[row("A", label)]).await;
        let Claimed::Rows(claim) = claimer.claim().await.expect("claim") else { panic!("expected rows") };
        let verdicts = vec![Verdict::Published { receipt: None }; claim.events.len()];
        assert_eq!(store.settle(&policy, &claim, &verdicts, 0).await.expect("settle"), Settled::Done);
    }
    assert!(matches!(claimer.claim().await.expect("claim"), Claimed::Empty { .. }));
    (store, claimer)
}

/// Makes a delivered event PENDING again, as if the server had crashed before flushing the status change to
/// disk.
async fn undo_settle(h: &PostgresHarness, label: &str) {
    // Disable the trigger, because crash recovery would not fire it.
    h.edit("ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_put_back").await;
    h.edit(&format!(
        "UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL, claim_token = NULL WHERE event_type = '{label}'"
    ))
    .await;
}

async fn claimed(claimer: &mut BatchClaimer) -> Vec<String> {
    match claimer.claim().await.expect("claim") {
        Claimed::Rows(claim) => {
            claim.events.into_iter().map(|event| event.event_type.unwrap_or_default()).collect()
        }
        _ => Vec::new(),
    }
}

/// A lost connection may mean that the server crashed. The scan cursor must be reset no matter which
/// operation detects the lost connection. This test uses a ping.
#[tokio::test]
async fn a_lost_connection_resets_the_cursor() {
    let server = shared();
    let (h, store, mut claimer) = loop {
        let h = PostgresHarness::new(server).await;
        let (store, mut claimer) = drained(&h, Duration::from_secs(3600)).await;
        undo_settle(&h, "A2").await;
        // The scan cursor can also move back when an unrelated transaction ends anywhere on the server.
        // If the claim already finds the row for that reason, the test would prove nothing, so start
        // over.
        if claimed(&mut claimer).await.is_empty() {
            break (h, store, claimer);
        }
    };
    let terminate_others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
        WHERE datname = current_database() AND pid <> pg_backend_pid()";
    h.edit(terminate_others).await;
    while store.ping().await.is_err() {}
    assert_eq!(claimed(&mut claimer).await, ["A2"]);
}

/// Behind a pooler, a claimer sees no lost connection, and the server's start time stays the same.
#[tokio::test]
async fn each_crash_of_a_backend_changes_the_epoch_of_the_cursor() {
    let server = start_installed();
    let url = server.create_migrated_database().await.expect("database");
    let mut epochs = Vec::new();
    for _ in 0..3 {
        let read = async {
            loop {
                // The server rejects connections while it recovers, and ends those that it has accepted before.
                if let Ok(mut db) = PgConnection::connect(&url).await
                    && let Ok((epoch, pid)) =
                        sqlx::query_as("SELECT outbox_cursor_epoch_v1(), pg_backend_pid()")
                            .fetch_one(&mut db)
                            .await
                    && !epochs.contains(&epoch)
                {
                    return (db, epoch, pid);
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let (_db, epoch, pid): (_, String, i32) =
            tokio::time::timeout(HANG_TIMEOUT, read).await.expect("the epoch has not changed");
        epochs.push(epoch);
        kill_process(Pid::from_raw(pid).expect("pid"), Signal::KILL).expect("kill");
    }
}

/// The safety scan finds a row that the scan cursor has passed, even if the cursor never moves back.
#[tokio::test]
async fn a_safety_scan_finds_rows_before_the_cursor() {
    let h = PostgresHarness::new(shared()).await;
    let (_store, mut claimer) = drained(&h, Duration::ZERO).await;
    undo_settle(&h, "A2").await;
    let found = async {
        loop {
            let found = claimed(&mut claimer).await;
            if !found.is_empty() {
                return found;
            }
            tokio::task::yield_now().await;
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(30), found)
        .await
        .expect("the safety scan did not find the event");
    assert_eq!(found, ["A2"]);
}

/// A transaction that was open before the table was truncated can write a `seq` below the position at which it was watched.
#[tokio::test]
async fn a_transaction_that_spans_a_truncate_is_not_skipped() {
    let h = PostgresHarness::new(shared()).await;
    let (_store, mut claimer) = drained(&h, Duration::from_secs(3600)).await;
    let mut producer = PgConnection::connect(h.url()).await.expect("connect");
    sqlx::raw_sql("BEGIN; SELECT pg_current_xact_id()").execute(&mut producer).await.expect("begin");
    assert_eq!(claimed(&mut claimer).await, [""; 0]);

    h.edit("TRUNCATE outbox_tasks RESTART IDENTITY").await;
    let late = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload) VALUES ('Order', 'A', 'late', '{}')";
    sqlx::raw_sql(late).execute(&mut producer).await.expect("insert");
    insert(&h, &[row("B", "B1")]).await;
    assert_eq!(claimed(&mut claimer).await, ["B1"]);
    sqlx::raw_sql("COMMIT").execute(&mut producer).await.expect("commit");
    assert_eq!(claimed(&mut claimer).await, ["late"]);
}
