//! Runs the SQL of `docs/sources.md`, and the programs for MySQL in `examples/writers`.
//! `clients/tests/test_guides.py` follows the page's first commands on PostgreSQL.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use outbox_schema::{Enqueued, NewEvent, Outbox};
use outbox_tests::mysql::{execute, number, shared};
use outbox_tests::postgres;
use outbox_tests::process::{child_command, outbox_bin};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection};
use tempfile::TempDir;
use uuid::Uuid;

const PAGE: &str = include_str!("../../../docs/sources.md");
const ORDERS: &str = include_str!("../../../examples/writers/orders-mysql.sql");

/// Returns the code blocks of the section, which must have `N` of them.
fn blocks<const N: usize>(heading: &str) -> Result<[&'static str; N]> {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).context("the heading is missing")?;
    let section = section.split_once("\n##").map_or(section, |(section, _)| section);
    let blocks = section.split("```").skip(1).step_by(2);
    let blocks: Vec<_> = blocks.filter_map(|block| Some(block.split_once('\n')?.1)).collect();
    blocks.try_into().ok().with_context(|| format!("\"{heading}\" does not have {N} code blocks"))
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {command:?}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(text)
}

/// Runs commands in a directory, and returns their output.
fn shell(directory: &TempDir, commands: &str) -> Result<String> {
    output_of(
        child_command("bash")
            .args(["-ec", &format!("outbox() {{ \"$RELAY\" \"$@\"; }}\n{commands}")])
            .current_dir(directory)
            .env("RELAY", outbox_bin()?)
            .env("OUTBOX_HTTP__LISTEN", "off"),
    )
}

/// Returns the only event that has been delivered since the last call.
fn take_event(directory: &TempDir) -> Result<Value> {
    let path = directory.path().join("events.jsonl");
    let events = fs::read_to_string(&path)?;
    fs::remove_file(path)?;
    serde_json::from_str(&events).with_context(|| format!("expected one event, found: {events}"))
}

