//! The main test fixture: a migrated database, with helpers to query it and to run relays and commands
//! against it.

use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};
use tempfile::TempDir;
use uuid::Uuid;

use crate::process::{Relay, outbox_bin, poll_interval};
use crate::{HANG_TIMEOUT, invariants, postgres};

/// The command-line arguments for running a relay.
const RUN_ARGUMENTS: [&str; 3] = ["--log", "json", "run"];

/// Detects a command that hangs. Some commands deliver thousands of events, which takes minutes on a slow machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// The database engine that a test uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Postgres,
    Sqlite,
}

impl Engine {
    /// Returns the SQL literal for an infinite `available_at`.
    pub fn infinity(self) -> &'static str {
        match self {
            Self::Postgres => "'infinity'",
            Self::Sqlite => "9223372036854775807",
        }
    }

    /// Wraps an `INSERT` so that it can create parked rows, whose `available_at` a trigger would otherwise lower.
    pub fn keeping_infinity(self, insert: &str) -> String {
        match self {
            Self::Postgres => format!(
                "DO $$ BEGIN SET LOCAL outbox.keeps_seq = on; ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_on_insert; {insert};
                 SET CONSTRAINTS ALL IMMEDIATE; ALTER TABLE outbox_tasks ENABLE ALWAYS TRIGGER outbox_on_insert; END $$"
            ),
            Self::Sqlite => format!("DROP TRIGGER IF EXISTS outbox_reserved_time; {insert}"),
        }
    }
}

/// Runs a test that mostly waits on both engines at once.
pub async fn on_both_engines(test: impl AsyncFn(Engine) -> Result<()>) -> Result<()> {
    let run = async |engine| test(engine).await.with_context(|| format!("{engine:?}"));
    tokio::try_join!(run(Engine::Postgres), run(Engine::Sqlite)).map(drop)
}

/// A connection that a test uses to inspect and modify the database.
pub enum Database {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

impl Database {
    pub async fn connect(engine: Engine, url: &str) -> Result<Self> {
        Ok(match engine {
            Engine::Postgres => Self::Postgres(PgConnection::connect(url).await?),
            Engine::Sqlite => {
                let mut connection = SqliteConnection::connect(url).await?;
                sqlx::query("PRAGMA busy_timeout = 120000").execute(&mut connection).await?;
                Self::Sqlite(connection)
            }
        })
    }

    /// Runs a statement.
    pub async fn execute(&mut self, sql: &str) -> Result<()> {
        let sql = AssertSqlSafe(sql.to_owned());
        match self {
            Self::Postgres(connection) => sqlx::query(sql).execute(connection).await.map(|_| ())?,
            Self::Sqlite(connection) => sqlx::query(sql).execute(connection).await.map(|_| ())?,
        }
        Ok(())
    }

    /// Enqueues events in one transaction.
    pub async fn enqueue(&mut self, events: Vec<NewEvent>) -> Result<()> {
        match self {
            Self::Postgres(connection) => {
                let mut tx = connection.begin().await?;
                outbox_schema::enqueue_all(&mut *tx, events).await?;
                tx.commit().await?;
            }
            Self::Sqlite(connection) => {
                let mut tx = connection.begin().await?;
                outbox_schema::enqueue_all(&mut *tx, events).await?;
                tx.commit().await?;
            }
        }
        Ok(())
    }

    /// Runs a query that returns a single integer.
    pub async fn number(&mut self, sql: &str) -> Result<i64> {
        let sql = AssertSqlSafe(sql.to_owned());
        Ok(match self {
            Self::Postgres(connection) => sqlx::query_scalar(sql).fetch_one(connection).await?,
            Self::Sqlite(connection) => sqlx::query_scalar(sql).fetch_one(connection).await?,
        })
    }
}

/// A migrated database and a temporary directory for configuration files and logs.
pub struct Fixture {
    pub url: String,
    /// The database URL that relays use, which may point to a proxy.
    pub relays_url: String,
    directory: TempDir,
    database: Database,
    /// The configuration template. See [`Self::new`].
    template: String,
    /// The `outbox` program that relays and commands run.
    program: PathBuf,
    /// Extra environment variables for relays and commands.
    pub environment: Vec<(&'static str, String)>,
}

impl Fixture {
    /// Creates and migrates a database. `template` is the configuration without `[store]`, `[relay]` and
    /// `[http]`. The placeholder `RELAY` in the template is replaced with the relay's name.
    pub async fn new(engine: Engine, template: String) -> Result<Self> {
        let directory = TempDir::new()?;
        match engine {
            Engine::Postgres => {
                let url = postgres::shared().create_migrated_database().await?;
                Self::open(engine, directory, url, template).await
            }
            Engine::Sqlite => {
                let url = format!("sqlite://{}", directory.path().join("outbox.db").display());
                Self::build(engine, directory, url, template).await
            }
        }
    }

    /// Works like [`Self::new`], but migrates and uses the database at `url`.
    pub async fn with_url(engine: Engine, url: String, template: String) -> Result<Self> {
        Self::build(engine, TempDir::new()?, url, template).await
    }

