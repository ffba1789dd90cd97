//! Checks the basic functions of a relay with default features, on both databases. `scripts/test --arm` repeats these
//! tests with a relay for 64-bit Arm.

use std::collections::HashSet;
use std::fs;
use std::ops::Range;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::job_queue::{self, COUNT_UNFINISHED};
use outbox_tests::stall::Stall;
use uuid::Uuid;

use crate::sinks::{Broker, kafka, redis, relay_config};

const KEYS: u32 = 10;
const EVENTS_BEFORE_KILL: u32 = 200;
const EVENTS: u32 = 300;

fn numbered_events(numbers: Range<u32>) -> Vec<NewEvent> {
    numbers.map(|n| NewEvent::new("Order", (n % KEYS).to_string()).json_text(n.to_string())).collect()
}

/// Kills a relay after the broker has acknowledged an event, and before the database has recorded that.
async fn deliver_through_a_kill(broker: &dyn Broker, engine: Engine) -> Result<()> {
    let destination = format!("kill-{}", Uuid::now_v7().simple());
    broker.create(&destination).await?;
    let config = relay_config(broker, &destination, "lease = \"2h\"\npublish_timeout = \"2m\"");
    let mut fixture = Fixture::new(engine, config).await?;
    fixture.enqueue(numbered_events(0..EVENTS_BEFORE_KILL)).await?;
    let halfway = format!("NEW.status = 'PUBLISHED' AND NEW.seq = {}", EVENTS_BEFORE_KILL / 2);
    let stall = Stall::on_update(&mut fixture, "outbox_tasks", &halfway).await?;
    let mut first = fixture.relay("first")?;
    stall.kill(&mut fixture, &mut first).await?;
    fixture.wait_for_sessions_to_end().await?;
    ensure!(fixture.count("PROCESSING").await? > 0, "the relay held no claim");

    fixture.enqueue(numbered_events(EVENTS_BEFORE_KILL..EVENTS)).await?;
    fixture.expire_leases().await?;
    let mut second = fixture.relay("second")?;
    fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await.with_context(|| second.log())?;
    job_queue::stop(&mut second)?;
    fixture.check_invariants().await?;

    let mut numbers = Vec::<u32>::new();
    for message in broker.consume(&destination).await? {
        numbers.push(serde_json::from_slice(&message.body.context("no body")?)?);
    }
    let (deliveries, mut seen) = (numbers.len(), HashSet::new());
    numbers.retain(|n| seen.insert(*n));
    for key in 0..KEYS {
        let has_key = |n: &u32| n % KEYS == key;
        let received: Vec<_> = numbers.iter().copied().filter(has_key).collect();
        let expected: Vec<_> = (0..EVENTS).filter(has_key).collect();
        ensure!(received == expected, "events of key {key} were lost or reordered: {received:?}");
    }
    ensure!(deliveries > numbers.len(), "no acknowledged event was sent again");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_causes_no_loss_or_reordering_in_redis() -> Result<()> {
    let server = redis::Server::start(&[])?;
    deliver_through_a_kill(&server, Engine::Sqlite).await.context("SQLite")?;
    deliver_through_a_kill(&server, Engine::Postgres).await.context("PostgreSQL")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_causes_no_loss_or_reordering_in_kafka() -> Result<()> {
    let cluster = kafka::Cluster::shared().await?;
    deliver_through_a_kill(&cluster, Engine::Sqlite).await.context("SQLite")?;
    deliver_through_a_kill(&cluster, Engine::Postgres).await.context("PostgreSQL")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_job_completes_and_leaves_no_process() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let mut fixture = Fixture::new(engine, job_queue::config("")).await?;
        fixture.enqueue(vec![NewEvent::new("Mail", "1").queue("jobs").json_text("42")]).await?;
        // `timeout` starts a process group of its own.
        let script = r#"timeout 600 sleep 600 & echo "$(cat) $!""#;
        let log = fixture.outbox(&["work", "jobs", "--once", "--lease=1h", "--", "sh", "-c", script])?;

        let receipt = fixture.texts("SELECT receipt FROM outbox_tasks WHERE status = 'PUBLISHED'").await?;
        let child = receipt.first().and_then(|line| line.strip_prefix("42 "));
        let child = child.with_context(|| format!("{engine:?}: the job stored {receipt:?}: {log}"))?;
        // The file is empty for a zombie.
        let command_line = fs::read(format!("/proc/{child}/cmdline")).unwrap_or_default();
        ensure!(command_line.is_empty(), "{engine:?}: the command's child is still running: {log}");
    }
    Ok(())
}
