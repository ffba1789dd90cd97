//! The programs in `examples/writers`: what other languages and ORMs write is delivered, what they roll back is not, and a
//! key that comes again enqueues nothing. On PostgreSQL as a role that may insert and, but for some ORMs, nothing else.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::idempotent_id;
use outbox_sinks::scripted::{Controller, Reply};
use uuid::Uuid;

use crate::fixture::{Engine, Stage};
use crate::rollbacks::ORDERS;

/// What most programs may do with the tables on PostgreSQL.
const INSERT: &str = "INSERT";
/// For an ORM that reads back what it inserted.
const INSERT_AND_READ: &str = "INSERT, SELECT";

/// A program, and how it wants its database named.
struct Writer {
    engine: Engine,
    command: Vec<PathBuf>,
    /// How it names nothing, which it gets for a key that comes again. Without it the program uses no keys.
    nothing: Option<&'static str>,
    url: fn(&str) -> String,
    rights: &'static str,
}

/// Where the programs were made ready, by `scripts/test`.
fn home(language: &str) -> Option<PathBuf> {
    let home = std::env::var_os("OUTBOX_TEST_WRITERS").map(|writers| Path::new(&writers).join(language));
    let home = home.filter(|home| home.exists());
    if home.is_none() {
        outbox_tests::skip(&format!(
            "the {language} programs are not ready: scripts/test prepares them in OUTBOX_TEST_WRITERS"
        ));
    }
    home
}

fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/writers").join(file)
}

fn as_it_is(url: &str) -> String {
    url.to_owned()
}

fn file_of(url: &str) -> String {
    url.trim_start_matches("sqlite://").to_owned()
}