    async fn build(engine: Engine, directory: TempDir, url: String, template: String) -> Result<Self> {
        let config = write_config(&directory, &url, &template, "migrate", "off")?;
        let log = directory.path().join("migrate.log");
        let mut migrate = Relay::start(&config, &["migrate", "up"], &log)?;
        ensure!(migrate.wait(COMMAND_TIMEOUT)?.success(), "migrate up: {}", migrate.log());
        Self::open(engine, directory, url, template).await
    }

    /// Uses the database at `url` without migrating it.
    pub async fn open(engine: Engine, directory: TempDir, url: String, template: String) -> Result<Self> {
        let database = Database::connect(engine, &url).await?;
        let (relays_url, environment) = (url.clone(), Vec::new());
        Ok(Self { relays_url, url, directory, database, template, program: outbox_bin()?, environment })
    }

    /// Switches to a program with custom sinks, and to a configuration that uses them.
    #[must_use]
    pub fn with_program(self, program: PathBuf, template: String) -> Self {
        Self { program, template, ..self }
    }

    /// Makes relays started after this call connect through the proxy on `port`. `server` is the database's
    /// own port. Running relays are not affected.
    pub fn relays_through(&mut self, server: u16, port: u16) {
        self.relays_url = self.url.replace(&format!(":{server}/"), &format!(":{port}/"));
    }

    /// Returns the path of a file in the temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn engine(&self) -> Engine {
        match self.database {
            Database::Postgres(_) => Engine::Postgres,
            Database::Sqlite(_) => Engine::Sqlite,
        }
    }

    /// Ends all leases now. A test can thus use a lease that is too long for a slow machine to lose.
    pub async fn expire_leases(&mut self) -> Result<()> {
        self.execute("UPDATE outbox_claims SET lease_until = claimed_at").await
    }

    /// Moves a column of all rows into the past, as if `elapsed` had passed.
    pub async fn backdate(&mut self, table: &str, column: &str, elapsed: Duration) -> Result<()> {
        let amount = match self.engine() {
            Engine::Postgres => format!("interval '{} ms'", elapsed.as_millis()),
            Engine::Sqlite => elapsed.as_millis().to_string(),
        };
        self.execute(&format!("UPDATE {table} SET {column} = {column} - {amount}")).await
    }

    /// Reopens the test's connection after a database outage.
    pub async fn reconnect(&mut self) -> Result<()> {
        self.database = Database::connect(self.engine(), &self.url).await?;
        Ok(())
    }

    /// Starts `outbox run` with this relay name. The log goes to `NAME.log` in the temporary directory.
    pub fn relay(&self, name: &str) -> Result<Relay> {
        self.relay_listening(name, "off")
    }

    /// Starts a relay that serves health checks and metrics at `listen`.
    pub fn relay_listening(&self, name: &str, listen: &str) -> Result<Relay> {
        let (config, log) = self.relay_files(name, listen)?;
        Relay::start_build(&self.program, &config, &RUN_ARGUMENTS, &log, &self.environment)
    }

    /// Suspends a relay. On SQLite, retries until the relay is suspended outside a write transaction.
    /// Otherwise the suspended relay would block all other writers.
    pub async fn pause(&self, relay: &Relay) -> Result<()> {
        relay.pause();
        if matches!(self.database, Database::Sqlite(_)) {
            let mut probe = Database::connect(Engine::Sqlite, &self.url).await?;
            probe.execute("PRAGMA busy_timeout = 0").await?;
            while probe.execute("BEGIN IMMEDIATE; ROLLBACK").await.is_err() {
                relay.resume();
                tokio::time::sleep(Duration::from_millis(5)).await;
                relay.pause();
            }
        }
        Ok(())
    }

    /// Waits until no relay or worker has a session. PostgreSQL finishes the statements of a killed process, so
    /// until then a claim or a heartbeat of that process can still commit.
    pub async fn wait_for_sessions_to_end(&mut self) -> Result<()> {
        let sessions = "SELECT count(*) FROM pg_stat_activity
                        WHERE datname = current_database() AND application_name = 'outbox'";
        match self.engine() {
            Engine::Postgres => self.until(sessions, 0, HANG_TIMEOUT).await,
            Engine::Sqlite => Ok(()),
        }
    }

    /// Starts a relay whose wall clock is offset by `offset_secs`.
    pub fn relay_with_clock(&self, name: &str, offset_secs: i32) -> Result<Relay> {
        let (config, log) = self.relay_files(name, "off")?;
        Relay::start_with_clock(&config, &RUN_ARGUMENTS, &log, offset_secs)
    }

