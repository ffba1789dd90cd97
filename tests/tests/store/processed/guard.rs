//! Tests that `SeqGuard` detects out-of-order events.

use processed_events::Arrival::{InOrder, OutOfOrder};

use super::client::{Database, LIBRARIES, Library};
use super::tables::guide_sql;

/// The SQL in the consumer guide and `SeqGuard` can share a table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_sql_advances_the_guard() {
    let sql = guide_sql("INSERT INTO billing_seqs");
    for db in Database::all().await {
        let mut client = db.connect(Library::Sqlx).await;
        client.migrate_guard().await.unwrap();
        assert_eq!(client.advance("101", 11).await.unwrap(), InOrder);
        client.execute(sql).await.unwrap();
        assert_eq!(client.advance("101", 12).await.unwrap(), OutOfOrder { last: 12 });
        assert_eq!(client.advance("101", 13).await.unwrap(), InOrder);
        client.execute(sql).await.unwrap();
        assert_eq!(client.advance("101", 13).await.unwrap(), OutOfOrder { last: 13 });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_snapshot_older_than_the_last_seq_causes_a_retryable_error() {
    for db in Database::all().await {
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            let id = round.to_string();
            let (mut a, mut b) = (db.connect(library).await, db.connect(library).await);
            a.migrate_guard().await.unwrap();
            b.begin(db.dialect("BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN")).await.unwrap();
            b.number("SELECT count(*) FROM effects").await;
            assert_eq!(a.advance(&id, 5).await.unwrap(), InOrder);
            let error = b.advance(&id, 6).await.unwrap_err();
            assert!(error.is_try_again(), "{error}");
            b.end("ROLLBACK").await.unwrap();
        }
    }
}
