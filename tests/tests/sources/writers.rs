//! Simulates applications that insert events into a source, with late commits and rollbacks.
//!
//! On MySQL and SQLite, each key belongs to one writer, so writes to a key are serialised. On PostgreSQL, the writers share their keys,
//! and lock a key's row only after their inserts. Only the source's trigger then keeps the events in commit order.
//!
//! An attempt's id is the `event_type` of its row, because only some rows have an `id`. All tenants' writers make the same choices, so
//! they repeat each other's keys and ids.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_sinks::scripted::Delivery;
use outbox_tests::checker::{self, Attempt, Outcome, Report};
use processed_events::EventMeta;
use processed_events::rusqlite::{ProcessedEvents, SeqGuard};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sqlx::mysql::MySqlDatabaseError;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::kinds::{Kind, Session};
use super::setup::{Setup, source_seq};

/// The sources share this many writers.
const WRITERS: u64 = 4;
const KEYS_PER_WRITER: u64 = 8;
const SHARED_KEYS: u64 = 2;
const MAX_INSERTS: u64 = 3;
const ROLLBACK_FRACTION: f64 = 0.1;
const LATE_FRACTION: f64 = 0.05;
const TRANSACTION_INTERVAL: Duration = Duration::from_millis(80);

/// The servers' errors for a lock timeout and a deadlock.
const MYSQL_LOCK_ERRORS: [u16; 2] = [1205, 1213];
const POSTGRES_LOCK_ERRORS: [&str; 2] = ["55P03", "40P01"];

const CREATE_ORDERS: &str = "CREATE TABLE orders (key text PRIMARY KEY, version bigint NOT NULL DEFAULT 0)";

pub(crate) struct Writers {
    /// The writers of each source.
    tasks: Vec<JoinSet<Result<Vec<Attempt>>>>,
    stop: CancellationToken,
}

impl Writers {
    /// Starts writers. On a server, half of them use REPEATABLE READ and half READ COMMITTED.
    pub(crate) async fn start(setup: &mut Setup<'_>, seed: u64) -> Result<Self> {
        setup.execute(setup.kind.dialect("", "", CREATE_ORDERS)).await?;
        let stop = CancellationToken::new();
        let writers = 0..WRITERS / setup.sources.len() as u64;
        let tasks = setup.sources.iter().map(|source| {
            let start = |writer| write(setup.kind, source.url.clone(), writer, seed, stop.clone());
            writers.clone().map(start).collect()
        });
        Ok(Self { tasks: tasks.collect(), stop })
    }

    /// Returns the attempted inserts of each source. Fails if one of them deadlocked or timed out on a lock.
    pub(crate) async fn stop(self) -> Result<Vec<Vec<Attempt>>> {
        self.stop.cancel();
        let mut attempts = Vec::new();
        for tasks in self.tasks {
            attempts.push(tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat());
        }
        Ok(attempts)
    }
}

async fn write(
    kind: Kind,
    url: String,
    writer: u64,
    seed: u64,
    stop: CancellationToken,
) -> Result<Vec<Attempt>> {
    let mut rng = StdRng::seed_from_u64(seed ^ writer);
    let isolation = if writer.is_multiple_of(2) { "REPEATABLE READ" } else { "READ COMMITTED" };
    let (mut attempts, mut connection) = (Vec::new(), None);
    while !stop.is_cancelled() {
        sleep(TRANSACTION_INTERVAL).await;
        // The server may be down. In that case, the next iteration tries again.
        if connection.is_none() {
            connection = Session::open(&url).await.ok();
        }
        let Some(open) = &mut connection else { continue };

        let mut transaction = Transaction::plan(kind, writer, attempts.len() as u64, &mut rng);
        let outcome = transaction.run(kind, isolation, open).await;
        attempts.append(&mut transaction.attempts);
        if let Err(error) = outcome {
            ensure!(kind != Kind::Files, "a write to a file failed: {error:#}");
            ensure!(!is_lock_error(&error), "an insert was blocked at {isolation}: {error:#}");
            connection = None;
        }
    }
    Ok(attempts)
}

