//! Runs the programs in `examples/writers`, which enqueue events from other languages and ORMs.
//!
//! Committed events must be delivered, rolled-back events must not, and a repeated idempotency key must
//! enqueue nothing. On PostgreSQL, the programs have only the INSERT privilege, except for ORMs that also
//! need SELECT.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::fixture::{Engine, Fixture};
use uuid::Uuid;

const ORDERS: &str = include_str!("../../../examples/writers/orders.sql");

/// The only table privilege that most programs need on PostgreSQL.
const INSERT: &str = "INSERT";
/// The privileges for an ORM that reads back the rows it inserts.
const INSERT_AND_READ: &str = "INSERT, SELECT";

/// An example program, with the URL format and privileges that it needs.
struct Writer {
    engine: Engine,
    command: Vec<PathBuf>,
    /// What the program prints for a repeated idempotency key, such as `null` or `nil`. This field is `None`
    /// if the program does not use idempotency keys.
    null_literal: Option<&'static str>,
    url: fn(&str) -> String,
    privileges: &'static str,
}

/// Returns the directory in which `scripts/test --full` built a language's programs. If the directory is missing,
/// records the test as skipped.
fn build_dir(language: &str) -> Option<PathBuf> {
    let build_dir = std::env::var_os("OUTBOX_TEST_WRITERS").map(|writers| Path::new(&writers).join(language));
    let build_dir = build_dir.filter(|build_dir| build_dir.exists());
    if build_dir.is_none() {
        outbox_tests::skip(&format!(
            "the {language} programs are not ready: scripts/test --full prepares them in OUTBOX_TEST_WRITERS"
        ));
    }
    build_dir
}

fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/writers").join(file)
}

fn unchanged(url: &str) -> String {
    url.to_owned()
}

fn file_of(url: &str) -> String {
    url.trim_start_matches("sqlite://").to_owned()
}

