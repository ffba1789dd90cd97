//! Tests SQLite files as sources: what the libraries write to them, and how the relay treats the files.

mod enqueue;
mod files;
mod refusals;
mod tenants;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::{Relay, wait_until};
use outbox_tests::sqlite_shell::shell;

const SCRIPT: &str = include_str!("../../../../migrations/sqlite-source/0002_source.sql");

/// A store and a scripted sink. The source's files are in the store's directory, or in `data` below it.
struct Setup {
    store: Fixture,
    sink: Controller,
}

impl Setup {
    /// `source` is the path in the source's URL, relative to the store's directory.
    async fn new(engine: Engine, source: &str) -> Result<Self> {
        let sink = Controller::bind(|_| Reply::Ack).await?;
        let template = format!(
            "[queues]\ndefault.sink = \"out\"\nmail.workers = true\n\
             [sinks]\nout = {{ type = \"scripted\", relay = \"RELAY\", address = \"{}\" }}\n",
            sink.address()
        );
        let mut store = Fixture::new(engine, template).await?;
        fs::create_dir(store.path("data"))?;
        store.environment.push(("OUTBOX_SOURCE__URL", format!("sqlite://{}", store.path(source).display())));
        Ok(Self { store, sink })
    }

    /// Creates a file with the source's tables and this journal mode.
    fn create(&self, name: &str, journal_mode: &str) -> Result<PathBuf> {
        let path = self.store.path(name);
        shell(&path, &format!("PRAGMA journal_mode = {journal_mode}; {SCRIPT}"))?;
        Ok(path)
    }

    /// Returns the aggregate ids of the delivered events, in order of arrival.
    fn keys(&self) -> Vec<String> {
        self.sink.delivered().into_iter().map(|delivery| delivery.aggregate_id).collect()
    }

    /// Inserts an event, and waits until the relay has delivered it and emptied the file's table.
    fn delivers(&self, file: &Path, key: &str, relay: &Relay) -> Result<()> {
        insert(file, key)?;
        let is_delivered = || self.keys().iter().any(|delivered| delivered.ends_with(key));
        wait_until(&format!("the delivery of {key}"), HANG_TIMEOUT, is_delivered)
            .and_then(|()| wait_until("an empty table", HANG_TIMEOUT, || is_empty(file)))
            .with_context(|| relay.log())
    }
}

fn insert(file: &Path, key: &str) -> Result<()> {
    shell(file, &format!("INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '{key}')"))
        .map(drop)
}

fn is_empty(file: &Path) -> bool {
    shell(file, "SELECT count(*) FROM outbox_tasks").is_ok_and(|count| count == "0")
}

/// Shuts the relay down, which releases its leases.
fn stop(mut relay: Relay) -> Result<()> {
    relay.terminate();
    ensure!(relay.wait(HANG_TIMEOUT)?.success(), relay.log());
    Ok(())
}
