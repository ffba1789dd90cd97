//! The fixture of these tests: a source, a store and a scripted sink.
//!
//! A pattern starts with two tenants. The fixture runs each statement in both, so they repeat each other's keys and ids. Counts and
//! payloads are those of one tenant, and must be the same for the other.

use std::fmt::Debug;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::mysql::{self, MySql};
use outbox_tests::process::{Relay, outbox_bin, poll_interval};
use outbox_tests::{HANG_TIMEOUT, postgres};
use sqlx::MySqlConnection;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::kinds::{Kind, Session, Source};

/// The columns of a row, each with a SQL expression.
pub(crate) type Columns<'a> = &'a [(&'a str, &'a str)];

pub(crate) const PASSWORD: &str = "hunter2";

/// The relays and commands get `[source]` from their environment, so that a test can change it for each process.
pub(crate) struct Setup<'a> {
    pub(crate) server: &'a MySql,
    /// The single source's database. With a pattern, it is empty, and the tenants' names start with its name.
    pub(crate) database: String,
    /// A connection to that database, as `root`.
    pub(crate) application: MySqlConnection,
    pub(crate) kind: Kind,
    pub(crate) sources: Vec<Source>,
    pub(crate) store: Fixture,
    pub(crate) sink: Controller,
    template: String,
    /// The directory of SQLite sources.
    files: TempDir,
}

impl Setup<'static> {
    /// Creates a migrated source on the shared server. `settings` continues the table `[queues.default]`.
    pub(crate) async fn new(engine: Engine, settings: &str) -> Result<Self> {
        Self::of(Kind::Single, engine, settings).await
    }

    pub(crate) async fn of(kind: Kind, engine: Engine, settings: &str) -> Result<Self> {
        Self::of_on(kind, mysql::shared(), engine, settings).await
    }
}

impl<'a> Setup<'a> {
    pub(crate) async fn on(server: &'a MySql, engine: Engine, settings: &str) -> Result<Self> {
        Self::of_on(Kind::Single, server, engine, settings).await
    }

    pub(crate) async fn of_on(kind: Kind, server: &'a MySql, engine: Engine, settings: &str) -> Result<Self> {
        let mut setup = Self::empty(kind, server, engine, settings).await?;
        if kind != Kind::Single {
            let (mut north, south) =
                (setup.create_tenant("north").await?, setup.create_tenant("south").await?);
            // The other file keeps its rollback journal.
            north.session.execute(kind.dialect("", "PRAGMA journal_mode = WAL")).await?;
            setup.sources = vec![north, south];
        }
        setup.succeeds(&["migrate", "up"]).await?;
        Ok(setup)
    }

    /// Migrates only the store.
    pub(crate) async fn without_tables(server: &'a MySql, engine: Engine, settings: &str) -> Result<Self> {
        Self::empty(Kind::Single, server, engine, settings).await
    }

    /// Creates a single source that has no tables, or a pattern that has no match.
    pub(crate) async fn empty(kind: Kind, server: &'a MySql, engine: Engine, settings: &str) -> Result<Self> {
        let sink = Controller::bind(|_| Reply::Ack).await?;
        let template = format!(
            "[sweeper]\ninterval = \"500ms\"\n[sinks.null]\ntype = \"null\"\n\
             [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n\
             [queues.default]\nsink = \"scripted\"\n{settings}\n",
            sink.address()
        );
        let database = server.create_database().await?;
        let application = server.connect(&database).await?;
        let store = Fixture::new(engine, template.clone()).await?;
        let (sources, files) = (Vec::new(), TempDir::new()?);
        let mut setup = Self { server, database, application, kind, sources, store, sink, template, files };
        let url = setup.url_of(&setup.selector());
        if kind == Kind::Single {
            setup.sources.push(Source {
                tenant: None,
                session: Session::open(&url).await?,
                url: url.clone(),
            });
        }
        setup.set_url(url);
        Ok(setup)
    }

    /// Returns the name of the single source's database, or the pattern of the tenants' names.
    fn selector(&self) -> String {
        if self.kind == Kind::Single { self.database.clone() } else { format!("{}_*", self.database) }
    }

    fn url_of(&self, name: &str) -> String {
        self.kind.dialect(self.server.url(name), format!("sqlite://{}", self.file_of(name).display()))
    }

