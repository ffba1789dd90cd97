//! Kills a broker repeatedly under load. No event may be lost or reordered, and the outages must not count
//! toward `max_retries`.
#![allow(clippy::print_stderr)] // Tests print their statistics.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::checker;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::writers::{Load, write_postgres, write_sqlite};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{Broker, relay_config};

/// How long the broker runs between becoming ready and being killed.
const UPTIME: Duration = Duration::from_secs(5);
/// How long the broker stays down.
const DOWNTIME: Duration = Duration::from_millis(500);
/// The writers continue until they have committed this many events.
const MIN_EVENTS: i64 = 501;

/// Returns the number of kills and the minimum test duration. Both are higher with `scripts/test --long`.
fn plan() -> (u32, Duration) {
    if outbox_tests::is_long_run() { (5, Duration::from_secs(60)) } else { (2, Duration::from_secs(12)) }
}

/// Repeatedly kills and restarts the broker while writers enqueue events and one relay delivers them.
pub(crate) async fn run(broker: &dyn Broker, engine: Engine) -> Result<()> {
    let destination = format!("outage-{}", Uuid::now_v7().simple());
    broker.create(&destination).await?;
    let extra = "lease = \"20s\"\npublish_timeout = \"6s\"";
    let mut fixture = Fixture::new(engine, relay_config(broker, &destination, extra)).await?;
    let mut relay = fixture.relay("relay")?;
    let load = Load {
        prefix: "k",
        keys: 200,
        writers: if engine == Engine::Postgres && outbox_tests::is_long_run() { 8 } else { 2 },
        rollbacks: 0.05,
        late: 0.0,
        max_commit_delay: Duration::from_millis(1),
        pause: Duration::from_millis(30),
        seed: 11,
    };
    let stop = CancellationToken::new();
    let writers = {
        let (url, stop) = (fixture.url.clone(), stop.clone());
        tokio::spawn(async move {
            match engine {
                Engine::Postgres => write_postgres(&url, load, stop).await,
                Engine::Sqlite => write_sqlite(&url, load, stop).await,
            }
        })
    };
    let (kills, at_least) = plan();
    let began = tokio::time::Instant::now();
    for _ in 0..kills {
        tokio::time::sleep(UPTIME).await;
        broker.kill().await?;
        tokio::time::sleep(DOWNTIME).await;
        broker.restart().await?;
    }
    tokio::time::sleep_until(began + at_least).await;
    let has_enough = format!("SELECT count(*) FROM (SELECT 1 FROM outbox_tasks LIMIT {MIN_EVENTS}) first");
    fixture.until(&has_enough, MIN_EVENTS, Duration::from_secs(180)).await?;
    stop.cancel();
    let attempts = writers.await?;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    let drained = fixture.until(unsettled, 0, Duration::from_secs(90)).await;
    ensure!(relay.try_status()?.is_none(), "the relay exited: {}", relay.log());
    drained?;

    let received = broker.consume(&destination).await?;
    let ids = received.iter().map(super::Received::id).collect::<Result<Vec<_>>>()?;
    let report = checker::check(&attempts, &ids);
    eprintln!(
        "{kills} kills: {} committed of {} attempted, {} delivered, {} duplicates",
        report.committed,
        attempts.len(),
        report.delivered,
        report.duplicates
    );
    report.assert_clean();
    let attempts = "SELECT 'event ' || seq || ': ' || last_error FROM outbox_tasks WHERE retry_count > 0";
    let attempts = fixture.texts(attempts).await?;
    ensure!(attempts.is_empty(), "failures counted as attempts: {attempts:?}\n{}", relay.log());
    ensure!(
        fixture.number("SELECT count(*) FROM outbox_tasks WHERE lost_count > 0").await? == 0,
        "a claim expired"
    );
    ensure!(fixture.count("FAILED").await? == 0, "an event became a dead letter");
    relay.terminate();
    ensure!(relay.wait(Duration::from_secs(20))?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// Checks that a queue resumes after an outage when it shares its sink with idle queues. The idle queues must
/// not prevent the queue that has events from sending the trial delivery that closes the circuit breaker.
pub(crate) async fn with_idle_queues(broker: &dyn Broker, engine: Engine, idle: usize) -> Result<()> {
    let destination = format!("idle-{}", Uuid::now_v7().simple());
    broker.create(&destination).await?;
    let queues: String = (0..idle)
        .map(|n| format!("[queues.idle{n}]\nsink = \"broker\"\ndestination = \"{destination}\"\n"))
        .collect();
    let mut fixture = Fixture::new(engine, relay_config(broker, &destination, &queues)).await?;
    let relay = fixture.relay("relay")?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.insert("before", 1).await?;
    fixture.until(published, 1, Duration::from_secs(60)).await?;
    broker.kill().await?;
    fixture.insert("during", 5).await?;
    relay.wait_for_log("sink unavailable", Duration::from_secs(60)).await?;
    // Wait long enough for every queue to get a turn at testing whether the sink has recovered.
    tokio::time::sleep(Duration::from_secs(3)).await;
    broker.restart().await?;
    let delivered = fixture.until(published, 6, Duration::from_secs(30)).await;
    delivered.with_context(|| format!("with {idle} idle queues: {}", relay.log()))
}
