//! Tests operational scenarios: blocked keys, paused queues, database outages, `outbox check` and metrics.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{TOKEN_FILE, free_address, scrape};
use outbox_tests::postgres::{Options, Postgres};
use outbox_tests::process::wait_until;

use crate::released;

const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";

fn config(sink: &Controller, queue: &str) -> String {
    format!(
        "[queues.default]\nsink = \"scripted\"\n{queue}\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n[sweeper]\ninterval = \"200ms\"\n",
        sink.address()
    )
}

/// Returns the payload field `n` of a key's events, in order of first delivery.
fn delivered(sink: &Controller, key: &str) -> Vec<u64> {
    let mut seen = HashSet::new();
    let of_key = sink.delivered().into_iter().filter(|delivery| delivery.aggregate_id == key);
    of_key
        .filter(|delivery| seen.insert(delivery.id))
        .map(|delivery| {
            let body = delivery.body().expect("the body is missing");
            let value: serde_json::Value = serde_json::from_slice(&body).expect("the body should be JSON");
            value["n"].as_u64().expect("the payload should have a field `n`")
        })
        .collect()
}

/// Blocks two keys with dead letters, then retries one dead letter and discards the other. Both keys must
/// resume in order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_and_discard_unblock_keys() -> Result<()> {
    let rejects = |delivery: &outbox_sinks::scripted::Delivery| {
        let first = delivery.body().is_some_and(|body| body == br#"{"n": 0}"#);
        let bad = first && delivery.aggregate_id != "good";
        if bad { Reply::Reject("too large".to_owned()) } else { Reply::Ack }
    };
    let sink = Controller::bind(rejects).await?;
    let mut fixture = Fixture::new(Engine::Postgres, config(&sink, "on_failed = \"block\"")).await?;
    for key in ["retried", "discarded", "good"] {
        fixture.insert(key, 3).await?;
    }
    let relay = fixture.relay("relay")?;
    let failed = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED'";
    fixture.until(failed, 2, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 3, HANG_TIMEOUT).await?;
    ensure!(delivered(&sink, "good") == [0, 1, 2], "the unaffected key must be delivered");
    ensure!(
        delivered(&sink, "retried").is_empty() && delivered(&sink, "discarded").is_empty(),
        "events behind a dead letter must wait"
    );

    let list = fixture.outbox(&["failed", "list", "--format", "json"])?;
    let rows: Vec<serde_json::Value> = serde_json::from_str(&list).with_context(|| list.clone())?;
    ensure!(rows.len() == 2 && rows.iter().all(|row| row["last_error"] == "too large"), "{list}");
    let id_of = |key: &str| {
        let row =
            rows.iter().find(|row| row["aggregate_id"] == key).expect("the dead letter should be listed");
        row["id"].as_str().expect("the event id is missing").to_owned()
    };
    ensure!(
        log_has(&relay.log(), "event moved to dead letters", &id_of("retried")),
        "the dead letter was not logged: {}",
        relay.log()
    );

    sink.set_script(|_| Reply::Ack);
    fixture.outbox(&["failed", "retry", "--id", &id_of("retried")])?;
    fixture.outbox(&["failed", "discard", "--id", &id_of("discarded")])?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(
        delivered(&sink, "retried") == [0, 1, 2],
        "a retried event must keep its position: {:?}",
        delivered(&sink, "retried")
    );
    ensure!(delivered(&sink, "discarded") == [1, 2], "a discarded event must be skipped");
    let discarded = "SELECT count(*) FROM outbox_tasks
        WHERE status = 'FAILED' AND failed_at IS NULL AND receipt = 'discarded'";
    ensure!(
        fixture.number(discarded).await? == 1,
        "a discarded event must remain until retention deletes it"
    );
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 0, HANG_TIMEOUT).await
}