/// `postgres://role@host/database`, as JDBC writes it.
fn jdbc(url: &str) -> String {
    let (role, place) = url.trim_start_matches("postgres://").split_once('@').unwrap_or(("", url));
    format!("jdbc:postgresql://{place}?user={role}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_psycopg() -> Result<()> {
    let Some(home) = home("python") else { return Ok(()) };
    let command = vec![home.join("bin/python"), example("python/postgres.py")];
    Writer { engine: Engine::Postgres, command, nothing: Some("None"), url: as_it_is, rights: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_sqlite3() -> Result<()> {
    let Some(home) = home("python") else { return Ok(()) };
    let command = vec![home.join("bin/python"), example("python/sqlite.py")];
    Writer { engine: Engine::Sqlite, command, nothing: Some("None"), url: file_of, rights: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_pg() -> Result<()> {
    let Some(home) = home("node") else { return Ok(()) };
    let command = vec!["node".into(), home.join("postgres.mjs")];
    Writer { engine: Engine::Postgres, command, nothing: Some("null"), url: as_it_is, rights: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_better_sqlite3() -> Result<()> {
    let Some(home) = home("node") else { return Ok(()) };
    if !compiled_better_sqlite3(&home) {
        return Ok(());
    }
    let command = vec!["node".into(), home.join("sqlite.mjs")];
    Writer { engine: Engine::Sqlite, command, nothing: Some("null"), url: file_of, rights: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_pgx() -> Result<()> {
    let Some(home) = home("go") else { return Ok(()) };
    let command = vec![home.join("writer")];
    Writer { engine: Engine::Postgres, command, nothing: Some("nil"), url: as_it_is, rights: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn java_jdbc() -> Result<()> {
    let Some(home) = home("java") else { return Ok(()) };
    let path = format!("{0}/classes:{0}/libs/*", home.display());
    let command = vec!["java".into(), "-cp".into(), path.into(), "Writer".into()];
    Writer { engine: Engine::Postgres, command, nothing: Some("null"), url: jdbc, rights: INSERT }.run().await
}

/// A test for each line: an ORM, with what runs its program.
macro_rules! orms {
    ($($test:ident: $engine:ident, $program:expr, $url:expr, $rights:expr;)*) => {
        $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() -> Result<()> {
            let Some(command) = $program else { return Ok(()) };
            Writer { engine: Engine::$engine, command, nothing: None, url: $url, rights: $rights }.run().await
        })*
    };
}

orms! {
    sqlalchemy_on_postgres: Postgres, python_orm("with_sqlalchemy.py"), |url| url.replace("postgres:", "postgresql+psycopg:"), INSERT;
    sqlalchemy_on_sqlite: Sqlite, python_orm("with_sqlalchemy.py"), |url| url.replace("sqlite:", "sqlite:/"), INSERT;
    django_on_postgres: Postgres, python_orm("with_django.py"), as_it_is, INSERT;
    django_on_sqlite: Sqlite, python_orm("with_django.py"), as_it_is, INSERT;
    peewee_on_postgres: Postgres, python_orm("with_peewee.py"), as_it_is, INSERT_AND_READ;
    peewee_on_sqlite: Sqlite, python_orm("with_peewee.py"), |url| url.replace("sqlite:", "sqlite:/"), INSERT;
    tortoise_on_postgres: Postgres, python_orm("with_tortoise.py"), |url| url.replace("postgres:", "asyncpg:"), INSERT;
    tortoise_on_sqlite: Sqlite, python_orm("with_tortoise.py"), as_it_is, INSERT;
    typeorm_on_postgres: Postgres, node_orm("typeorm.mjs"), as_it_is, INSERT;
    typeorm_on_sqlite: Sqlite, node_orm_on_sqlite("typeorm.mjs"), file_of, INSERT;
    prisma_on_postgres: Postgres, node_orm("prisma.mjs"), as_it_is, INSERT_AND_READ;
    sequelize_on_postgres: Postgres, node_orm("sequelize.mjs"), as_it_is, INSERT_AND_READ;
    knex_on_postgres: Postgres, node_orm("knex.mjs"), as_it_is, INSERT;
    knex_on_sqlite: Sqlite, node_orm_on_sqlite("knex.mjs"), file_of, INSERT;
    drizzle_on_postgres: Postgres, node_orm("drizzle-postgres.mjs"), as_it_is, INSERT;
    drizzle_on_sqlite: Sqlite, node_orm_on_sqlite("drizzle-sqlite.mjs"), file_of, INSERT;
    hibernate_on_postgres: Postgres, hibernate(), jdbc, INSERT;
    hibernate_on_sqlite: Sqlite, hibernate(), |url| format!("jdbc:sqlite:{}", file_of(url)), INSERT;
    gorm_on_postgres: Postgres, gorm(), as_it_is, INSERT;
    gorm_on_sqlite: Sqlite, gorm(), file_of, INSERT;
}

fn python_orm(program: &str) -> Option<Vec<PathBuf>> {
    Some(vec![home("orm/python")?.join("bin/python"), example("orm/python").join(program)])
}

fn node_orm(program: &str) -> Option<Vec<PathBuf>> {
    Some(vec!["node".into(), home("orm/node")?.join(program)])
}

fn node_orm_on_sqlite(program: &str) -> Option<Vec<PathBuf>> {
    compiled_better_sqlite3(&home("orm/node")?).then(|| node_orm(program))?
}

/// Whether the driver is there, which the programs cannot do without.
fn compiled_better_sqlite3(home: &Path) -> bool {
    let compiled = home.join("node_modules/better-sqlite3/build").exists();
    if !compiled {
        outbox_tests::skip("better-sqlite3 could not be compiled");
    }
    compiled
}

/// With the settings of a program that soon ends, which take half the time.
fn hibernate() -> Option<Vec<PathBuf>> {
    let path = format!("{0}/classes:{0}/libs/*", home("orm/java")?.display());
    let command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &path, "HibernateWriter"];
    Some(command.map(PathBuf::from).into())
}

fn gorm() -> Option<Vec<PathBuf>> {
    Some(vec![home("orm/go")?.join("writer")])
}

impl Writer {
    /// One order that is placed, one that is rolled back, and a relay.
    async fn run(self) -> Result<()> {
        let sink = Controller::bind(|_| Reply::Ack).await?;
        let play = format!(
            "[queues.default]\nsink = \"scripted\"\n[sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
            sink.address()
        );
        let mut stage = Stage::set(self.engine, play).await?;
        stage.execute(ORDERS).await?;
        let url = match self.engine {
            Engine::Postgres => producer(&mut stage, self.rights).await?,
            Engine::Sqlite => stage.url.clone(),
        };
        let again: Vec<String> = self.nothing.iter().map(|nothing| format!("again {nothing}")).collect();
        let printed = self.place(&url, &["kept 'ü'"])?;
        ensure!(printed[1..] == again, "{printed:?}");
        let kept: Uuid = printed[0].strip_prefix("enqueued ").context("an id")?.parse()?;
        if self.nothing.is_some() {
            ensure!(kept == idempotent_id("default", "order:kept 'ü':created"), "{printed:?}");
        }
        let printed = self.place(&url, &["gone", "--rollback"])?;
        ensure!(printed[1..] == [again, vec!["rolled back".to_owned()]].concat(), "{printed:?}");

        let rows =
            "SELECT count(*) FROM outbox_tasks WHERE aggregate_type = 'Order' AND aggregate_id = 'kept ''ü'''
            AND event_type = 'OrderCreated' AND queue = 'default' AND status = 'PENDING'";
        ensure!(stage.number(rows).await? == 1, "the event is there");
        ensure!(stage.number("SELECT count(*) FROM outbox_tasks").await? == 1, "and no other");
        let orders = "SELECT count(*) FROM orders WHERE id = 'kept ''ü''' AND total_cents = 4200";
        ensure!(stage.number(orders).await? == 1, "the order is there");
        ensure!(stage.number("SELECT count(*) FROM orders").await? == 1, "and no other");

        let relay = stage.relay("relay")?;
        let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
        stage.until(published, 1, Duration::from_secs(30)).await.with_context(|| relay.log())?;
        let deliveries = sink.delivered();
        let ids: Vec<Uuid> = deliveries.iter().map(|delivery| delivery.id).collect();
        ensure!(ids == [kept], "delivered {ids:?}");
        let body: serde_json::Value = serde_json::from_slice(&deliveries[0].body().context("a payload")?)?;
        ensure!(body == serde_json::json!({"total_cents": 4200}), "delivered {body}");
        Ok(())
    }

    /// Runs the program and returns the lines it prints.
    fn place(&self, url: &str, arguments: &[&str]) -> Result<Vec<String>> {
        let program = &self.command[0];
        let output = Command::new(program)
            .args(&self.command[1..])
            .arg((self.url)(url))
            .args(arguments)
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", program.display()))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{:?}: {errors}", self.command);
        Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
    }
}

/// The database's URL as a role that has these rights on both tables and no others.
async fn producer(stage: &mut Stage, rights: &str) -> Result<String> {
    let role = format!("writer_of_{}", stage.url.rsplit('/').next().unwrap_or_default());
    stage.execute(&format!("CREATE ROLE {role} LOGIN")).await?;
    stage.execute(&format!("GRANT {rights} ON outbox_tasks, orders TO {role}")).await?;
    Ok(stage.url.replace("//postgres@", &format!("//{role}@")))
}