/// Follows "Repair a bad row" in a source whose next `seq` is 7.
async fn repair_a_bad_row(
    directory: &TempDir,
    mut execute: impl AsyncFnMut(&'static str) -> Result<()>,
) -> Result<()> {
    let [bad_row, corrected_row, discard] = blocks("Repair a bad row")?;
    execute(bad_row).await?;
    let failed = shell(directory, "outbox run --once >/dev/null 2>&1; outbox failed list")?;
    ensure!(failed.contains("source row 7: headers:"), "{failed}");

    execute(corrected_row).await?;
    let id =
        failed.split_whitespace().find(|word| Uuid::try_parse(word).is_ok()).context("the id is missing")?;
    shell(directory, &format!("{}outbox run --once", discard.replace("ID", id)))?;
    let event = take_event(directory)?;
    ensure!(event["aggregate_id"] == "102" && event["headers"]["tenant"] == "acme", "delivered {event}");
    Ok(())
}

/// A MySQL source, and a directory with its configuration and store.
struct Shop {
    database: String,
    admin: MySqlConnection,
    directory: TempDir,
}

impl Shop {
    async fn new() -> Result<Self> {
        let database = shared().create_database().await?;
        let admin = shared().connect(&database).await?;
        let shop = Self { database, admin, directory: tempfile::tempdir()? };
        let url = shared().url(&shop.database);
        shell(&shop.directory, &format!("outbox init --source '{url}'; outbox migrate up"))?;
        Ok(shop)
    }

    /// Runs a relay, which must deliver one event and empty the source.
    async fn deliver_one(&mut self) -> Result<Value> {
        let output = shell(&self.directory, "outbox run --once")?;
        let rows = number(&mut self.admin, "SELECT count(*) FROM outbox_tasks").await?;
        ensure!(rows == 0, "the source still has {rows} rows: {output}");
        take_event(&self.directory)
    }
}

#[tokio::test]
async fn the_trigger_forwards_only_committed_rows() -> Result<()> {
    let mut shop = Shop::new().await?;
    let [trigger] = blocks("Forward an existing table")?;
    let table = "CREATE TABLE outboxevent (id CHAR(36), aggregatetype TEXT, aggregateid TEXT, type TEXT, payload TEXT CHARACTER SET latin1)";
    let id = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";
    let writes = format!(
        "BEGIN; INSERT INTO outboxevent VALUES (UUID(), 'Order', '7', 'OrderPaid', '[1]'); ROLLBACK;
        BEGIN; INSERT INTO outboxevent VALUES ('{id}', 'Order', '7', 'OrderPaid', '[\"café\"]'); DELETE FROM outboxevent; COMMIT"
    );
    for sql in [table, trigger, &writes] {
        execute(&mut shop.admin, sql).await?;
    }
    let event = shop.deliver_one().await?;
    ensure!(event["id"] == id && event["payload"] == json!(["café"]), "delivered {event}");
    Ok(())
}

#[tokio::test]
async fn the_trigger_keeps_binary_payloads_and_converts_text() -> Result<()> {
    let mut shop = Shop::new().await?;
    let [trigger] = blocks("Forward an existing table")?;
    for mode in ["DEFAULT", "''"] {
        for (column, value, expected) in [
            ("LONGBLOB", "x'00FF80'", Some(&[0, 255, 128][..])),
            ("VARBINARY(9)", "x'00FF80'", Some(&[0, 255, 128])),
            ("LONGBLOB", "NULL", None),
            ("JSON", r#"'["é"]'"#, Some(r#"["é"]"#.as_bytes())),
            ("TEXT CHARACTER SET latin1", "'é'", Some("é".as_bytes())),
            ("TEXT CHARACTER SET utf8mb4", "'📦'", Some("📦".as_bytes())),
        ] {
            let table = format!(
                "SET sql_mode = {mode}; DELETE FROM outbox_tasks; DROP TABLE IF EXISTS outboxevent;
                CREATE TABLE outboxevent (id CHAR(36), aggregatetype TEXT, aggregateid TEXT, type TEXT, payload {column})"
            );
            let insert =
                format!("INSERT INTO outboxevent VALUES (UUID(), 'Order', '7', 'OrderPaid', {value})");
            for sql in [&table, trigger, &insert] {
                execute(&mut shop.admin, sql).await?;
            }
            let payload: Option<Vec<u8>> =
                sqlx::query_scalar("SELECT payload FROM outbox_tasks").fetch_one(&mut shop.admin).await?;
            assert_eq!(payload.as_deref(), expected, "{column} with sql_mode = {mode}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_command_runs_the_jobs_and_unique_jobs_merge() -> Result<()> {
    let mut shop = Shop::new().await?;
    let [commands] = blocks("Run jobs")?;
    let [_, insert, work] = commands.split('"').collect::<Vec<_>>()[..] else { bail!("{commands}") };
    let insert = insert.replace("gen_random_uuid", "UUID");
    execute(&mut shop.admin, &format!("{insert}; {insert}")).await?;
    let output = shell(&shop.directory, work)?;
    let runs = ["welcome", "digest"].map(|job_type| output.lines().filter(|line| *line == job_type).count());
    ensure!(runs == [2, 1], "{output}");
    Ok(())
}

#[tokio::test]
async fn a_repaired_row_is_delivered_and_its_original_is_deleted() -> Result<()> {
    let mut shop = Shop::new().await?;
    execute(&mut shop.admin, "ALTER TABLE outbox_tasks AUTO_INCREMENT = 7").await?;
    repair_a_bad_row(&shop.directory, async |sql| execute(&mut shop.admin, sql).await).await?;
    assert_eq!(number(&mut shop.admin, "SELECT count(*) FROM outbox_tasks").await?, 0);
    Ok(())
}

#[tokio::test]
async fn the_grants_on_postgres_suffice_for_a_repair_and_for_the_ids_of_the_rust_library() -> Result<()> {
    let (url, directory) = (postgres::shared().create_database().await?, tempfile::tempdir()?);
    let name = url.rsplit('/').next().context("the database is missing")?;
    let url_as = |role: &str| url.replace("postgres@", &format!("{role}_of_{name}@"));
    let mut admin = PgConnection::connect(&url).await?;
    let mut run = async |sql: &str| -> Result<()> {
        sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut admin).await?;
        Ok(())
    };
    shell(&directory, &format!("outbox init --source '{url}' --schema tenant_acme; outbox migrate up"))?;
    let config = directory.path().join("outbox.toml");
    fs::write(&config, fs::read_to_string(&config)?.replace(&url, &url_as("relay")))?;
    let [grants] = blocks("PostgreSQL privileges")?;
    let grants = format!("CREATE ROLE relay LOGIN; CREATE ROLE app LOGIN; {grants}");
    run(&grants.replace(" relay", &format!(" relay_of_{name}")).replace(" app", &format!(" app_of_{name}")))
        .await?;

    run("SET search_path = tenant_acme; ALTER TABLE outbox_tasks ALTER seq RESTART WITH 7").await?;
    repair_a_bad_row(&directory, &mut run).await?;

    let (mut app, outbox) = (PgConnection::connect(&url_as("app")).await?, Outbox::in_schema("tenant_acme")?);
    let event =
        |key: &str, payload: &str| NewEvent::new("Order", "101").idempotency_key(key).json_text(payload);
    let id = outbox.enqueue(&mut app, event("paid", "1")).await?.id();
    assert_eq!(outbox.enqueue(&mut app, event("paid", "2")).await?, Enqueued::Inserted(id));
    let deliver_one = || -> Result<_> {
        shell(&directory, "outbox run --once")?;
        let event = take_event(&directory)?;
        Ok(json!([event["id"], event["payload"]]))
    };
    assert_eq!(deliver_one()?, json!([id.to_string(), 1]));

    run(&format!("GRANT SELECT (id) ON outbox_tasks TO app_of_{name}")).await?;
    let outcomes =
        outbox.enqueue_all(&mut app, [event("sent", "3"), event("sent", "4"), event("paid", "5")]).await?;
    let sent = outcomes[0].id();
    assert_eq!(outcomes, [Enqueued::Inserted(sent), Enqueued::Duplicate(sent), Enqueued::Inserted(id)]);
    assert_eq!(deliver_one()?, json!([sent.to_string(), 3]));
    Ok(())
}

#[tokio::test]
async fn knex_delivers_only_the_committed_order() -> Result<()> {
    let Some(build_dir) = build_dir("orm/node") else { return Ok(()) };
    // For MySQL's default login method, mysql2 requires TLS or a socket.
    let parameters = format!("?socketPath={}", shared().socket().display());
    check_writer(Path::new("node"), &build_dir.join("knex-mysql.mjs"), &parameters).await
}

#[tokio::test]
async fn laravel_delivers_only_the_committed_order() -> Result<()> {
    check_writer(Path::new("php"), &example("orm/php/laravel.php"), "").await
}

#[tokio::test]
async fn hibernate_updates_the_order_before_it_inserts_the_event() -> Result<()> {
    let Some(build_dir) = build_dir("orm/java") else { return Ok(()) };
    let mut shop = Shop::new().await?;
    let record_total = "CREATE TRIGGER record_total BEFORE INSERT ON outbox_tasks FOR EACH ROW
        SET NEW.event_type = (SELECT total_cents FROM orders)";
    for sql in [ORDERS, "INSERT INTO orders VALUES ('101', 0)", record_total] {
        execute(&mut shop.admin, sql).await?;
    }
    let path = format!("{0}/classes:{0}/libs/*", build_dir.display());
    let url =
        format!("jdbc:mariadb://127.0.0.1:{}/{}?user=root&sslMode=disable", shared().port(), shop.database);
    output_of(child_command("java").args(["-cp", &path, "HibernateMySqlWriter", &url, "101"]))?;
    let event = shop.deliver_one().await?;
    ensure!(event["event_type"] == "5000" && event["payload"]["total_cents"] == 5000, "delivered {event}");
    Ok(())
}

/// Returns the directory in which `scripts/test --full` installed a language's libraries, or records the test as skipped.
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

/// Runs the program with these URL parameters, and only `INSERT` on `outbox_tasks`. One order's event is rejected, one
/// order is rolled back, and one commits.
async fn check_writer(interpreter: &Path, program: &Path, parameters: &str) -> Result<()> {
    let mut shop = Shop::new().await?;
    let user = format!("writer_of_{}", shop.database);
    let url = shared().url_as(&format!("{user}:secret"), &shop.database) + parameters;
    let place_order = |arguments: &[&str]| {
        output_of(child_command(interpreter).arg(program).arg(&url).args(arguments).env("LC_ALL", "C.UTF-8"))
    };
    let setup =
        format!("{ORDERS} CREATE USER {user} IDENTIFIED BY 'secret'; GRANT INSERT ON orders TO {user}");
    execute(&mut shop.admin, &setup).await?;
    let error = place_order(&["denied"]).err().context("the insert needs no privilege")?;
    ensure!(error.to_string().contains("INSERT command denied"), "{error}");

    execute(&mut shop.admin, &format!("GRANT INSERT ON outbox_tasks TO {user}")).await?;
    place_order(&["gone", "--rollback"])?;
    place_order(&["kept 'ü' 📦"])?;
    let orders: Vec<String> = sqlx::query_scalar("SELECT id FROM orders").fetch_all(&mut shop.admin).await?;
    ensure!(orders == ["kept 'ü' 📦"], "committed {orders:?}");

    let event = shop.deliver_one().await?;
    let fields = ["aggregate_type", "aggregate_id", "event_type", "payload"].map(|field| &event[field]);
    let expected = json!(["Order", "kept 'ü' 📦", "OrderCreated", {"total_cents": 4200}]);
    ensure!(json!(fields) == expected, "delivered {event}");
    Ok(())
}
