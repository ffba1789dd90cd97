//! Simulates applications that insert events into a source, with late commits and rollbacks.
//!
//! Each key belongs to one writer, so writes to a key are serialised. An attempt's id is the `event_type` of its row,
//! because only some rows have an `id`.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use outbox_sinks::scripted::Delivery;
use outbox_tests::checker::{self, Attempt, Outcome, Report};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sqlx::mysql::MySqlDatabaseError;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::setup::{insert, source_seq};

const WRITERS: u64 = 4;
const KEYS_PER_WRITER: u64 = 8;
const ROLLBACK_FRACTION: f64 = 0.1;
const LATE_FRACTION: f64 = 0.05;
const TRANSACTION_INTERVAL: Duration = Duration::from_millis(80);

/// The server's errors for a lock timeout and a deadlock.
const LOCK_ERRORS: [u16; 2] = [1205, 1213];

pub(crate) struct Writers {
    tasks: JoinSet<Result<Vec<Attempt>>>,
    stop: CancellationToken,
}

impl Writers {
    /// Starts writers, of which half use REPEATABLE READ and half READ COMMITTED.
    pub(crate) fn start(url: &str, seed: u64) -> Self {
        let (mut tasks, stop) = (JoinSet::new(), CancellationToken::new());
        for writer in 0..WRITERS {
            tasks.spawn(write(format!("{url}?ssl-mode=disabled"), writer, seed, stop.clone()));
        }
        Self { tasks, stop }
    }

    /// Returns every attempted insert. Fails if one of them deadlocked or timed out on a lock.
    pub(crate) async fn stop(self) -> Result<Vec<Attempt>> {
        self.stop.cancel();
        Ok(self.tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat())
    }
}

async fn write(url: String, writer: u64, seed: u64, stop: CancellationToken) -> Result<Vec<Attempt>> {
    let mut rng = StdRng::seed_from_u64(seed ^ writer);
    let isolation = if writer.is_multiple_of(2) { "REPEATABLE READ" } else { "READ COMMITTED" };
    let (mut attempts, mut connection) = (Vec::new(), None);
    while !stop.is_cancelled() {
        sleep(TRANSACTION_INTERVAL).await;
        // The server may be down. In that case, the next iteration tries again.
        if connection.is_none() {
            connection = MySqlConnection::connect(&url).await.ok();
        }
        let Some(open) = &mut connection else { continue };

        let planned =
            if rng.random_bool(ROLLBACK_FRACTION) { Outcome::RolledBack } else { Outcome::Committed };
        let delay_ms = if rng.random_bool(LATE_FRACTION) { rng.random_range(100..1500) } else { 0 };
        let mut statements = format!("SET TRANSACTION ISOLATION LEVEL {isolation}; BEGIN");
        let first = attempts.len();
        for _ in 0..rng.random_range(1..=3) {
            let id = uuid::Builder::from_random_bytes(rng.random()).into_uuid();
            let key = format!("{writer}-{}", rng.random_range(0..KEYS_PER_WRITER));
            statements += &format!("; {}", insert_for(id, &key));
            attempts.push(Attempt { id, key, position: attempts.len() as u64, outcome: planned });
        }
        let transaction = async {
            sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut *open).await?;
            sleep(Duration::from_millis(delay_ms)).await;
            sqlx::raw_sql(if planned == Outcome::Committed { "COMMIT" } else { "ROLLBACK" })
                .execute(open)
                .await
        };
        if let Err(error) = transaction.await {
            let cause = error.as_database_error().and_then(|error| error.try_downcast_ref());
            if cause.is_some_and(|cause: &MySqlDatabaseError| LOCK_ERRORS.contains(&cause.number())) {
                bail!("an insert was blocked at {isolation}: {error}");
            }
            connection = None;
            if planned == Outcome::Committed {
                attempts[first..].iter_mut().for_each(|attempt| attempt.outcome = Outcome::Unknown);
            }
        }
    }
    Ok(attempts)
}

/// Returns the statement for an attempt. The row has an id, an idempotency key or neither.
pub(crate) fn insert_for(id: Uuid, key: &str) -> String {
    let (quoted_id, quoted_key) = (format!("'{id}'"), format!("'{key}'"));
    let payload = format!("x'{}'", hex::encode(payload_for(id)));
    let mut columns = vec![("event_type", &*quoted_id), ("aggregate_id", &quoted_key), ("payload", &payload)];
    let identity = ["id", "idempotency_key"].get(usize::from(id.as_bytes()[15]) % 3);
    columns.extend(identity.map(|&column| (column, &*quoted_id)));
    insert(&columns)
}

/// Returns JSON that a database would normalize, bytes that are not UTF-8, or now and then a large payload.
fn payload_for(id: Uuid) -> Vec<u8> {
    match id.as_bytes()[14] {
        0..8 => id.as_bytes().repeat(1500),
        8..128 => [b"\xff\0", &id.as_bytes()[..]].concat(),
        128.. => format!(r#"{{"z":  "{id}", "a": 1.0, "a": "\u00e9é"}} "#).into_bytes(),
    }
}

/// Checks that exactly the committed events were delivered, unchanged, in order for each key, and each under one id.
pub(crate) fn check(attempts: &[Attempt], deliveries: &[Delivery]) -> Result<Report> {
    let (mut arrivals, mut identities) = (Vec::new(), HashMap::new());
    for delivery in deliveries {
        let attempt: Uuid = delivery.event_type.as_deref().unwrap_or_default().parse()?;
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