    pub(crate) fn file_of(&self, name: &str) -> PathBuf {
        self.files.path().join(format!("{name}.db"))
    }

    /// Creates a match of the pattern, without tables. It is not added to `sources`.
    pub(crate) async fn create_tenant(&mut self, suffix: &str) -> Result<Source> {
        let name = format!("{}_{suffix}", self.database);
        if self.kind == Kind::Files {
            File::create_new(self.file_of(&name))?;
        } else {
            mysql::execute(&mut self.application, &format!("CREATE DATABASE `{name}`")).await?;
        }
        let url = self.url_of(&name);
        Ok(Source { tenant: Some(name), session: Session::open(&url).await?, url })
    }

    /// Sets a variable for the processes that start from now on.
    pub(crate) fn set(&mut self, variable: &'static str, value: String) {
        self.store.environment.retain(|(name, _)| *name != variable);
        self.store.environment.push((variable, value));
    }

    pub(crate) fn set_url(&mut self, url: String) {
        self.set("OUTBOX_SOURCE__URL", url);
    }

    /// Creates a user with the privileges that the relay needs, and connects as that user from now on. Files have no users.
    pub(crate) async fn use_least_privileges(&mut self) -> Result<()> {
        let user = self.database.clone();
        let grants = match self.kind {
            Kind::Single => format!(
                "GRANT SELECT, UPDATE (held), DELETE ON outbox_tasks TO {user};
                 GRANT SELECT, UPDATE ON outbox_reader TO {user}"
            ),
            Kind::Databases => format!(r"GRANT SELECT, UPDATE, DELETE ON `{user}\_%`.* TO {user}"),
            Kind::Files => return Ok(()),
        };
        let create = format!("CREATE USER {user} IDENTIFIED BY '{PASSWORD}'; {grants}");
        mysql::execute(&mut self.application, &create).await?;
        self.set_url(self.server.url_as(&format!("{user}:{PASSWORD}"), &self.selector()));
        Ok(())
    }

    /// Suspends a relay at a time when it has no lock on a SQLite file, which would block all other writers.
    pub(crate) async fn pause(&mut self, relay: &Relay) -> Result<()> {
        let is_paused = async || {
            self.store.pause(relay).await?;
            for source in &mut self.sources {
                if source.is_file_locked().await? {
                    relay.resume();
                    return Ok(false);
                }
            }
            Ok(true)
        };
        until("the relay to hold no lock", is_paused).await
    }

    /// Returns a new, empty store with the same configuration.
    pub(crate) async fn empty_store(&self) -> Result<Fixture> {
        let mut store = Fixture::new(self.store.engine(), self.template.clone()).await?;
        store.environment.clone_from(&self.store.environment);
        Ok(store)
    }

    /// Returns a backup of the store.
    pub(crate) async fn copy_of_store(&mut self) -> Result<Fixture> {
        let (engine, directory) = (self.store.engine(), TempDir::new()?);
        let url = match engine {
            Engine::Postgres => {
                let url = postgres::shared().create_database().await?;
                let dump = Command::new("pg_dump").arg(&self.store.url).output()?;
                ensure!(dump.status.success(), "pg_dump: {}", String::from_utf8_lossy(&dump.stderr));
                postgres::psql(&url, &String::from_utf8(dump.stdout)?)?;
                url
            }
            Engine::Sqlite => {
                let path = directory.path().join("outbox.db");
                self.store.execute(&format!("VACUUM INTO '{}'", path.display())).await?;
                rusqlite::Connection::open(&path)?.execute_batch("PRAGMA journal_mode = WAL")?;
                format!("sqlite://{}", path.display())
            }
        };
        let mut store = Fixture::open(engine, directory, url, self.template.clone()).await?;
        store.environment.clone_from(&self.store.environment);
        Ok(store)
    }

