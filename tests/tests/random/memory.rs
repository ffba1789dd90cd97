//! Tests that a relay's memory use does not grow with its backlog, with the default settings.
#![allow(clippy::print_stderr)] // Tests print their statistics.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::aws::{Emulator, REGION};
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::consume::consume;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::Relay;
use outbox_tests::{HANG_TIMEOUT, is_long_run};

const DESTINATION: &str = "memory";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1800);

/// The number of pending events and the payload size of each.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    rows: u64,
    bytes: u64,
}

/// Each of these fills all the batches that a relay can have in flight.
const SMALL_EVENTS: Backlog = Backlog { rows: 20_000, bytes: 2_000 };
const LARGE_EVENTS: Backlog = Backlog { rows: 20, bytes: 5_000_000 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_stays_bounded_with_a_large_backlog_on_postgres() -> Result<()> {
    run(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_stays_bounded_with_a_large_backlog_on_sqlite() -> Result<()> {
    run(Engine::Sqlite).await
}

/// Uses the Kafka and SQS sinks, because their clients have buffers of their own.
async fn run(engine: Engine) -> Result<()> {
    let kafka = Kafka::start(1)?;
    let brokers = kafka.brokers();
    consume("kafka.py", &["create", &brokers, DESTINATION, "4", "1", "max.message.bytes=6000000"]).await?;
    let sink = format!("type = \"kafka\"\nbrokers = \"{brokers}\"\nmax_message_bytes = 6000000");
    for backlog in [SMALL_EVENTS, LARGE_EVENTS] {
        compare(engine, &sink, backlog, if is_long_run() { 20 } else { 5 }).await?;
    }
    // An unoptimized build is too slow at signing this much for every run.
    if is_long_run() {
        let sqs = Emulator::elasticmq()?;
        consume("aws.py", &[&sqs.endpoint(), "create", DESTINATION]).await?;
        let sink = format!(
            "type = \"sqs\"\nendpoint = \"{}\"\nregion = \"{REGION}\"\naccess_key_id = \"test\"\nsecret_access_key = \"test\"",
            sqs.endpoint()
        );
        compare(engine, &sink, Backlog { rows: 5_000, ..SMALL_EVENTS }, 8).await?;
    }
    Ok(())
}

/// Delivers `backlog`, and one that is `factor` times as long. The number of batches in flight depends on timing, so
/// the peaks differ. A relay that kept the events in memory would need all of the additional bytes.
async fn compare(engine: Engine, sink: &str, backlog: Backlog, factor: u64) -> Result<()> {
    let short = peak_of_drain(engine, sink, backlog).await?;
    let long = peak_of_drain(engine, sink, Backlog { rows: backlog.rows * factor, ..backlog }).await?;
    let added_kib = backlog.rows * (factor - 1) * backlog.bytes / 1024;
    let peaks = format!(
        "{engine:?}, {backlog:?}: the peak is {short} KiB, and {long} KiB for {factor} times the backlog"
    );
    eprintln!("{peaks}");
    ensure!(long < short + added_kib / 3, peaks);
    Ok(())
}

async fn peak_of_drain(engine: Engine, sink: &str, backlog: Backlog) -> Result<u64> {
    let config = format!(
        "[queues.default]\nsink = \"measured\"\ndestination = \"{DESTINATION}\"\n[sinks.measured]\n{sink}\n"
    );
    let mut fixture = Fixture::new(engine, config).await?;
    fixture.execute(&insert(engine, backlog)).await?;
    let mut relay = fixture.relay("relay")?;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, DRAIN_TIMEOUT).await.with_context(|| relay.log())?;
    let rows = i64::try_from(backlog.rows)?;
    ensure!(fixture.count("PUBLISHED").await? == rows, "some events were not delivered");
    let peak = peak_kib(&relay)?;
    relay.terminate();
    ensure!(relay.wait(HANG_TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(peak)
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