/// Converts `postgres://role@host/database` to a JDBC URL.
fn jdbc(url: &str) -> String {
    let (role, address) = url.trim_start_matches("postgres://").split_once('@').unwrap_or(("", url));
    format!("jdbc:postgresql://{address}?user={role}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_psycopg() -> Result<()> {
    let Some(build_dir) = build_dir("python") else { return Ok(()) };
    let command = vec![build_dir.join("bin/python"), example("python/postgres.py")];
    Writer {
        engine: Engine::Postgres,
        command,
        null_literal: Some("None"),
        url: unchanged,
        privileges: INSERT,
    }
    .run()
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_sqlite3() -> Result<()> {
    let Some(build_dir) = build_dir("python") else { return Ok(()) };
    let command = vec![build_dir.join("bin/python"), example("python/sqlite.py")];
    Writer { engine: Engine::Sqlite, command, null_literal: Some("None"), url: file_of, privileges: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_pg() -> Result<()> {
    let Some(build_dir) = build_dir("node") else { return Ok(()) };
    let command = vec!["node".into(), build_dir.join("postgres.mjs")];
    Writer {
        engine: Engine::Postgres,
        command,
        null_literal: Some("null"),
        url: unchanged,
        privileges: INSERT,
    }
    .run()
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_better_sqlite3() -> Result<()> {
    let Some(build_dir) = build_dir("node") else { return Ok(()) };
    let command = vec!["node".into(), build_dir.join("sqlite.mjs")];
    Writer { engine: Engine::Sqlite, command, null_literal: Some("null"), url: file_of, privileges: INSERT }
        .run()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_pgx() -> Result<()> {
    let Some(build_dir) = build_dir("go") else { return Ok(()) };
    let urls: [fn(&str) -> String; 2] = [unchanged, |url| format!("{url}?default_query_exec_mode=exec")];
    for url in urls {
        let command = vec![build_dir.join("writer")];
        Writer { engine: Engine::Postgres, command, null_literal: Some("nil"), url, privileges: INSERT }
            .run()
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn java_jdbc() -> Result<()> {
    let Some(build_dir) = build_dir("java") else { return Ok(()) };
    let path = format!("{0}/classes:{0}/libs/*", build_dir.display());
    let command = vec!["java".into(), "-cp".into(), path.into(), "Writer".into()];
    Writer { engine: Engine::Postgres, command, null_literal: Some("null"), url: jdbc, privileges: INSERT }
        .run()
        .await
}

/// Generates one test per ORM entry, from its engine, command, URL conversion and privileges.
macro_rules! orms {
    ($($test:ident: $engine:ident, $program:expr, $url:expr, $privileges:expr;)*) => {
        $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() -> Result<()> {
            let Some(command) = $program else { return Ok(()) };
            Writer { engine: Engine::$engine, command, null_literal: None, url: $url, privileges: $privileges }.run().await
        })*
    };
}

orms! {
    sqlalchemy_on_postgres: Postgres, python_orm("with_sqlalchemy.py"), |url| url.replace("postgres:", "postgresql+psycopg:"), INSERT;
    sqlalchemy_on_sqlite: Sqlite, python_orm("with_sqlalchemy.py"), |url| url.replace("sqlite:", "sqlite:/"), INSERT;
    django_on_postgres: Postgres, python_orm("with_django.py"), unchanged, INSERT;
    django_on_sqlite: Sqlite, python_orm("with_django.py"), unchanged, INSERT;
    peewee_on_postgres: Postgres, python_orm("with_peewee.py"), unchanged, INSERT_AND_READ;
    peewee_on_sqlite: Sqlite, python_orm("with_peewee.py"), |url| url.replace("sqlite:", "sqlite:/"), INSERT;
    tortoise_on_postgres: Postgres, python_orm("with_tortoise.py"), |url| url.replace("postgres:", "asyncpg:"), INSERT;
    tortoise_on_sqlite: Sqlite, python_orm("with_tortoise.py"), unchanged, INSERT;
    typeorm_on_postgres: Postgres, node_orm("typeorm.mjs"), unchanged, INSERT;
    typeorm_on_sqlite: Sqlite, node_orm("typeorm.mjs"), file_of, INSERT;
    prisma_on_postgres: Postgres, node_orm("prisma.mjs"), unchanged, INSERT_AND_READ;
    sequelize_on_postgres: Postgres, node_orm("sequelize.mjs"), unchanged, INSERT_AND_READ;
    knex_on_postgres: Postgres, node_orm("knex.mjs"), unchanged, INSERT;
    knex_on_sqlite: Sqlite, node_orm("knex.mjs"), file_of, INSERT;
    drizzle_on_postgres: Postgres, node_orm("drizzle-postgres.mjs"), unchanged, INSERT;
    drizzle_on_sqlite: Sqlite, node_orm("drizzle-sqlite.mjs"), file_of, INSERT;
    hibernate_on_postgres: Postgres, hibernate(), jdbc, INSERT;
    hibernate_on_sqlite: Sqlite, hibernate(), |url| format!("jdbc:sqlite:{}", file_of(url)), INSERT;
    gorm_on_postgres: Postgres, gorm(), unchanged, INSERT;
    gorm_on_sqlite: Sqlite, gorm(), file_of, INSERT;
}

/// Hibernate inserts its event, and then waits for the order's row. The writer that holds that row inserts later and commits first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hibernate_keeps_the_order_on_postgres_without_a_flush() -> Result<()> {
    let Some(command) = hibernate() else { return Ok(()) };
    let mut fixture = Fixture::new(Engine::Postgres, String::new()).await?;
    let lock = "UPDATE orders SET total_cents = 4200";
    for sql in [ORDERS, "INSERT INTO orders VALUES ('101', 0)", "BEGIN", lock] {
        fixture.execute(sql).await?;
    }
    let mut second = tokio::process::Command::new(&command[0])
        .args(&command[1..])
        .args([jdbc(&fixture.url).as_str(), "101", "--change"])
        .kill_on_drop(true)
        .spawn()?;
    let waiters =
        "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))";
    fixture.until(waiters, 1, Duration::from_secs(120)).await?;
    let inserted = "SELECT count(*) FROM outbox_tasks_seq_seq WHERE is_called";
    ensure!(fixture.number(inserted).await? == 1, "Hibernate did not insert its event first");
    fixture.execute(r#"SELECT outbox_enqueue('Order', '101', '{"total_cents": 4200}')"#).await?;
    fixture.execute("COMMIT").await?;
    ensure!(second.wait().await?.success(), "Hibernate failed");
    let totals = fixture.texts("SELECT payload ->> 'total_cents' FROM outbox_tasks ORDER BY seq").await?;
    ensure!(totals == ["4200", "5000"], "the events have the order {totals:?}");
    Ok(())
}

fn python_orm(program: &str) -> Option<Vec<PathBuf>> {
    Some(vec![build_dir("orm/python")?.join("bin/python"), example("orm/python").join(program)])
}

fn node_orm(program: &str) -> Option<Vec<PathBuf>> {
    Some(vec!["node".into(), build_dir("orm/node")?.join(program)])
}

/// Returns the command that runs the Hibernate example. The JVM flags are tuned for a short-lived program and
/// halve the run time.
fn hibernate() -> Option<Vec<PathBuf>> {
    let path = format!("{0}/classes:{0}/libs/*", build_dir("orm/java")?.display());
    let command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &path, "HibernateWriter"];
    Some(command.map(PathBuf::from).into())
}

fn gorm() -> Option<Vec<PathBuf>> {
    Some(vec![build_dir("orm/go")?.join("writer")])
}

impl Writer {
    /// Commits one order and rolls back another, then checks that a relay delivers only the first.
    async fn run(self) -> Result<()> {
        let sink = Controller::bind(|_| Reply::Ack).await?;
        let config = format!(
            "[queues.default]\nsink = \"scripted\"\n[sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
            sink.address()
        );
        let mut fixture = Fixture::new(self.engine, config).await?;
        fixture.execute(ORDERS).await?;
        let url = match self.engine {
            Engine::Postgres => producer(&mut fixture, self.privileges).await?,
            Engine::Sqlite => fixture.url.clone(),
        };
        let again: Vec<String> =
            self.null_literal.iter().map(|null_literal| format!("again {null_literal}")).collect();
        let printed = self.place_order(&url, &["kept 'ü'"])?;
        ensure!(printed[1..] == again, "{printed:?}");
        let kept: Uuid = printed[0].strip_prefix("enqueued ").context("the event id is missing")?.parse()?;
        if self.null_literal.is_some() {
            // If the program has computed another id than the database's, this adds a row.
            fixture
                .enqueue(vec![NewEvent::new("Order", "again").idempotency_key("shop:order:kept 'ü':created")])
                .await?;
        }
        let printed = self.place_order(&url, &["gone", "--rollback"])?;
        ensure!(printed[1..] == [again, vec!["rolled back".to_owned()]].concat(), "{printed:?}");

        let rows =
            "SELECT count(*) FROM outbox_tasks WHERE aggregate_type = 'Order' AND aggregate_id = 'kept ''ü'''
            AND event_type = 'OrderCreated' AND queue = 'default' AND status = 'PENDING'";
        ensure!(fixture.number(rows).await? == 1, "the committed event is missing");
        ensure!(fixture.number("SELECT count(*) FROM outbox_tasks").await? == 1, "found unexpected rows");
        let orders = "SELECT count(*) FROM orders WHERE id = 'kept ''ü''' AND total_cents = 4200";
        ensure!(fixture.number(orders).await? == 1, "the committed order is missing");
        ensure!(fixture.number("SELECT count(*) FROM orders").await? == 1, "found unexpected rows");

        let relay = fixture.relay("relay")?;
        let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
        fixture.until(published, 1, Duration::from_secs(30)).await.with_context(|| relay.log())?;
        let deliveries = sink.delivered();
        let ids: Vec<Uuid> = deliveries.iter().map(|delivery| delivery.id).collect();
        ensure!(ids == [kept], "delivered {ids:?}");
        let body: serde_json::Value =
            serde_json::from_slice(&deliveries[0].body().context("the payload is missing")?)?;
        ensure!(body == serde_json::json!({"total_cents": 4200}), "delivered {body}");
        Ok(())
    }

    /// Runs the program and returns the lines it prints.
    fn place_order(&self, url: &str, arguments: &[&str]) -> Result<Vec<String>> {
        let program = &self.command[0];
        let output = Command::new(program)
            .args(&self.command[1..])
            .arg((self.url)(url))
            .args(arguments)
            // Java decodes its arguments by the locale, which is ASCII on a minimal system.
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", program.display()))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{:?}: {errors}", self.command);
        Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
    }
}

/// Creates a role with only these privileges on `outbox_tasks` and `orders`, and returns its database URL.
async fn producer(fixture: &mut Fixture, privileges: &str) -> Result<String> {
    let role = format!("writer_of_{}", fixture.url.rsplit('/').next().unwrap_or_default());
    fixture.execute(&format!("CREATE ROLE {role} LOGIN")).await?;
    fixture.execute(&format!("GRANT {privileges} ON outbox_tasks, orders TO {role}")).await?;
    Ok(fixture.url.replace("//postgres@", &format!("//{role}@")))
}