    /// Runs statements in each source.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<()> {
        for source in &mut self.sources {
            source.session.execute(sql).await?;
        }
        Ok(())
    }

    /// Inserts a row with the key `Order/1` and the payload `{}`, unless `columns` replaces them.
    pub(crate) async fn insert(&mut self, columns: Columns<'_>) -> Result<()> {
        self.execute(&insert(columns)).await
    }

    /// Inserts a row with this payload, and waits until it is delivered.
    pub(crate) async fn delivers(&mut self, payload: &str, relay: &Relay) -> Result<()> {
        self.insert(&[("payload", &format!("'{payload}'"))]).await?;
        self.until_delivered(payload, relay).await
    }

    /// Waits until each source's event with this payload is delivered.
    pub(crate) async fn until_delivered(&self, payload: &str, relay: &Relay) -> Result<()> {
        let has_payload = |source| self.payloads_of(source).iter().any(|delivered| delivered == payload);
        let is_delivered = async || Ok(self.sources.iter().all(has_payload));
        until(&format!("the delivery of {payload}"), is_delivered).await.with_context(|| relay.log())
    }

    /// Inserts `count` rows over 50 keys. The SQL expression `payload` can use the row's number `n`, which starts at 0.
    pub(crate) async fn insert_many(&mut self, queue: &str, count: i64, payload: &str) -> Result<()> {
        // Both servers limit the depth of a recursion.
        for first in (0..count).step_by(1000) {
            let last = count.min(first + 1000) - 1;
            self.execute(&format!(
                "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
                 WITH RECURSIVE numbers (n) AS (SELECT {first} UNION ALL SELECT n + 1 FROM numbers WHERE n < {last})
                 SELECT '{queue}', 'Order', n % 50, CAST({payload} AS CHAR) FROM numbers ORDER BY n"
            ))
            .await?;
        }
        Ok(())
    }

    /// Counts the rows that match `condition` in each source.
    pub(crate) async fn rows_of_each(&mut self, condition: &str) -> Result<Vec<i64>> {
        try_join_all(self.sources.iter_mut().map(|source| source.rows(condition))).await
    }

    pub(crate) async fn rows(&mut self, condition: &str) -> Result<i64> {
        Ok(common(self.rows_of_each(condition).await?))
    }

    pub(crate) async fn until_rows(&mut self, condition: &str, expected: i64, relay: &Relay) -> Result<()> {
        let what = format!("{expected} rows in the source WHERE {condition}");
        let has_rows = async || Ok(self.rows_of_each(condition).await?.iter().all(|&rows| rows == expected));
        let waited = until(&what, has_rows).await;
        let found = self.rows_of_each(condition).await?;
        waited.with_context(|| format!("found {found:?} rows: {}", relay.log()))
    }

    pub(crate) async fn until_empty(&mut self, relay: &Relay) -> Result<()> {
        self.until_rows("TRUE", 0, relay).await
    }

    /// Returns a query for each source that counts its events in the store.
    fn store_counts(&self, condition: &str) -> Vec<String> {
        let count = |own| format!("SELECT count(*) FROM outbox_tasks WHERE ({condition}) AND {own}");
        self.sources.iter().map(Source::in_store).map(count).collect()
    }

    /// Counts the store's events that match `condition`.
    pub(crate) async fn stored(&mut self, condition: &str) -> Result<i64> {
        let mut counts = Vec::new();
        for count in self.store_counts(condition) {
            counts.push(self.store.number(&count).await?);
        }
        Ok(common(counts))
    }

    pub(crate) async fn until_stored(&mut self, condition: &str, expected: i64, relay: &Relay) -> Result<()> {
        for count in self.store_counts(condition) {
            self.store.until(&count, expected, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        }
        Ok(())
    }

    pub(crate) async fn expire_lease(&mut self) -> Result<()> {
        try_join_all(self.sources.iter_mut().map(Source::expire_lease)).await.map(drop)
    }

    /// Returns the delivered events of one source, in order of arrival.
    pub(crate) fn delivered_from(&self, source: &Source) -> Vec<Delivery> {
        self.sink.delivered().into_iter().filter(|delivery| source.has_sent(delivery)).collect()
    }

    pub(crate) fn payloads_of(&self, source: &Source) -> Vec<String> {
        self.delivered_from(source).iter().map(payload).collect()
    }

    /// Returns the delivered payloads, in order of arrival.
    pub(crate) fn payloads(&self) -> Vec<String> {
        common(self.sources.iter().map(|source| self.payloads_of(source)).collect())
    }

    /// Starts a command with a configuration file of its own.
    pub(crate) fn start(&self, arguments: &[&str]) -> Result<Relay> {
        let (config, log) = self.store.relay_files(&Uuid::now_v7().to_string(), "off")?;
        Relay::start_with_env(&config, arguments, &log, &self.store.environment)
    }

    /// Runs a command that must exit with `code` and print all of `fragments`, without blocking concurrent cases.
    pub(crate) async fn exits(&self, arguments: &[&str], code: i32, fragments: &[&str]) -> Result<String> {
        exits(self.start(arguments)?, code, fragments).await.with_context(|| format!("{arguments:?}"))
    }

    pub(crate) async fn succeeds(&self, arguments: &[&str]) -> Result<String> {
        self.exits(arguments, 0, &[]).await
    }
}

