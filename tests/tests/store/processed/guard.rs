//! Tests that `SeqGuard` detects out-of-order events.

use processed_events::Arrival::{InOrder, OutOfOrder};

use super::client::{Client, Database, LIBRARIES, Library};
use super::tables::guide_sql;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_of_order_events_are_detected() {
    for db in Database::all().await {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.migrate_guard().await.unwrap();
            client.migrate_guard().await.unwrap();
            client.execute("DELETE FROM processed_seqs").await.unwrap();
            let mut arrivals = Vec::new();
            for (id, seq) in [("a", 3), ("a", 7), ("b", 5), ("a", 5), ("a", 7), ("a", 8), ("b", 6)] {
                client.execute(db.begin()).await.unwrap();
                arrivals.push(client.advance(id, seq).await.unwrap());
                client.execute("COMMIT").await.unwrap();
            }
            let late = OutOfOrder { last: 7 };
            assert_eq!(arrivals, [InOrder, InOrder, InOrder, late, late, InOrder, InOrder]);
            client.execute(db.begin()).await.unwrap();
            assert_eq!(client.advance("a", 100).await.unwrap(), InOrder);
            client.execute("ROLLBACK").await.unwrap();
            assert_eq!(client.advance("a", 9).await.unwrap(), InOrder);
            let nul = client.advance("a\0", 1).await.unwrap_err().to_string();
            assert_eq!(nul, "aggregate_id: must not contain NUL");
            let long = client.advance(&"x".repeat(1403), 1).await.unwrap_err().to_string();
            assert!(long.contains("1408 bytes, at most 1407 are allowed"), "{long}");
        }
    }
}

/// The SQL in the consumer guide and `SeqGuard` can share a table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_sql_advances_the_guard() {
    let sql = guide_sql("INSERT INTO processed_seqs");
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

/// `SeqGuard` waits if another open transaction is processing an event of the same aggregate.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn events_of_an_aggregate_wait_for_each_other() {
    for db in Database::all().await {
        let mut observer = db.connect(Library::Sqlx).await;
        observer.migrate_guard().await.unwrap();
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            // `known` is true if the aggregate already has a row. `open` and `waits` are the sequence numbers
            // that the first and second transactions process. `end` is the first transaction's final
            // statement, and `expected` is the second transaction's result.
            for (case, (known, open, end, waits, expected)) in [
                (false, 5, "COMMIT", 4, OutOfOrder { last: 5 }),
                (true, 5, "COMMIT", 4, OutOfOrder { last: 5 }),
                (true, 5, "ROLLBACK", 4, InOrder),
                (false, 5, "ROLLBACK", 4, InOrder),
                (true, 4, "COMMIT", 5, InOrder),
                // The row is locked even though the open transaction did not update it.
                (true, 1, "COMMIT", 4, InOrder),
            ]
            .into_iter()
            .enumerate()
            {
                let id = format!("{round}-{case}");
                if known {
                    assert_eq!(observer.advance(&id, 2).await.unwrap(), InOrder);
                }
                let (mut a, b) = (db.connect(library).await, db.connect(library).await);
                a.execute(db.begin()).await.unwrap();
                let _ = a.advance(&id, open).await.unwrap();
                let waiting = tokio::spawn(advance(b, db.begin(), id.clone(), waits));
                if db.is_postgres() {
                    observer.until_waiting(1).await;
                }
                a.execute(end).await.unwrap();
                assert_eq!(waiting.await.unwrap(), expected, "{id}");
            }
        }
    }
}

async fn advance(mut client: Client, begin: &str, id: String, seq: i64) -> processed_events::Arrival {
    client.execute(begin).await.unwrap();
    let arrival = client.advance(&id, seq).await.unwrap();
    client.execute("COMMIT").await.unwrap();
    arrival
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_snapshot_older_than_the_last_seq_causes_a_retryable_error() {
    for db in Database::all().await {
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            let id = round.to_string();
            let (mut a, mut b) = (db.connect(library).await, db.connect(library).await);
            a.migrate_guard().await.unwrap();
            b.execute(db.dialect("BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN")).await.unwrap();
            b.number("SELECT count(*) FROM effects").await;
            assert_eq!(a.advance(&id, 5).await.unwrap(), InOrder);
            let error = b.advance(&id, 6).await.unwrap_err();
            assert!(error.is_try_again(), "{error}");
            b.execute("ROLLBACK").await.unwrap();
        }
    }
}