    /// Writes a relay's configuration, and returns the paths of its configuration and log files.
    pub fn relay_files(&self, name: &str, listen: &str) -> Result<(PathBuf, PathBuf)> {
        let config = write_config(&self.directory, &self.relays_url, &self.template, name, listen)?;
        Ok((config, self.path(&format!("{name}.log"))))
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn outbox(&self, arguments: &[&str]) -> Result<String> {
        self.command(arguments, 0)
    }

    /// Runs a command that must exit with code 1, and returns its output.
    pub fn outbox_fails(&self, arguments: &[&str]) -> Result<String> {
        self.command(arguments, 1)
    }

    /// Starts a command without waiting for it.
    pub fn start(&self, arguments: &[&str]) -> Result<Relay> {
        let config = write_config(&self.directory, &self.url, &self.template, "command", "off")?;
        let log = self.path(&format!("{}.log", Uuid::now_v7()));
        Relay::start_build(&self.program, &config, arguments, &log, &self.environment)
    }

    fn command(&self, arguments: &[&str], code: i32) -> Result<String> {
        let mut command = self.start(arguments)?;
        let exit_code = command.wait(COMMAND_TIMEOUT)?.code();
        ensure!(exit_code == Some(code), "{arguments:?}: {exit_code:?} {}", command.log());
        Ok(command.log())
    }

    /// Inserts `count` events for `key`, each in its own transaction. The payload field `n` counts up from 0.
    pub async fn insert(&mut self, key: &str, count: u32) -> Result<()> {
        for n in 0..count {
            let id = Uuid::now_v7();
            self.execute(&format!(
                "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload)
                 VALUES ('{id}', 'Order', '{key}', 'Changed', '{{\"n\": {n}}}')"
            ))
            .await?;
        }
        Ok(())
    }

    /// Enqueues events in one transaction.
    pub async fn enqueue(&mut self, events: Vec<NewEvent>) -> Result<()> {
        self.database.enqueue(events).await
    }

    /// Returns the stored receipts by event id.
    pub async fn receipts(&mut self) -> Result<HashMap<Uuid, String>> {
        let select = "SELECT CAST(id AS TEXT), receipt FROM outbox_tasks WHERE receipt IS NOT NULL";
        let rows: Vec<(String, String)> = match &mut self.database {
            Database::Postgres(connection) => sqlx::query_as(select).fetch_all(connection).await?,
            Database::Sqlite(connection) => sqlx::query_as(select).fetch_all(connection).await?,
        };
        rows.into_iter().map(|(id, receipt)| Ok((id.parse()?, receipt))).collect()
    }

    /// Runs a statement.
    pub async fn execute(&mut self, sql: &str) -> Result<()> {
        self.database.execute(sql).await
    }

    /// Runs a query that returns a single integer.
    pub async fn number(&mut self, sql: &str) -> Result<i64> {
        self.database.number(sql).await
    }

    /// Runs a query that returns one text column.
    pub async fn texts(&mut self, sql: &str) -> Result<Vec<String>> {
        let sql = AssertSqlSafe(sql.to_owned());
        Ok(match &mut self.database {
            Database::Postgres(connection) => sqlx::query_scalar(sql).fetch_all(connection).await?,
            Database::Sqlite(connection) => sqlx::query_scalar(sql).fetch_all(connection).await?,
        })
    }

    /// Fails unless all table invariants hold.
    pub async fn check_invariants(&mut self) -> Result<()> {
        let query = match self.database {
            Database::Postgres(_) => invariants::postgres(),
            Database::Sqlite(_) => invariants::sqlite(),
        };
        let violations = self.texts(&query).await?;
        ensure!(violations.is_empty(), "table invariants: {violations:?}");
        Ok(())
    }

    /// Counts the events with this status.
    pub async fn count(&mut self, status: &str) -> Result<i64> {
        self.number(&format!("SELECT count(*) FROM outbox_tasks WHERE status = '{status}'")).await
    }

    /// Waits until a query returns `expected`.
    pub async fn until(&mut self, sql: &str, expected: i64, timeout: Duration) -> Result<()> {
        let began = tokio::time::Instant::now();
        loop {
            let started = tokio::time::Instant::now();
            let found = self.number(sql).await?;
            if found == expected {
                return Ok(());
            }
            ensure!(
                began.elapsed() < timeout,
                "{sql} still returned {found} instead of {expected} after {timeout:?}"
            );
            // Poll less often when the query is slow, so that counting a large table does not starve the relay.
            let pause = (started.elapsed() * 4).clamp(Duration::from_millis(20), Duration::from_millis(200));
            tokio::time::sleep(pause.max(poll_interval(began.elapsed()))).await;
        }
    }
}

fn write_config(directory: &TempDir, url: &str, template: &str, name: &str, listen: &str) -> Result<PathBuf> {
    let path = directory.path().join(format!("{name}.toml"));
    let own =
        format!("[store]\nurl = \"{url}\"\n[relay]\nname = \"{name}\"\n[http]\nlisten = \"{listen}\"\n");
    // An earlier command may be reading the file, and must not find it empty.
    let staged = directory.path().join(Uuid::now_v7().to_string());
    fs::write(&staged, [own, template.replace("RELAY", name)].concat())?;
    fs::rename(&staged, &path)?;
    Ok(path)
}