/// Returns the result that all sources have in common.
fn common<T: PartialEq + Debug>(mut results: Vec<T>) -> T {
    results.dedup();
    assert_eq!(results.len(), 1, "the tenants differ: {results:?}");
    results.remove(0)
}

/// Returns the statement of [`Setup::insert`].
pub(crate) fn insert(columns: Columns<'_>) -> String {
    let defaults = [("aggregate_type", "'Order'"), ("aggregate_id", "'1'"), ("payload", "'{}'")];
    let unset = defaults.iter().filter(|(default, _)| columns.iter().all(|(name, _)| name != default));
    let (names, values): (Vec<_>, Vec<_>) = columns.iter().chain(unset).copied().unzip();
    format!("INSERT INTO outbox_tasks ({}) VALUES ({})", names.join(", "), values.join(", "))
}

/// Starts `outbox` in `directory`, without `--config`.
pub(crate) fn start_in(directory: &TempDir, variables: &[String], arguments: &[&str]) -> Result<Relay> {
    let (path, program) = (directory.path().display().to_string(), outbox_bin()?.display().to_string());
    let mut command = vec!["--chdir", &path];
    command.extend(variables.iter().map(String::as_str));
    command.push(&program);
    command.extend(arguments);
    Relay::start_program("env".as_ref(), &command, &directory.path().join(format!("{}.log", Uuid::now_v7())))
}

/// Waits for a process that must exit with `code`, print all of `fragments`, and print no password. Returns its output.
pub(crate) async fn exits(mut process: Relay, code: i32, fragments: &[&str]) -> Result<String> {
    until("the process to exit", async || Ok(process.try_status()?.is_some()))
        .await
        .with_context(|| process.log())?;
    let (found, output) = (process.try_status()?.and_then(|status| status.code()), process.log());
    ensure!(found == Some(code), "expected the exit code {code}, got {found:?}: {output}");
    ensure!(fragments.iter().all(|text| output.contains(text)), "expected {fragments:?} in {output}");
    ensure!(!output.contains(PASSWORD), "the password is shown: {output}");
    Ok(output)
}

/// Shuts a relay down, and returns its log.
pub(crate) async fn stop(relay: Relay) -> Result<String> {
    relay.terminate();
    exits(relay, 0, &[]).await
}

/// Polls `is_ready`. A slow check runs less often, so that it leaves the CPU to the processes that it waits for.
pub(crate) async fn until(what: &str, is_ready: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    until_within(HANG_TIMEOUT, what, is_ready).await
}

pub(crate) async fn until_within(
    timeout: Duration,
    what: &str,
    mut is_ready: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let started = Instant::now();
        if is_ready().await? {
            return Ok(());
        }
        ensure!(began.elapsed() < timeout, "timed out waiting for {what}");
        let pause = (started.elapsed() * 5).clamp(Duration::from_millis(20), Duration::from_secs(2));
        sleep(pause.max(poll_interval(began.elapsed()))).await;
    }
}

pub(crate) fn payload(delivery: &Delivery) -> String {
    String::from_utf8_lossy(&delivery.body().unwrap_or_default()).into_owned()
}

pub(crate) fn header<'a>(delivery: &'a Delivery, name: &str) -> Option<&'a str> {
    delivery.headers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
}

/// Returns the `seq` of the delivered event's row in the source.
pub(crate) fn source_seq(delivery: &Delivery) -> Option<i64> {
    header(delivery, "x-outbox-original-seq")?.parse().ok()
}
