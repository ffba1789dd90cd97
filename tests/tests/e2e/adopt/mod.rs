//! Tests `outbox adopt` on both engines.

mod commits;
mod live;
mod mapping;
mod postgres;
mod proposals;
mod review;
mod sqlite;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Database, Engine, Fixture};
use serde_json::Value;
use sqlx::{AssertSqlSafe, raw_sql};

/// An application's table in the textbook layout. `n` numbers its rows.
const EVENTS: &str = "CREATE TABLE events (
    n integer PRIMARY KEY, aggregate_type text DEFAULT 'Order', aggregate_id text DEFAULT 'k', payload json,
    status text NOT NULL DEFAULT 'PENDING' CHECK (status IN ('PENDING', 'PROCESSING', 'PUBLISHED', 'FAILED')), last_error text)";
const ADOPT_EVENTS: [&str; 4] = ["adopt", "events", "--preset", "textbook"];

fn insert(n: u32, status: &str) -> String {
    format!("INSERT INTO events (n, payload, status) VALUES ({n}, '{n}', '{status}');")
}

/// An application's database with the relay's tables, and a queue that delivers to standard output.
struct App {
    fixture: Fixture,
    engine: Engine,
    database: Database,
}

impl App {
    async fn new(engine: Engine, tables: &str) -> Result<Self> {
        let fixture = Fixture::new(
            engine,
            "[queues.default]\nsink = \"out\"\n[sinks.out]\ntype = \"stdout\"\n".to_owned(),
        )
        .await?;
        let mut app = Self { database: Database::connect(engine, &fixture.url).await?, fixture, engine };
        app.run(tables).await?;
        Ok(app)
    }

    async fn run(&mut self, script: &str) -> Result<()> {
        run(&mut self.database, script).await
    }

    async fn connect(&self) -> Result<Database> {
        Database::connect(self.engine, &self.fixture.url).await
    }

    /// Runs a command with `--format json`, and returns its result.
    fn json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.fixture.outbox(&[arguments, &["--format", "json"]].concat())?;
        serde_json::from_str(output.lines().last().unwrap_or_default()).context(output)
    }

    fn fails(&self, arguments: &[&str], expected: &str) -> Result<String> {
        let output = self.fixture.outbox_fails(arguments)?;
        ensure!(output.contains(expected), "{arguments:?}: expected {expected:?} in: {output}");
        Ok(output)
    }

    /// Runs the `outbox adopt` command that `output` suggests, through a shell.
    fn paste(&self, output: &str) -> Result<()> {
        let command = output
            .split('`')
            .find_map(|part| part.strip_prefix("outbox adopt"))
            .context(output.to_owned())?;
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &format!("\"$0\" adopt{command}")]).arg(outbox_tests::process::outbox_bin()?);
        let result = shell.output()?;
        ensure!(result.status.success(), "{command}: {result:?}");
        Ok(())
    }

    /// Delivers the waiting events, and returns their payloads, which are numbers.
    fn deliver(&self) -> Result<Vec<u64>> {
        payloads(&self.fixture.outbox(&["run", "--once"])?)
    }

    /// Fails if anything was imported, marked or installed.
    async fn assert_untouched(&mut self, pending: i64) -> Result<()> {
        self.run(&format!("{} DELETE FROM events WHERE n = 999", insert(999, "PENDING"))).await?;
        assert_eq!(self.fixture.number("SELECT count(*) FROM outbox_tasks").await?, 0);
        assert_eq!(
            self.fixture.number("SELECT count(*) FROM events WHERE status = 'PENDING'").await?,
            pending
        );
        ensure!(self.run("SELECT * FROM outbox_adoptions").await.is_err(), "outbox_adoptions was created");
        Ok(())
    }
}

fn payloads(output: &str) -> Result<Vec<u64>> {
    let payload = |line| serde_json::from_str::<Value>(line)?["payload"].as_u64().context(line.to_owned());
    output.lines().filter(|line: &&str| line.starts_with('{')).map(payload).collect()
}

/// Runs any number of statements.
async fn run(database: &mut Database, script: &str) -> Result<()> {
    let script = raw_sql(AssertSqlSafe(script.to_owned()));
    match database {
        Database::Postgres(connection) => script.execute(connection).await.map(drop)?,
        Database::Sqlite(connection) => script.execute(connection).await.map(drop)?,
    }
    Ok(())
}

/// Defines one test per engine for an `async fn(Engine) -> Result<()>`.
macro_rules! on_both_engines {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            use outbox_tests::fixture::Engine;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn on_postgres() -> anyhow::Result<()> {
                super::$name(Engine::Postgres).await
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn on_sqlite() -> anyhow::Result<()> {
                super::$name(Engine::Sqlite).await
            }
        }
    )*};
}
use on_both_engines;