fn is_lock_error(error: &anyhow::Error) -> bool {
    let Some(cause) = error.downcast_ref().and_then(sqlx::Error::as_database_error) else { return false };
    match cause.try_downcast_ref::<MySqlDatabaseError>() {
        Some(cause) => MYSQL_LOCK_ERRORS.contains(&cause.number()),
        None => cause.code().is_some_and(|code| POSTGRES_LOCK_ERRORS.contains(&&*code)),
    }
}

struct Transaction {
    inserts: Vec<String>,
    attempts: Vec<Attempt>,
    /// The indexes of the attempts that no savepoint rolls back.
    kept: Vec<usize>,
    /// The wait after the inserts.
    delay: Duration,
    commits: bool,
}

impl Transaction {
    fn plan(kind: Kind, writer: u64, first_position: u64, rng: &mut StdRng) -> Self {
        let (mut inserts, mut attempts, mut kept) = (Vec::new(), Vec::new(), Vec::new());
        let shared_key = kind.is_postgres().then(|| rng.random_range(0..SHARED_KEYS).to_string());
        for position in first_position..first_position + rng.random_range(1..=MAX_INSERTS) {
            let id = uuid::Builder::from_random_bytes(rng.random()).into_uuid();
            let own_key = format!("{writer}-{}", rng.random_range(0..KEYS_PER_WRITER));
            let key = shared_key.clone().unwrap_or(own_key);
            let insert = insert_for(kind, id, &key);
            let ending = [None, None, None, Some("RELEASE"), Some("ROLLBACK TO")][rng.random_range(0..5)];
            inserts.push(match ending {
                Some(ending) => format!("SAVEPOINT part; {insert}; {ending} SAVEPOINT part"),
                None => insert,
            });
            kept.extend((ending != Some("ROLLBACK TO")).then_some(attempts.len()));
            attempts.push(Attempt { id, key, position, outcome: Outcome::RolledBack });
        }
        // An open transaction locks a whole SQLite file. On PostgreSQL, the usual wait lets other writers overtake this one.
        let (usual_ms, late_ms) = kind.dialect((0..1, 100..1500), (0..1, 10..150), (0..60, 100..1500));
        let delay_ms = if rng.random_bool(LATE_FRACTION) { late_ms } else { usual_ms };
        let delay = Duration::from_millis(rng.random_range(delay_ms));
        Self { inserts, attempts, kept, delay, commits: !rng.random_bool(ROLLBACK_FRACTION) }
    }

    /// Runs the statements, and updates the attempts' positions and outcomes.
    async fn run(&mut self, kind: Kind, isolation: &str, session: &mut Session) -> Result<()> {
        let begin = kind.dialect(
            format!("SET TRANSACTION ISOLATION LEVEL {isolation}; BEGIN"),
            "BEGIN IMMEDIATE".to_owned(),
            format!("BEGIN ISOLATION LEVEL {isolation}; SET LOCAL lock_timeout = '50s'"),
        );
        session.execute(&format!("{begin}; {}", self.inserts.join("; "))).await?;
        sleep(self.delay).await;
        if kind.is_postgres() {
            let lock = format!(
                "INSERT INTO orders VALUES ('{}') ON CONFLICT (key) DO UPDATE SET version = orders.version + 1 RETURNING version",
                self.attempts[0].key
            );
            let version = u64::try_from(session.number(&lock).await?)?;
            for (attempt, position) in self.attempts.iter_mut().zip(version * MAX_INSERTS..) {
                attempt.position = position;
            }
        }
        if !self.commits {
            return session.execute("ROLLBACK").await;
        }
        let commit = session.execute("COMMIT").await;
        for &index in &self.kept {
            self.attempts[index].outcome = if commit.is_ok() { Outcome::Committed } else { Outcome::Unknown };
        }
        commit
    }
}

