//! Tests applications that reopen the SQLite file for every event, as a script that calls `sqlite3` does.
//!
//! When a connection closes, SQLite deletes the WAL unless file locks show that another process has the
//! database open. The relay must therefore keep its locks. These tests are more likely to detect a lost lock
//! if `sqlite3` is older than 3.51, because newer versions check more carefully before deleting the WAL.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::process::{Relay, wait_until};
use outbox_tests::sqlite_shell::shell;
use tempfile::TempDir;
use uuid::Uuid;

const ROWS: usize = 30;

pub(crate) fn start(directory: &Path, arguments: &[&str]) -> Result<Relay> {
    let config = directory.join("outbox.toml");
    let file = |name: &str| directory.join(name).display().to_string();
    let text = format!(
        "[store]\nurl = \"sqlite://{}\"\n[store.sqlite]\ncheckpoint = \"100ms\"\n[queues.default]\nsink = \"out\"\n\
         [sinks.out]\ntype = \"file\"\npath = \"{}\"\n[http]\nlisten = \"off\"\n",
        file("app.db"),
        file("events.jsonl")
    );
    fs::write(&config, text)?;
    Relay::start(&config, arguments, &directory.join("relay.log"))
}

/// Checks that all rows exist, all events are delivered and the database is not corrupt.
fn check(database: &Path, orders: bool) -> Result<()> {
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    ensure!(shell(database, published)? == ROWS.to_string(), "rows are missing");
    if orders {
        ensure!(shell(database, "SELECT count(*) FROM orders")? == ROWS.to_string(), "orders are missing");
    }
    let integrity = shell(database, "PRAGMA integrity_check")?;
    ensure!(integrity == "ok", "{integrity}");
    Ok(())
}

fn thirty_shells(orders: bool) -> Result<()> {
    let directory = TempDir::new()?;
    let (database, events) = (directory.path().join("app.db"), directory.path().join("events.jsonl"));
    let mut migrate = start(directory.path(), &["migrate", "up"])?;
    ensure!(migrate.wait(HANG_TIMEOUT)?.success(), "migrate up: {}", migrate.log());
    let mut order = "";
    if orders {
        shell(&database, "CREATE TABLE orders (note TEXT)")?;
        order = "INSERT INTO orders VALUES ('a coffee');";
    }
    let mut relay = start(directory.path(), &["run"])?;
    let delivered = || fs::read_to_string(&events).map_or(0, |text| text.lines().count());
    for n in 1..=ROWS {
        let insert = format!(
            "BEGIN IMMEDIATE; {order} INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
             VALUES ('{}', 'Order', '{n}', '{{}}'); COMMIT",
            Uuid::now_v7()
        );
        shell(&database, &insert)?;
        // Vary the pause so that inserts occur while the relay is idle, busy or just past a checkpoint.
        std::thread::sleep(Duration::from_millis(7 * n as u64 % 50));
    }
    wait_until("all events are delivered", HANG_TIMEOUT, || delivered() >= ROWS)
        .with_context(|| format!("{} events were delivered: {}", delivered(), relay.log()))?;
    let settled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    wait_until("all events are settled", HANG_TIMEOUT, || {
        shell(&database, settled).is_ok_and(|count| count == "0")
    })?;
    check(&database, orders)?;
    relay.terminate();
    ensure!(relay.wait(HANG_TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    check(&database, orders).context("after the relay exited")
}

#[test]
fn short_lived_connections_lose_no_events() -> Result<()> {
    thirty_shells(false)
}

#[test]
fn short_lived_connections_lose_no_application_rows() -> Result<()> {
    thirty_shells(true)
}
