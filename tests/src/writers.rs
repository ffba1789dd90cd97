//! Simulates applications that insert events in transactions.
//!
//! Some transactions roll back, and some commit long after their `seq` was assigned. Each key belongs to one
//! writer, which therefore knows the order of its commits. On PostgreSQL, it overtakes some of its own transactions.

use std::collections::HashMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection, PgConnection, SqliteConnection};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::checker::{Attempt, Outcome};

pub const TENANTS: [&str; 3] = ["first", "second", "without-endpoints"];
pub const PAID: &str = "Paid";
const OVERTAKEN_SHARE: f64 = 0.1;

/// Derives an event's tenant from the random part of its id, so that all tenants share the same keys.
pub fn tenant(id: Uuid) -> &'static str {
    TENANTS[usize::from(id.as_bytes()[15]) % TENANTS.len()]
}

pub fn event_type(id: Uuid) -> &'static str {
    if id.as_bytes()[14].is_multiple_of(2) { PAID } else { "Changed" }
}

/// The parameters of a write workload.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The prefix of every key. Concurrent workloads need different prefixes, so that they share no keys.
    pub prefix: &'static str,
    pub keys: u64,
    pub writers: u64,
    /// The fraction of transactions that are rolled back.
    pub rollbacks: f64,
    /// The fraction of transactions that wait up to `max_commit_delay` before they end.
    pub late: f64,
    pub max_commit_delay: Duration,
    /// The pause between a writer's transactions, which sets the write rate.
    pub pause: Duration,
    pub seed: u64,
}

/// The plan for one transaction.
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

/// Records attempted inserts and numbers them within each key.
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

/// Writes to PostgreSQL until `stop` is cancelled, and returns every attempted insert.
pub async fn write_postgres(url: &str, load: Load, stop: CancellationToken) -> Vec<Attempt> {
    let mut tasks = JoinSet::new();
    for writer in 0..load.writers {
        let (url, stop) = (url.to_owned(), stop.clone());
        tasks.spawn(async move {
            let mut rng = StdRng::seed_from_u64(load.seed ^ writer);
            let mut journal = Journal::default();
            let mut connection = None;
            while !stop.is_cancelled() {
                // The server may be down, even at the start. In that case, the next iteration tries again.
                if connection.is_none() {
                    connection = PgConnection::connect(&url).await.ok();
                }
                if let Some(open) = &mut connection {
                    let plan = random_transaction(&mut rng, &load, writer);
                    let is_overtaken = rng.random_bool(OVERTAKEN_SHARE);
                    let end = run_postgres(open, &plan, async {
                        if is_overtaken {
                            overtake(&url, &plan, &mut journal).await;
                        }
                    })
                    .await;
                    connection.take_if(|_| end.is_err());
                    let outcome = observed_outcome(plan.outcome, end);
                    journal.record(plan, outcome);
                }
                tokio::time::sleep(load.pause).await;
            }
            journal.attempts
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

/// Commits other events with the keys of the transaction `open`.
async fn overtake(url: &str, open: &Transaction, journal: &mut Journal) {
    let events = open.events.iter().map(|(_, key)| (Uuid::now_v7(), key.clone())).collect();
    let plan = Transaction { events, outcome: Outcome::Committed, late: None };
    let Ok(mut connection) = PgConnection::connect(url).await else { return };
    let end = async {
        // Otherwise the insert could wait for ever, behind a VACUUM FULL that waits for `open`.
        sqlx::query("SET lock_timeout = '100ms'").execute(&mut connection).await?;
        run_postgres(&mut connection, &plan, async {}).await
    };
    let outcome = observed_outcome(plan.outcome, end.await);
    journal.record(plan, outcome);
}

async fn run_postgres(
    connection: &mut PgConnection,
    plan: &Transaction,
    after_inserts: impl Future<Output = ()>,
) -> Result<(), sqlx::Error> {
    let mut tx = connection.begin().await?;
    for (id, key) in &plan.events {
        sqlx::query(
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, headers, payload)
             VALUES ($1, 'Order', $2, $3, json_build_object('tenant', $4::text), json_build_object('key', $2::text))",
        )
        .bind(id)
        .bind(key)
        .bind(event_type(*id))
        .bind(tenant(*id))
        .execute(&mut *tx)
        .await?;
    }
    after_inserts.await;
    if let Some(late) = plan.late {
        tokio::time::sleep(late).await;
    }
    match plan.outcome {
        Outcome::RolledBack => tx.rollback().await,
        _ => tx.commit().await,
    }
}

/// Writes to SQLite until `stop` is cancelled, and returns every attempted insert.
pub async fn write_sqlite(url: &str, load: Load, stop: CancellationToken) -> Vec<Attempt> {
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
                // When the disk is full, SQLite rolls back without sqlx noticing. Reconnect to reset the
                // transaction state.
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
            "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, headers, payload)
             VALUES (?, 'Order', ?, ?, json_object('tenant', ?), ?)",
        )
        .bind(id.to_string())
        .bind(key)
        .bind(event_type(*id))
        .bind(tenant(*id))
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
