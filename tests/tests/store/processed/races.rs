//! Tests concurrent transactions that mark the same events as processed.

use processed_events::{Outcome, ProcessedError};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use super::client::{Client, Database, LIBRARIES};
use super::contract::pairs;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_stale_snapshot_causes_a_retryable_error() {
    for db in Database::all().await {
        let begins: &[&str] = if db.is_postgres() {
            &["BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL SERIALIZABLE"]
        } else {
            &["BEGIN"]
        };
        for (round, (one, other)) in pairs().into_iter().enumerate() {
            for begin in begins {
                let id = format!("{round}-{begin}");
                let (mut a, mut b) = (db.connect(one).await, db.connect(other).await);
                b.begin(begin).await.unwrap();
                b.number("SELECT count(*) FROM effects").await;
                assert_eq!(a.once(&id).await.unwrap(), Outcome::First);
                assert_try_again(b.once(&id).await);
                b.end("ROLLBACK").await.unwrap();
                b.begin(begin).await.unwrap();
                assert_eq!(b.once(&id).await.unwrap(), Outcome::Duplicate);
                b.end("ROLLBACK").await.unwrap();
            }
        }
    }
}

fn assert_try_again<T: std::fmt::Debug>(result: Result<T, ProcessedError>) {
    let error = result.unwrap_err();
    assert!(error.is_try_again() && error.to_string().starts_with("try the transaction again: "), "{error}");
}

/// A lock timeout becomes `TryAgain`, both in the crate's statements and in the consumer's own.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lock_timeout_is_retryable() {
    for db in Database::all().await {
        let short_timeout = db.dialect("SET lock_timeout = '20ms'", "PRAGMA busy_timeout = 20");
        for (round, (one, other)) in pairs().into_iter().enumerate() {
            let id = round.to_string();
            let (mut a, mut b) = (db.connect(one).await, db.connect(other).await);
            a.begin(db.begin()).await.unwrap();
            assert_eq!(a.once(&id).await.unwrap(), Outcome::First);
            b.execute(short_timeout).await.unwrap();
            b.begin("BEGIN").await.unwrap();
            assert_try_again(b.once(&id).await);
            b.end("ROLLBACK").await.unwrap();
            assert_try_again(b.execute(db.dialect("DROP TABLE processed_events", "BEGIN IMMEDIATE")).await);
            a.end("ROLLBACK").await.unwrap();
        }
    }
}

/// Two transactions deadlock by calling `once` for the same ids in opposite orders. `first_of` avoids such
/// deadlocks by sorting the ids.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_deadlock_is_retryable() {
    for db in Database::all().await.into_iter().filter(Database::is_postgres) {
        for (round, (one, other)) in pairs().into_iter().enumerate() {
            let (x, y) = (format!("x{round}"), format!("y{round}"));
            let (mut a, mut b) = (db.connect(one).await, db.connect(other).await);
            for (client, first) in [(&mut a, &x), (&mut b, &y)] {
                client.begin("SET deadlock_timeout = '20ms'; BEGIN").await.unwrap();
                assert_eq!(client.once(first).await.unwrap(), Outcome::First);
            }
            let crossing = tokio::spawn(async move {
                let outcome = a.once(&y).await;
                a.end("ROLLBACK").await.unwrap();
                outcome
            });
            let outcome = b.once(&x).await;
            b.end("ROLLBACK").await.unwrap();
            let (won, lost) = match (crossing.await.unwrap(), outcome) {
                (Ok(won), lost) | (lost, Ok(won)) => (won, lost),
                (one, other) => panic!("both transactions failed: {one:?}, {other:?}"),
            };
            assert_eq!(won, Outcome::First);
            assert_try_again(lost);
        }
    }
}

const EVENTS: usize = 120;
const CONSUMERS: u64 = 6;

/// Each consumer receives all events in a different order. It rolls back a third of its transactions and
/// retries those events later.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_consumers_apply_each_event_once() {
    for db in Database::all().await {
        let mut consumers = JoinSet::new();
        for consumer in 0..CONSUMERS {
            let client = db.connect(LIBRARIES[consumer as usize % 2]).await;
            consumers.spawn(consume(client, db.begin(), consumer));
        }
        let firsts: usize = consumers.join_all().await.into_iter().sum();
        assert_eq!(firsts, EVENTS);
        let mut client = db.connect(super::client::Library::Sqlx).await;
        assert_eq!(client.number("SELECT count(*) FROM effects").await, EVENTS as i64);
        assert_eq!(client.number("SELECT count(DISTINCT event_id) FROM effects").await, EVENTS as i64);
    }
}

/// Processes all events and returns the number that this consumer applied.
async fn consume(mut client: Client, begin: &str, seed: u64) -> usize {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut pending: Vec<usize> = (0..EVENTS).collect();
    pending.shuffle(&mut rng);
    let mut firsts = 0;
    while let Some(event) = pending.pop() {
        client.begin(begin).await.unwrap();
        let outcome = client.once(&event.to_string()).await.unwrap();
        if outcome.is_first() {
            client.execute(&format!("INSERT INTO effects VALUES ('{event}')")).await.unwrap();
        }
        if rng.random_bool(0.33) {
            client.end("ROLLBACK").await.unwrap();
            pending.insert(0, event);
            continue;
        }
        client.end("COMMIT").await.unwrap();
        firsts += usize::from(outcome.is_first());
    }
    firsts
}
