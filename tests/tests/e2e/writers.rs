//! Applications: writers that insert outbox rows in transactions, some rolled back, some committed long after they
//! drew their seq. Writers of a key are serialised: each key belongs to one writer.

use std::collections::HashMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection, PgConnection, SqliteConnection};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::checker::{Attempt, Outcome};

/// How the writers write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// What its keys begin with: two loads beside each other must not share a key.
    pub(crate) prefix: &'static str,
    pub(crate) keys: u64,
    pub(crate) writers: u64,
    /// Share of transactions that are rolled back.
    pub(crate) rollbacks: f64,
    /// Share of transactions that commit late, and how late at most.
    pub(crate) late: f64,
    pub(crate) max_commit_delay: Duration,
    /// Pause between two transactions of a writer: the offered load.
    pub(crate) pause: Duration,
    pub(crate) seed: u64,
}

/// One transaction, decided before it is run.
struct Transaction {
    events: Vec<(Uuid, String)>,
    outcome: Outcome,
    late: Option<Duration>,
}

fn random_transaction(rng: &mut StdRng, load: &Load, writer: u64) -> Transaction {
    let own_keys = load.keys / load.writers;
    let events = (0..rng.random_range(1..=4))
        .map(|_| {
            (
                Uuid::now_v7(),
                format!("{}{}", load.prefix, writer + load.writers * rng.random_range(0..own_keys)),
            )
        })
        .collect();
    let outcome = if rng.random_bool(load.rollbacks) { Outcome::RolledBack } else { Outcome::Committed };
    let late = rng.random_bool(load.late).then(|| load.max_commit_delay.mul_f64(rng.random_range(0.1..=1.0)));
    Transaction { events, outcome, late }
}

/// Remembers attempts and numbers them per key.
#[derive(Default)]
struct Journal {
    attempts: Vec<Attempt>,
    next: HashMap<String, u64>,
}

impl Journal {
    fn record(&mut self, transaction: Transaction, outcome: Outcome) {
        for (id, key) in transaction.events {
            let next = self.next.entry(key.clone()).or_default();
            self.attempts.push(Attempt { id, key, position: *next, outcome });
            *next += 1;
        }
    }
}

fn observed_outcome(planned: Outcome, end: Result<(), sqlx::Error>) -> Outcome {
    match (planned, end) {
        (Outcome::Committed, Err(_)) => Outcome::Unknown,
        (planned, _) => planned,
    }
}

/// Runs the load until `stop`; returns every attempt.
pub(crate) async fn write_postgres(url: &str, load: Load, stop: CancellationToken) -> Vec<Attempt> {
    let mut tasks = JoinSet::new();
    for writer in 0..load.writers {
        let (url, stop) = (url.to_owned(), stop.clone());
        tasks.spawn(async move {
            let mut connection = PgConnection::connect(&url).await.expect("the writer should connect");
            let mut rng = StdRng::seed_from_u64(load.seed ^ writer);
            let mut journal = Journal::default();
            while !stop.is_cancelled() {
                let plan = random_transaction(&mut rng, &load, writer);
                let end = run_postgres(&mut connection, &plan).await;
                let broken = end.is_err();
                let outcome = observed_outcome(plan.outcome, end);
                journal.record(plan, outcome);
                tokio::time::sleep(load.pause).await;
                // The server was away: this writer goes on when it is back.
                if broken && let Ok(fresh) = PgConnection::connect(&url).await {
                    connection = fresh;
                }
            }
            journal.attempts
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

async fn run_postgres(connection: &mut PgConnection, plan: &Transaction) -> Result<(), sqlx::Error> {
    let mut tx = connection.begin().await?;
    for (id, key) in &plan.events {
        sqlx::query(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload)
             VALUES ($1, 'Order', $2, 'Changed', json_build_object('key', $2::text))",
        )
        .bind(id)
        .bind(key)
        .execute(&mut *tx)
        .await?;
    }
    if let Some(late) = plan.late {
        tokio::time::sleep(late).await;
    }
    match plan.outcome {
        Outcome::RolledBack => tx.rollback().await,
        _ => tx.commit().await,
    }
}

/// Runs the load until `stop`; returns every attempt.
pub(crate) async fn write_sqlite(url: &str, load: Load, stop: CancellationToken) -> Vec<Attempt> {
    let mut tasks = JoinSet::new();
    for writer in 0..load.writers {
        let (url, stop) = (url.to_owned(), stop.clone());
        tasks.spawn(async move {
            let options: SqliteConnectOptions = url.parse().expect("the SQLite URL should be valid");
            let options = options.busy_timeout(Duration::from_secs(60));
            let mut connection = options.connect().await.expect("the writer should connect");
            let mut rng = StdRng::seed_from_u64(load.seed ^ writer);
            let mut journal = Journal::default();
            while !stop.is_cancelled() {
                let plan = random_transaction(&mut rng, &load, writer);
                let end = run_sqlite(&mut connection, &plan).await;
                let broken = end.is_err();
                let outcome = observed_outcome(plan.outcome, end);
                journal.record(plan, outcome);
                tokio::time::sleep(load.pause).await;
                // SQLite has rolled back what did not fit on the disk, which sqlx does not know.
                if broken && let Ok(fresh) = options.connect().await {
                    connection = fresh;
                }
            }
            journal.attempts
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

async fn run_sqlite(connection: &mut SqliteConnection, plan: &Transaction) -> Result<(), sqlx::Error> {
    let mut tx = connection.begin_with("BEGIN IMMEDIATE").await?;
    for (id, key) in &plan.events {
        sqlx::query(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload)
             VALUES (?, 'Order', ?, 'Changed', ?)",
        )
        .bind(id.to_string())
        .bind(key)
        .bind(format!(r#"{{"key": "{key}"}}"#))
        .execute(&mut *tx)
        .await?;
    }
    if let Some(late) = plan.late {
        tokio::time::sleep(late).await;
    }
    match plan.outcome {
        Outcome::RolledBack => tx.rollback().await,
        _ => tx.commit().await,
    }
}
