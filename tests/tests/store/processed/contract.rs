//! Tests what holds for `once`, `first_of` and `SeqGuard` on every database. The binary `sources` includes this file and
//! `batches.rs` for MySQL, with a module `client` of its own.

use processed_events::Arrival::{self, InOrder, OutOfOrder};
use processed_events::{Outcome, ProcessedError};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::sync::oneshot;

use super::client::{Client, Database, LIBRARIES, Library};

/// Spawns a task that marks the event as processed in a new transaction. The returned channel is notified
/// just before the transaction begins.
fn spawn_mark(db: &Database, mut client: Client, id: String) -> (oneshot::Receiver<()>, MarkTask) {
    let (notify_started, started) = oneshot::channel();
    let begin = db.begin();
    let task = tokio::spawn(async move {
        let _ = notify_started.send(());
        client.begin(begin).await?;
        let outcome = client.once(&id).await?;
        client.end("COMMIT").await?;
        Ok(outcome)
    });
    (started, task)
}

type MarkTask = tokio::task::JoinHandle<Result<Outcome, ProcessedError>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_concurrent_duplicate_waits_for_the_first_transaction() {
    for db in Database::all().await {
        let mut observer = db.connect(Library::Sqlx).await;
        for (round, (one, other)) in pairs().into_iter().enumerate() {
            for (end, expected) in [("COMMIT", Outcome::Duplicate), ("ROLLBACK", Outcome::First)] {
                let id = format!("{round}-{end}");
                let (mut a, b) = (db.connect(one).await, db.connect(other).await);
                a.begin(db.begin()).await.unwrap();
                assert_eq!(a.once(&id).await.unwrap(), Outcome::First);
                let (started, waiting) = spawn_mark(&db, b, id.clone());
                started.await.unwrap();
                if db.has_row_locks() {
                    observer.until_waiting(1).await;
                }
                assert!(!waiting.is_finished(), "{one:?}, {other:?}: the second transaction did not wait");
                a.end(end).await.unwrap();
                let outcome = waiting.await.unwrap().unwrap();
                assert_eq!(outcome, expected, "{one:?}, {other:?}, {end}");
                assert_eq!(a.once(&id).await.unwrap(), Outcome::Duplicate);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_consumer_of_a_database_applies_every_event() {
    for db in Database::all().await {
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            let (mut client, id) = (db.connect(library).await, round.to_string());
            let batch = [format!("{id}a"), format!("{id}b")];
            for (outcome, arrival) in
                [(Outcome::First, InOrder), (Outcome::Duplicate, OutOfOrder { last: 1 })]
            {
                for consumer in ["billing", "search"] {
                    client.consumer = consumer;
                    client.migrate_guard().await.unwrap();
                    assert_eq!(client.once(&id).await.unwrap(), outcome);
                    assert_eq!(client.first_of(&batch).await.unwrap(), [outcome; 2]);
                    assert_eq!(client.advance(&id, 1).await.unwrap(), arrival);
                }
            }
            let stored = format!(
                "SELECT count(*) FROM processed_events WHERE event_id IN ('search/{id}', 'search/{id}a')"
            );
            assert_eq!(client.number(&stored).await, 2);
        }
    }
}

/// Version 0.1.4 stored the ids without a consumer's name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_without_a_name_counts_for_every_consumer() {
    let ids = ["0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90", "eu:7", "é/7/paid"].map(str::to_owned);
    for db in Database::all().await {
        let insert = format!("INSERT INTO processed_events (event_id) VALUES ('{}')", ids.join("'), ('"));
        db.connect(Library::Sqlx).await.execute(&insert).await.unwrap();
        for (round, library) in LIBRARIES.into_iter().enumerate() {
            let mut client = db.connect(library).await;
            for consumer in ["billing", "search"] {
                client.consumer = consumer;
                for id in &ids {
                    assert_eq!(client.once(id).await.unwrap(), Outcome::Duplicate, "{library:?}: {id}");
                    let outcomes = client.first_of(&[id.clone(), format!("{round}/{id}")]).await.unwrap();
                    assert_eq!(outcomes, [Outcome::Duplicate, Outcome::First], "{library:?}: {id}");
                }
            }
        }
    }
}

pub(super) fn pairs() -> Vec<(Library, Library)> {
    LIBRARIES.into_iter().flat_map(|one| LIBRARIES.map(|other| (one, other))).collect()
}

/// Two batches contain the same ids in opposite orders, and each needs several statements.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn batches_in_opposite_orders_never_deadlock() {
    const ROUNDS_PER_PAIR: usize = 3;
    for db in Database::all().await {
        for (round, (one, other)) in pairs().repeat(ROUNDS_PER_PAIR).into_iter().enumerate() {
            let (a, b) = (db.connect(one).await, db.connect(other).await);
            let mut ids: Vec<String> = (0..1500).map(|n| format!("{round}-{n:04}")).collect();
            ids.shuffle(&mut StdRng::seed_from_u64(round as u64));
            let reversed: Vec<String> = ids.iter().rev().cloned().collect();
            let begin = db.begin();
            let batch = |mut client: Client, ids: Vec<String>| async move {
                client.begin(begin).await?;
                let outcomes = client.first_of(&ids).await?;
                client.end("COMMIT").await?;
                Ok::<_, ProcessedError>(outcomes)
            };
            let (one, other) = (tokio::spawn(batch(a, ids)), tokio::spawn(batch(b, reversed)));
            let (one, other) = (one.await.unwrap(), other.await.unwrap());
            let firsts = |outcomes: Vec<Outcome>| outcomes.iter().filter(|one| one.is_first()).count();
            let split = [firsts(one.unwrap()), firsts(other.unwrap())];
            assert!(split == [1500, 0] || split == [0, 1500], "{split:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_of_order_events_are_detected() {
    for db in Database::all().await {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.migrate_guard().await.unwrap();
            client.migrate_guard().await.unwrap();
            client.execute("DELETE FROM billing_seqs").await.unwrap();
            let mut arrivals = Vec::new();
            for (id, seq) in [("a", 3), ("a", 7), ("b", 5), ("a", 5), ("a", 7), ("a", 8), ("b", 6)] {
                client.begin(db.begin()).await.unwrap();
                arrivals.push(client.advance(id, seq).await.unwrap());
                client.end("COMMIT").await.unwrap();
            }
            let late = OutOfOrder { last: 7 };
            assert_eq!(arrivals, [InOrder, InOrder, InOrder, late, late, InOrder, InOrder]);
            client.begin(db.begin()).await.unwrap();
            assert_eq!(client.advance("a", 100).await.unwrap(), InOrder);
            client.end("ROLLBACK").await.unwrap();
            assert_eq!(client.advance("a", 9).await.unwrap(), InOrder);
            let nul = client.advance("a\0", 1).await.unwrap_err().to_string();
            assert_eq!(nul, "aggregate_id: must not contain NUL");
            let long = client.advance(&"x".repeat(1403), 1).await.unwrap_err().to_string();
            assert!(long.contains("1408 bytes, at most 1407 are allowed"), "{long}");
        }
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
                a.begin(db.begin()).await.unwrap();
                let _ = a.advance(&id, open).await.unwrap();
                let waiting = tokio::spawn(advance(b, db.begin(), id.clone(), waits));
                if db.has_row_locks() {
                    observer.until_waiting(1).await;
                }
                a.end(end).await.unwrap();
                assert_eq!(waiting.await.unwrap(), expected, "{id}");
            }
        }
    }
}

async fn advance(mut client: Client, begin: &str, id: String, seq: i64) -> Arrival {
    client.begin(begin).await.unwrap();
    let arrival = client.advance(&id, seq).await.unwrap();
    client.end("COMMIT").await.unwrap();
    arrival
}
