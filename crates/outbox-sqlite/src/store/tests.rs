//! Tests the first claim of a queue.

use outbox_store::{ClaimLimits, Claimed};

use super::*;

/// Claims from a new queue in which a ready row follows a postponed one with the same key.
/// Returns whether the ready row was claimed.
async fn first_claim(last_error: Option<&'static str>) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let options = SqliteOptions { create: true, ..SqliteOptions::new(dir.path().join("outbox.db"), "relay") };
    let store = SqliteStore::open(options).await.unwrap();
    store.migrate().await.unwrap();
    store.register_queues(&["default"]).await.unwrap();
    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, available_at, last_error)
        VALUES ('T', 'A', '1', (unixepoch() + 3600) * 1000, ?1), ('T', 'A', '2', NULL, NULL)";
    store.write(move |conn| Ok(conn.execute(insert, [last_error])?)).await.unwrap();

    let policy = Arc::new(QueuePolicy::named("default"));
    let claimed = store.claimer(Arc::clone(&policy)).claim(ClaimLimits::of(&policy)).await.unwrap().claimed;
    matches!(claimed, Claimed::Rows(_))
}

#[tokio::test]
async fn the_first_claim_blocks_the_key_of_a_retried_row_but_not_of_a_delayed_one() {
    assert!(!first_claim(Some("timed out")).await);
    assert!(first_claim(None).await);
}
