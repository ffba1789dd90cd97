//! Tests that a backlog with few keys is not read again by every claim while a batch is in flight.

use std::sync::Arc;
use std::time::Instant;

use outbox_store::{Claimed, QueuePolicy};
use outbox_tests::contract::Relay;

use super::Table;
use super::database::Database;
use super::database::Engine::{Postgres, Sqlite};

const BATCH: u32 = 20;
const ROUNDS: u64 = 40;

/// More rows than the largest window, even after the last round.
const BACKLOG_ROWS: u64 = 2200;

/// The search for a hidden key reads the backlog once, and starts again at most this often.
const MAX_SEARCHES_PER_SECOND: u64 = 4;

/// Returns the reads of a relay that claims again while each batch is in flight, and how many of them its searches may cause.
/// `key` is a SQL expression of the event's number `n`.
async fn reads(db: &Database, key: &str, rows_per_key: u32) -> (u64, u64) {
    db.clear().await;
    db.h.sql(&format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {BACKLOG_ROWS})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id) SELECT 'Order', {key} FROM numbers"
    ))
    .await;
    let mut max_searches = 0;
    let (reads, reads_per_row) = db
        .measure_reads(async |store| {
            let mut policy = QueuePolicy::named("default");
            policy.batch = BATCH;
            store.register_queues(&[&policy.name]).await.expect("register");
            let mut relay = Relay::on(store, Arc::new(policy));
            relay.limit_claims(BATCH as usize, rows_per_key as usize);
            let began = Instant::now();
            for _ in 0..ROUNDS {
                let in_flight = relay.rows().await;
                if let Claimed::Rows(second) = relay.claim().await {
                    relay.publish(&second).await;
                }
                relay.publish(&in_flight).await;
            }
            max_searches = MAX_SEARCHES_PER_SECOND * (began.elapsed().as_secs() + 1);
        })
        .await;
    assert!(reads >= ROUNDS * u64::from(rows_per_key), "the counter has missed reads: {reads}");
    (reads, max_searches * BACKLOG_ROWS * reads_per_row)
}

async fn few_keys_take_at_most_twice_the_reads_of_distinct_keys(db: &Database, mut table: Table) {
    for rows_per_key in [BATCH, BATCH / 2] {
        let (distinct, _) = reads(db, "n", rows_per_key).await;
        for key in ["'one'", "n % 3", "n % 16"] {
            let (few, searched) = reads(db, key, rows_per_key).await;
            let parked = db.h.blocks().await.len();
            table.check(
                few <= 2 * distinct + searched && parked == 0,
                format!(
                    "key {key}, {rows_per_key} per key: {few} reads against {distinct} and {searched} for searches, {parked} parked keys"
                ),
            );
        }
    }
    table.finish();
}

#[tokio::test]
async fn few_keys_take_bounded_row_reads_with_a_batch_in_flight() {
    few_keys_take_at_most_twice_the_reads_of_distinct_keys(
        &Database::new(Postgres).await,
        Table::new(Postgres),
    )
    .await;
}

/// Claims leave their fast path once a writer has been open for a few batches.
#[tokio::test]
async fn few_keys_take_bounded_row_reads_beside_a_long_transaction() {
    let db = Database::new(Postgres).await;
    let mut writer = db.open_snapshot().await;
    sqlx::raw_sql("SELECT pg_current_xact_id()").execute(&mut *writer).await.expect("take an id");
    few_keys_take_at_most_twice_the_reads_of_distinct_keys(&db, Table::new(Postgres)).await;
}

#[tokio::test]
async fn few_keys_take_bounded_sqlite_steps_with_a_batch_in_flight() {
    few_keys_take_at_most_twice_the_reads_of_distinct_keys(&Database::new(Sqlite).await, Table::new(Sqlite))
        .await;
}
