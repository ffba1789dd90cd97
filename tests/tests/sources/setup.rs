//! The fixture of these tests: a source, a store and a scripted sink.
//!
//! A pattern starts with two tenants. The fixture runs each statement in both, so they repeat each other's keys and ids. Counts and
//! payloads are those of one tenant, and must be the same for the other.

use std::fmt::Debug;
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::{Relay, outbox_bin, poll_interval};
use outbox_tests::{HANG_TIMEOUT, postgres};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::kinds::{Columns, Kind, Session, Source};
use super::servers::Server;

pub(crate) const PASSWORD: &str = "hunter2";

/// The relays and commands get `[source]` from their environment, so that a test can change it for each process.
pub(crate) struct Setup<'a> {
    pub(crate) server: &'a dyn Server,
    /// The single source's database. With a pattern, it has no tables of its own, and the tenants' names start with its name.
    pub(crate) database: String,
    /// A connection to that database, as the administrator.
    pub(crate) application: Session,
    pub(crate) kind: Kind,
    pub(crate) sources: Vec<Source>,
    pub(crate) store: Fixture,
    pub(crate) sink: Controller,
    template: String,
    /// The directory of SQLite sources.
    files: TempDir,
}

impl Setup<'static> {
    /// Creates a migrated source on the shared MySQL server. `settings` continues the table `[queues.default]`.
    pub(crate) async fn new(engine: Engine, settings: &str) -> Result<Self> {
        Self::of(Kind::MySql, engine, settings).await
    }

    pub(crate) async fn of(kind: Kind, engine: Engine, settings: &str) -> Result<Self> {
        Self::of_on(kind, kind.shared_server(), engine, settings).await
    }
}

impl<'a> Setup<'a> {
    pub(crate) async fn on(server: &'a dyn Server, engine: Engine, settings: &str) -> Result<Self> {
        Self::of_on(Kind::MySql, server, engine, settings).await
    }

    pub(crate) async fn of_on(
        kind: Kind,
        server: &'a dyn Server,
        engine: Engine,
        settings: &str,
    ) -> Result<Self> {
        let mut setup = Self::empty(kind, server, engine, settings).await?;
        if kind.is_pattern() {
            let (mut north, south) =
                (setup.create_tenant("north").await?, setup.create_tenant("south").await?);
            // The other file keeps its rollback journal.
            north.session.execute(kind.dialect("", "PRAGMA journal_mode = WAL", "")).await?;
            setup.sources = vec![north, south];
        }
        setup.succeeds(&["migrate", "up"]).await?;
        Ok(setup)
    }

    /// Migrates only the store.
    pub(crate) async fn without_tables(
        server: &'a dyn Server,
        engine: Engine,
        settings: &str,
    ) -> Result<Self> {
        Self::empty(Kind::MySql, server, engine, settings).await
    }

    /// Creates a single source that has no tables, or a pattern that has no match.
    pub(crate) async fn empty(
        kind: Kind,
        server: &'a dyn Server,
        engine: Engine,
        settings: &str,
    ) -> Result<Self> {
        let sink = Controller::bind(|_| Reply::Ack).await?;
        let template = format!(
            "[sweeper]\ninterval = \"500ms\"\n[sinks.null]\ntype = \"null\"\n\
             [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n\
             [queues.default]\nsink = \"scripted\"\n{settings}\n",
            sink.address()
        );
        let database = server.add_database().await?;
        let application = Session::open(&server.url(&database)).await?;
        let store = Fixture::new(engine, template.clone()).await?;
        let (sources, files) = (Vec::new(), TempDir::new()?);
        let mut setup = Self { server, database, application, kind, sources, store, sink, template, files };
        let (url, pattern) = (server.url(&setup.database), format!("{}_*", setup.database));
        match kind {
            Kind::MySql | Kind::Postgres => {
                setup.sources.push(Source {
                    tenant: None,
                    session: Session::open(&url).await?,
                    url: url.clone(),
                });
                setup.set_url(url);
            }
            Kind::MySqlDatabases | Kind::Files | Kind::PostgresDatabases => {
                setup.set_url(setup.url_of(&pattern));
            }
            Kind::PostgresSchemas => {
                setup.set_url(url);
                setup.set("OUTBOX_SOURCE__SCHEMA", pattern);
            }
        }
        Ok(setup)
    }