fn log_has(log: &str, message: &str, id: &str) -> bool {
    let has = |line: &str| {
        line.contains(message) && line.contains(id) && line.contains("Changed") && line.contains("attempts")
    };
    log.lines().any(has)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_queue_waits() -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = Fixture::new(Engine::Postgres, config(&sink, "")).await?;
    fixture.outbox(&["pause", "default"])?;
    fixture.insert("a", 2).await?;
    // `run --once` succeeds without waiting for a paused queue.
    fixture.outbox(&["run", "--once"])?;
    ensure!(
        sink.arrived() == 0 && fixture.count("PENDING").await? == 2,
        "a paused queue must not deliver events"
    );
    fixture.outbox(&["resume", "default"])?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(
        delivered(&sink, "a") == [0, 1] && fixture.count("PUBLISHED").await? == 2,
        "a resumed queue must deliver its events"
    );
    Ok(())
}

/// The relay logs a database crash, and resumes delivery without a restart once the database is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resumes_after_a_database_crash() -> Result<()> {
    let server = Postgres::start(Options::installed()?)?;
    let url = server.create_database().await?;
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let queue = "lease = \"2s\"\npublish_timeout = \"1500ms\"";
    let mut fixture = Fixture::with_url(Engine::Postgres, url.clone(), config(&sink, queue)).await?;
    let relay = fixture.relay("relay")?;
    fixture.insert("a", 3).await?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

    server.kill()?;
    ensure!(
        eventually(|| relay.log().contains("database is unavailable")).await,
        "the outage was not logged: {}",
        relay.log()
    );
    server.launch()?;
    fixture.reconnect().await?;
    fixture.insert("a", 3).await?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    // If the crash undid an event's status update, the relay sends the event again. `delivered` ignores such
    // duplicates.
    let order = delivered(&sink, "a");
    ensure!(order == [0, 1, 2, 0, 1, 2], "first deliveries {order:?}");
    ensure!(relay.log().contains("database available again"), "the recovery was not logged: {}", relay.log());
    Ok(())
}

