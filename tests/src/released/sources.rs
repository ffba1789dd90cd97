//! Upgrades a store together with a source that the same release was reading. Only the `outbox` binary touches them.

use std::fmt::Write;
use std::fs::read_to_string;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::{LEASES_HELD, released, restore_with_age};
use crate::HANG_TIMEOUT;
use crate::fixture::{Engine, Fixture};
use crate::process::poll_interval;

/// The condition for the source's rows whose events wait for an operator.
const UNFINISHED: &str = "event_type NOT IN ('source-delivered', 'fanned-out')";
const UNFINISHED_ROWS: i64 = 9;

/// The schema of the saved PostgreSQL sources.
pub const POSTGRES_TENANT: &str = "tenant_globex";

/// A saved source, whose tokens match one of the saved stores.
#[derive(Clone, Copy, Debug)]
pub struct SavedSource {
    pub release: &'static str,
    /// The source's engine, `mysql`, `postgres` or `sqlite`. The names of its queues start with it.
    pub name: &'static str,
    pub store: Engine,
}

impl SavedSource {
    fn read(self, extension: &str) -> Result<String> {
        let store = if self.store == Engine::Postgres { "postgres" } else { "sqlite" };
        let path = released(self.release, &format!("sources/{}-for-{store}.{extension}", self.name));
        read_to_string(&path).with_context(|| path.display().to_string())
    }

    /// Returns the statements that restore the source, and end the lease of its killed reader.
    pub fn script(self) -> Result<String> {
        let mut script = self.read("sql")?;
        if self.name == "postgres" {
            // The saved transaction ids belong to another server, so they could be in this server's future.
            write!(script, "SET search_path = {POSTGRES_TENANT}; UPDATE outbox_tasks SET xid = DEFAULT;")?;
        }
        // This time is in the past both as a date on a server and as seconds on SQLite.
        Ok(script + "UPDATE outbox_reader SET lease_until = '20000101'")
    }

    /// Upgrades the store and the restored source at `url`. Checks that a relay delivers what the release would have, and empties
    /// the source. `number` runs a query in the source.
    pub async fn check_upgrade(
        self,
        url: &str,
        mut number: impl AsyncFnMut(&str) -> Result<i64>,
    ) -> Result<()> {
        let (name, directory) = (self.name, TempDir::new()?);
        let file = directory.path().join("events");
        let schema = if name == "postgres" { r#"schema = "tenant_*""# } else { "" };
        let config = format!(
            r#"
[source]
url = "{url}"
{schema}

[queues]
{name}-events = {{ sink = "s", lease = "3h", publish_timeout = "1h", on_failed = "block" }}
{name}-paused = {{ sink = "s", lease = "3h", publish_timeout = "1h" }}
{name}-fan-out = {{ fan_out = {{ {name}-paused = true }}, lease = "3h", publish_timeout = "1h" }}

[sinks.s]
type = "file"
path = {file:?}
"#
        );
        let store_url = restore_with_age(self.release, self.store, &directory, LEASES_HELD).await?;
        let mut store = Fixture::with_url(self.store, store_url, config).await?;
        let relay = store.relay("relay")?;

        // The relay must copy the last row and delete the delivered one, but keep the rows of all unfinished events.
        let stored = format!("SELECT count(*) FROM outbox_tasks WHERE queue LIKE '{name}-%'");
        let copied = format!("{stored} AND event_type = 'unmarked'");
        store.until(&copied, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        until_deleted(&mut number, "event_type = 'source-delivered'").await.with_context(|| relay.log())?;
        let kept = number(&format!("SELECT count(*) FROM outbox_tasks WHERE {UNFINISHED}")).await?;
        ensure!(kept == UNFINISHED_ROWS, "the source has {kept} of {UNFINISHED_ROWS} unfinished rows");
        let early = read_to_string(&file).unwrap_or_default();
        ensure!(early.is_empty(), "these events should have waited: {early}");

        let events = format!("{name}-events");
        store.outbox(&["failed", "discard", "--queue", &events, "--error", "source row"])?;
        store.outbox(&["retry", "--queue", &events])?;
        let delayed = format!("queue = '{events}' AND event_type = 'source-delayed'");
        let now = if self.store == Engine::Postgres { "clock_timestamp()" } else { "unixepoch() * 1000" };
        store.execute(&format!("UPDATE outbox_tasks SET available_at = {now} WHERE {delayed}")).await?;
        store.outbox(&["resume", &format!("{name}-paused")])?;
        until_deleted(&mut number, "TRUE").await.with_context(|| relay.log())?;
        let unsettled = format!("{stored} AND status IN ('PENDING', 'PROCESSING')");
        store.until(&unsettled, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

        let (delivered, expected) = (deliveries_by_key(&read_to_string(file)?)?, self.read("txt")?);
        ensure!(delivered == expected, "expected:\n{expected}delivered:\n{delivered}");
        store.check_invariants().await
    }
}

async fn until_deleted(number: &mut impl AsyncFnMut(&str) -> Result<i64>, condition: &str) -> Result<()> {
    let (count, started) = (format!("SELECT count(*) FROM outbox_tasks WHERE {condition}"), Instant::now());
    while number(&count).await? > 0 {
        ensure!(started.elapsed() < HANG_TIMEOUT, "the source still has rows WHERE {condition}");
        sleep(poll_interval(started.elapsed())).await;
    }
    Ok(())
}

/// Returns a line with the key, type and id of each event in the file sink's output. Each key's lines are in order of arrival.
fn deliveries_by_key(output: &str) -> Result<String> {
    let mut events: Vec<Value> = output.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    events.sort_by_key(|event| event["aggregate_id"].to_string());
    let line = |event: &Value| {
        ["aggregate_id", "event_type", "id"].map(|field| event[field].as_str().unwrap_or_default()).join(" ")
            + "\n"
    };
    Ok(events.iter().map(line).collect())
}