    /// Returns the database in the relays' URL, which may be a pattern.
    pub(crate) fn selector(&self) -> String {
        let has_one_database = !self.kind.is_pattern() || self.kind == Kind::PostgresSchemas;
        if has_one_database { self.database.clone() } else { format!("{}_*", self.database) }
    }

    /// Returns the application's URL for a tenant.
    fn url_of(&self, name: &str) -> String {
        match self.kind {
            Kind::Files => format!("sqlite://{}", self.file_of(name).display()),
            Kind::PostgresSchemas => {
                format!("{}?options=-csearch_path%3D{name}", self.server.url(&self.database))
            }
            _ => self.server.url(name),
        }
    }

    pub(crate) fn file_of(&self, name: &str) -> PathBuf {
        self.files.path().join(format!("{name}.db"))
    }

    /// Creates a match of the pattern, without tables. It is not added to `sources`.
    pub(crate) async fn create_tenant(&mut self, suffix: &str) -> Result<Source> {
        let name = format!("{}_{suffix}", self.database);
        match self.kind {
            Kind::Files => drop(File::create_new(self.file_of(&name))?),
            Kind::PostgresSchemas => self.application.execute(&format!("CREATE SCHEMA {name}")).await?,
            _ => self.server.add_named_database(&name).await?,
        }
        let url = self.url_of(&name);
        Ok(Source { tenant: Some(name), session: Session::open(&url).await?, url })
    }

    pub(crate) async fn drop_tenant(&mut self, tenant: Source) -> Result<()> {
        let name = tenant.name().to_owned();
        tenant.session.close().await?;
        let statement = match self.kind {
            Kind::Files => return Ok(fs::remove_file(self.file_of(&name))?),
            Kind::PostgresSchemas => format!("DROP SCHEMA {name} CASCADE"),
            Kind::PostgresDatabases => format!("DROP DATABASE {name} WITH (FORCE)"),
            _ => format!("DROP DATABASE {name}"),
        };
        self.application.execute(&statement).await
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
            Kind::MySql => format!(
                "GRANT SELECT, UPDATE (held), DELETE ON outbox_tasks TO {user};
                 GRANT SELECT, UPDATE ON outbox_reader TO {user}"
            ),
            Kind::MySqlDatabases => format!(r"GRANT SELECT, UPDATE, DELETE ON `{user}\_%`.* TO {user}"),
            Kind::Files => return Ok(()),
            Kind::Postgres | Kind::PostgresDatabases | Kind::PostgresSchemas => String::new(),
        };
        let password = if self.kind.is_postgres() { "PASSWORD" } else { "IDENTIFIED BY" };
        self.application.execute(&format!("CREATE USER {user} {password} '{PASSWORD}'; {grants}")).await?;
        self.execute(&self.grants_in_each_source()).await?;
        self.set_url(self.server.url_as(&format!("{user}:{PASSWORD}"), &self.selector()));
        Ok(())
    }

    /// Returns the grants that the user of [`Self::use_least_privileges`] needs in each source. MySQL's cover all tenants at once.
    pub(crate) fn grants_in_each_source(&self) -> String {
        let user = &self.database;
        let grants = format!(
            "DO $$ BEGIN EXECUTE format('GRANT USAGE ON SCHEMA %I TO {user}', current_schema); END $$;
             GRANT SELECT, UPDATE (held, xid), DELETE ON outbox_tasks TO {user};
             GRANT SELECT ON outbox_tasks_seq_seq TO {user};
             GRANT SELECT, INSERT, UPDATE ON outbox_reader TO {user};"
        );
        if self.kind.is_postgres() { grants } else { String::new() }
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
                postgres::psql(&url, &postgres::dump(&self.store.url, &[])?)?;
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

    /// Runs the statement of [`Kind::insert`].
    pub(crate) async fn insert(&mut self, columns: Columns<'_>) -> Result<()> {
        self.execute(&self.kind.insert(columns)).await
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
        let (text, column) = self.kind.dialect(("CHAR", "CHAR"), ("TEXT", "TEXT"), ("TEXT", "json"));
        // MySQL and MariaDB limit the depth of a recursion.
        for first in (0..count).step_by(1000) {
            let last = count.min(first + 1000) - 1;
            self.execute(&format!(
                "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
                 WITH RECURSIVE numbers (n) AS (SELECT {first} UNION ALL SELECT n + 1 FROM numbers WHERE n < {last})
                 SELECT '{queue}', 'Order', n % 50, CAST(CAST({payload} AS {text}) AS {column}) FROM numbers ORDER BY numbers.n"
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