async fn eventually(condition: impl Fn() -> bool) -> bool {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(HANG_TIMEOUT, wait).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_snoozed_events_on_postgres() -> Result<()> {
    missing_destination(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_snoozed_events_on_sqlite() -> Result<()> {
    missing_destination(Engine::Sqlite).await
}

/// Verifies that `outbox check` reports events that are postponed because their destination is missing.
/// Covers ordered and unordered queues, and events with earlier failed attempts. A dead letter that an
/// operator has retried must not be reported as postponed.
async fn missing_destination(engine: Engine) -> Result<()> {
    let script = |delivery: &outbox_sinks::scripted::Delivery| match delivery.aggregate_id.as_str() {
        "nacked-before" if delivery.retry_count == 0 => Reply::Nack("busy".to_owned()),
        "rejected" => Reply::Reject("too large".to_owned()),
        _ => Reply::Miss("no such topic".to_owned()),
    };
    let sink = Controller::bind(script).await?;
    let retry = "retry = { initial = \"50ms\", factor = 1.0, max = \"50ms\", jitter = 0.2 }";
    let loose = format!("{retry}\n[queues.loose]\nsink = \"scripted\"\nordering = \"none\"\n{retry}");
    let mut fixture = Fixture::new(engine, config(&sink, &format!("on_failed = \"block\"\n{loose}"))).await?;
    for key in ["nacked-before", "held", "rejected"] {
        fixture.insert(key, 2).await?;
    }
    fixture
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('loose', 'Order', '1')",
        )
        .await?;
    let mut relay = fixture.relay("relay")?;
    // Wait until the `nacked-before` event has a failed attempt too. `held_since` alone does not prove that
    // the event was sent: the relay postpones it unsent if another event finds the destination missing first.
    let held = "held_since IS NOT NULL AND (aggregate_id <> 'nacked-before' OR retry_count = 1)";
    for (rows, expected) in [("status = 'FAILED'", 1), (held, 3)] {
        let count = format!("SELECT count(*) FROM outbox_tasks WHERE {rows}");
        fixture.until(&count, expected, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    }
    relay.terminate();
    ensure!(relay.wait(HANG_TIMEOUT)?.success(), "{}", relay.log());
    fixture.outbox(&["failed", "retry", "--all"])?;
    let found = fixture.outbox_fails(&["check"])?;
    for (queue, events) in [("default", "2 events are"), ("loose", "1 event is")] {
        let held = format!("{events} snoozed. Last error: no such topic");
        ensure!(found.lines().any(|line| line.contains(queue) && line.contains(&held)), "{queue}: {found}");
    }

    sink.set_script(|_| Reply::Ack);
    let relay = fixture.relay("relay")?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.outbox(&["check"]).map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_is_exported_on_postgres() -> Result<()> {
    every_metric(Engine::Postgres).await
}

/// SQLite's `AUTOINCREMENT` counter for `seq` can be reset by a manual restore, or by an application test
/// that empties all tables.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_detects_a_reset_sequence_on_sqlite() -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = Fixture::new(Engine::Sqlite, config(&sink, "")).await?;
    fixture.outbox(&["check"])?;
    fixture.insert("1", 3).await?;
    fixture.outbox(&["check"])?;
    for set_back in ["UPDATE sqlite_sequence SET seq = 0", "DELETE FROM sqlite_sequence"] {
        fixture.execute(set_back).await?;
        let found = fixture.outbox_fails(&["check"])?;
        let (_, fix) = found.split_once("Run: ").with_context(|| found.clone())?;
        let (fix, _) = fix.split_once(", or a higher").with_context(|| found.clone())?;
        fixture.execute(fix).await?;
        fixture.outbox(&["check"])?;
    }
    ensure!(fixture.number("SELECT seq FROM sqlite_sequence WHERE name = 'outbox_tasks'").await? == 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_is_exported_on_sqlite() -> Result<()> {
    every_metric(Engine::Sqlite).await
}

/// Delivers an event, then checks that every released metric is still exported with the same
/// type and labels. Counters used by alerts must start at 0, because Prometheus does not count the first
/// sample of a new series as an increase.
async fn every_metric(engine: Engine) -> Result<()> {
    let other_engine = if engine == Engine::Sqlite { "outbox_safety_scans_" } else { "outbox_wal_" };
    let mut metrics = released::lines("metrics.txt")?;
    metrics.retain(|line| !line.contains(other_engine));
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let jobs = &format!(
        "[workers]\nlisten = \"127.0.0.1:0\"\ntoken_file = {TOKEN_FILE:?}\n[queues.jobs]\nworkers = true\n\
         [schedules.s]\ncron = \"@yearly\"\nqueue = \"jobs\"\n"
    );
    let directory = tempfile::tempdir()?;
    let source_file = directory.path().join("app.db");
    std::fs::File::create(&source_file)?;
    let source = format!("[source]\nurl = \"sqlite://{}\"\n", source_file.display());
    let mut fixture = Fixture::new(engine, config(&sink, "") + jobs + &source).await?;
    fixture
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('lost', 'Order', '1')",
        )
        .await?;
    fixture.insert("a", 1).await?;
    let address = free_address()?;
    let relay = fixture.relay_listening("relay", &address)?;
    let mut missing = Vec::new();
    wait_until("every metric", HANG_TIMEOUT, || {
        let scraped = scrape(&address).unwrap_or_default();
        let exported: HashSet<&str> = scraped
            .lines()
            .flat_map(|line| [Some(line), line.rsplit_once(' ').map(|(series, _)| series)])
            .flatten()
            .collect();
        missing = metrics.iter().filter(|metric| !exported.contains(metric.as_str())).collect();
        missing.is_empty()
    })
    .with_context(|| format!("missing: {missing:?}; {}", relay.log()))?;
    let scraped = scrape(&address)?;
    for counter in ["claims_expired", "scan_misses", "lease_lost", "held"] {
        let zero = format!("outbox_{counter}_total{{queue=\"default\"}} 0");
        ensure!(scraped.contains(&zero), "{zero} is missing in {scraped}");
    }
    Ok(())
}
