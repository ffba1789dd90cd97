//! Tests that a relay's memory use is bounded by its batch limits, regardless of the size of the backlog.
#![allow(clippy::print_stderr)] // Tests print their statistics.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::process::Relay;
use uuid::Uuid;

use crate::fixture::{Engine, Fixture};
use crate::sinks::Broker;
use crate::sinks::aws::discarding_sqs;
use crate::sinks::kafka::Cluster;

const MAX_RESIDENT_KIB: u64 = 150 * 1024;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1800);

/// The number of pending events and the payload size of each.
#[derive(Clone, Copy)]
struct Backlog {
    rows: u64,
    bytes: u64,
}

fn backlogs() -> [Backlog; 2] {
    let long = outbox_tests::is_long_run();
    let (small, large) = if long { (1_000_000, 200) } else { (20_000, 20) };
    [Backlog { rows: small, bytes: 2_000 }, Backlog { rows: large, bytes: 5_000_000 }]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_stays_bounded_with_a_large_backlog_on_postgres() -> Result<()> {
    run(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_stays_bounded_with_a_large_backlog_on_sqlite() -> Result<()> {
    run(Engine::Sqlite).await
}

async fn run(engine: Engine) -> Result<()> {
    let _permit = outbox_tests::heavy_test_permit().await;
    let topic = format!("memory-{}", Uuid::now_v7().simple());
    // A relay needs less memory with the null sink, so the Kafka sink alone shows the same bound.
    let null = outbox_tests::is_long_run().then(|| "type = \"null\"".to_owned());
    for sink in null.into_iter().chain([kafka(&topic).await?]) {
        for backlog in backlogs() {
            drain(engine, &topic, &sink, backlog).await?;
        }
    }
    // An unoptimized build is too slow at signing this much for every run.
    if outbox_tests::is_long_run() {
        let (_server, sink, queue) = discarding_sqs().await?;
        drain(engine, &queue, &sink, Backlog { rows: 100_000, bytes: 2_000 }).await?;
    }
    Ok(())
}

/// Creates a topic and returns the settings of a Kafka sink. Kafka is included because its client has
/// internal buffers.
async fn kafka(topic: &str) -> Result<String> {
    let cluster = Cluster::shared().await?;
    cluster.create_with(topic, &["max.message.bytes=6000000"]).await?;
    Ok(format!("{}max_message_bytes = 6000000", cluster.sink()))
}

async fn drain(engine: Engine, destination: &str, sink: &str, backlog: Backlog) -> Result<()> {
    // The number of batches in flight depends on timing. Six batches of the default size, together with the Kafka
    // client's copies, would exceed the bound.
    let config = format!(
        "[queues.default]\nsink = \"measured\"\ndestination = \"{destination}\"\nbatch_bytes = \"4MiB\"\n\
         [sinks.measured]\n{sink}\n"
    );
    let mut fixture = Fixture::new(engine, config).await?;
    fixture.execute(&insert(engine, backlog)).await?;
    let mut relay = fixture.relay("relay")?;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, DRAIN_TIMEOUT).await.with_context(|| relay.log())?;
    let rows = i64::try_from(backlog.rows)?;
    ensure!(fixture.count("PUBLISHED").await? == rows, "some events were not delivered");
    let peak = peak_kib(&relay)?;
    eprintln!(
        "{engine:?}, {} rows of {} bytes, {}: peak memory {} MiB",
        backlog.rows,
        backlog.bytes,
        sink.lines().next().unwrap_or_default(),
        peak / 1024
    );
    ensure!(peak < MAX_RESIDENT_KIB, "peak resident memory is too high: {peak} KiB");
    relay.terminate();
    ensure!(relay.wait(Duration::from_secs(20))?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

fn insert(engine: Engine, Backlog { rows, bytes }: Backlog) -> String {
    match engine {
        Engine::Postgres => format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) \
             SELECT 'Order', (i % 5000)::text, json_build_object('text', repeat('x', {bytes})) \
             FROM generate_series(1, {rows}) i"
        ),
        Engine::Sqlite => format!(
            "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) \
             INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
             SELECT printf('00000000-0000-4000-8000-%012x', i), 'Order', i % 5000, \
             '{{\"text\": \"' || replace(hex(zeroblob({bytes} / 2)), '0', 'x') || '\"}}' FROM n"
        ),
    }
}

/// Returns the relay's peak resident memory, as reported by the kernel.
fn peak_kib(relay: &Relay) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", relay.pid()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}