/// Returns the statement for an attempt. The row has an id, an idempotency key or neither.
pub(crate) fn insert_for(kind: Kind, id: Uuid, key: &str) -> String {
    let (quoted_id, quoted_key) = (format!("'{id}'"), format!("'{key}'"));
    let payload = kind.bytes(&payload_for(id), 1);
    let json =
        String::from_utf8(payload_for(id)).ok().filter(|text| kind.is_postgres() && text.starts_with("{\"z"));
    let (column, payload) = json.map_or(("payload", payload), |json| ("json", format!("'{json}'")));
    let mut columns = vec![("event_type", &*quoted_id), ("aggregate_id", &quoted_key), (column, &payload)];
    let identities = ["id", kind.dialect("idempotency_key", "id", "idempotency_key")];
    let identity = identities.get(usize::from(id.as_bytes()[15]) % 3);
    columns.extend(identity.map(|&column| (column, &*quoted_id)));
    kind.insert(&columns)
}

/// Returns JSON that a database would normalize, bytes that are not UTF-8, or now and then a large payload.
fn payload_for(id: Uuid) -> Vec<u8> {
    match id.as_bytes()[14] {
        0..8 => id.as_bytes().repeat(1500),
        8..128 => [b"\xff\0", &id.as_bytes()[..]].concat(),
        128.. => format!(r#"{{"z":  "{id}", "a": 1.0, "a": "\u00e9é"}} "#).into_bytes(),
    }
}

fn attempt_of(delivery: &Delivery) -> Result<Uuid> {
    Ok(delivery.event_type.as_deref().unwrap_or_default().parse()?)
}

/// Checks the deliveries against the attempts of each source, and returns a report for each.
pub(crate) fn check(setup: &Setup<'_>, attempts: &[Vec<Attempt>]) -> Result<Vec<Report>> {
    check_consumers(setup)?;
    let sources = setup.sources.iter().zip(attempts);
    sources.map(|(source, attempts)| check_source(attempts, &setup.delivered_from(source))).collect()
}

/// Checks that `once` and `SeqGuard` each accept the first delivery of every source's event, and no other.
fn check_consumers(setup: &Setup<'_>) -> Result<()> {
    let mut consumer = rusqlite::Connection::open_in_memory()?;
    let (processed, guard) = (ProcessedEvents::default(), SeqGuard::for_consumer("billing")?);
    processed.migrate(&consumer)?;
    guard.migrate(&consumer)?;
    let (transaction, mut seen) = (consumer.transaction()?, HashSet::new());
    for delivery in &setup.sink.delivered() {
        let source = setup.sources.iter().position(|source| source.has_sent(delivery));
        ensure!(source.is_some(), "the source is unknown: {delivery:?}");
        let is_first = seen.insert((source, attempt_of(delivery)?));
        let meta = EventMeta::from_redis(delivery.headers.iter().map(|(name, value)| (name, value)))?;
        let outcome = processed.once(&transaction, "billing", meta.qualified_id())?;
        let arrival = guard.advance(
            &transaction,
            &meta.qualified_aggregate_type(),
            &meta.aggregate_id,
            meta.position(),
        )?;
        ensure!(
            (outcome.is_first(), arrival.is_in_order()) == (is_first, is_first),
            "the consumer got {outcome:?} and {arrival:?} for {meta:?}"
        );
    }
    Ok(())
}

/// Checks that exactly the committed events were delivered, unchanged, in order for each key, and each under one id.
fn check_source(attempts: &[Attempt], deliveries: &[Delivery]) -> Result<Report> {
    let (mut arrivals, mut identities) = (Vec::new(), HashMap::new());
    for delivery in deliveries {
        let attempt = attempt_of(delivery)?;
        ensure!(delivery.body() == Some(payload_for(attempt)), "the payload has changed: {delivery:?}");
        let identity = (delivery.id, source_seq(delivery));
        ensure!(
            *identities.entry(attempt).or_insert(identity) == identity,
            "the id has changed: {delivery:?}"
        );
        arrivals.push(attempt);
    }
    let report = checker::check(attempts, &arrivals);
    report.assert_clean();
    Ok(report)
}
