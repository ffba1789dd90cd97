//! The faults that a run can start with. They need an empty queue, and each has its own check of progress.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::clock::Direction;
use outbox_tests::fixture::Fixture;
use outbox_tests::process::{Relay, STARTUP_TIMEOUT};
use uuid::Uuid;

use super::progress::Progress;
use super::store::Store;

/// More than the socket buffers of a connection hold.
const LARGE_PAYLOAD_BYTES: usize = 8 << 20;

const DAY: Duration = Duration::from_hours(24);

/// Makes claims wait just before they return, for as long as the table `gate` has a row.
const CLOSE_GATE: [&str; 3] = [
    "CREATE TABLE gate AS SELECT 1",
    "CREATE FUNCTION wait_at_gate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
         WHILE EXISTS (SELECT FROM public.gate) LOOP PERFORM pg_sleep(0.02); END LOOP; RETURN NULL;
     END $$",
    "CREATE TRIGGER wait_at_gate AFTER INSERT ON outbox_claims FOR EACH ROW EXECUTE FUNCTION wait_at_gate()",
];

/// Suspends the only process of `queue` after it has sent a claim whose result PostgreSQL cannot finish sending.
/// Start the other processes afterwards, and call [`check_frozen_claim_is_passed`].
pub(crate) async fn freeze_in_large_claim(fixture: &mut Fixture, queue: &str, process: &Relay) -> Result<()> {
    for statement in CLOSE_GATE {
        fixture.execute(statement).await?;
    }
    // The row becomes a dead letter when its lease expires. A busy machine could not send it within the timeout.
    insert(fixture, queue, "large", LARGE_PAYLOAD_BYTES, "0").await?;
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    fixture.until(waiting, 1, STARTUP_TIMEOUT).await?;
    process.pause();
    fixture.execute("DELETE FROM gate").await
}

/// Checks that the other processes deliver a new row, and recover the frozen claim.
pub(crate) async fn check_frozen_claim_is_passed(
    fixture: &mut Fixture,
    queue: &str,
    progress: &Progress,
) -> Result<()> {
    insert(fixture, queue, "small", 0, "NULL").await?;
    progress.check(fixture).await.context("while a process is frozen in a large claim")?;
    fixture
        .until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL", 0, progress.recovery_time)
        .await
}

/// Delivers a row while the database's clock is a day ahead, and another one after the clock has been corrected.
pub(crate) async fn correct_clock_that_was_ahead(
    fixture: &mut Fixture,
    queue: &str,
    store: &Store,
    progress: &Progress,
) -> Result<()> {
    for direction in [Direction::Forward, Direction::Back] {
        store.step_clock(direction, DAY)?;
        insert(fixture, queue, "small", 0, "NULL").await?;
        progress.check(fixture).await.with_context(|| format!("after a step of a day: {direction:?}"))?;
    }
    Ok(())
}

/// Inserts a row that is both an acceptable event and a job that succeeds. `max_retries` is SQL.
async fn insert(
    fixture: &mut Fixture,
    queue: &str,
    key: &str,
    payload_bytes: usize,
    max_retries: &str,
) -> Result<()> {
    let (id, padding) = (Uuid::now_v7(), "x".repeat(payload_bytes));
    let statement = format!(
        "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, max_retries, payload)
         VALUES ('{id}', '{queue}', 'Opening', '{key}', 'scripted', {max_retries},
             '{{\"padding\": \"{padding}\"}}')"
    );
    fixture.execute(&statement).await
}
