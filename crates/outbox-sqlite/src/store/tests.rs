//! Tests which statements run under the write lock.

use outbox_store::Claimed;
use rusqlite::StatementStatus;

use super::*;

/// Claims from a new queue in which a ready row follows a postponed one with the same key.
/// Returns whether the ready row was claimed, and whether the claim searched for retried rows under the lock.
async fn first_claim(last_error: Option<&'static str>) -> (bool, bool) {
    let dir = tempfile::tempdir().unwrap();
    let options = SqliteOptions { create: true, ..SqliteOptions::new(dir.path().join("outbox.db"), "relay") };
    let store = SqliteStore::open(options).await.unwrap();
    store.migrate().await.unwrap();
    store.register_queues(&["default"]).await.unwrap();
    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, available_at, last_error)
        VALUES ('T', 'A', '1', (unixepoch() + 3600) * 1000, ?1), ('T', 'A', '2', NULL, NULL)";
    store.write(move |conn| Ok(conn.execute(insert, [last_error])?)).await.unwrap();

    let claimed = store.claimer(Arc::new(QueuePolicy::named("default"))).claim().await.unwrap();
    let search = include_str!("../sql/block_retried.sql");
    let runs = store.write(|conn| Ok(conn.prepare_cached(search)?.get_status(StatementStatus::Run))).await;
    (matches!(claimed, Claimed::Rows(_)), runs.unwrap() > 0)
}

#[tokio::test]
async fn the_first_claim_does_not_read_delayed_rows_under_the_lock() {
    assert_eq!(first_claim(None).await, (true, false));
}

#[tokio::test]
async fn the_first_claim_blocks_the_key_of_a_retried_row() {
    assert_eq!(first_claim(Some("timed out")).await, (false, true));
}
