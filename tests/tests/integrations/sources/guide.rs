//! Follows `docs/databases/mysql.md`: its commands, its SQL, and the programs that it shows from `examples/writers`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use outbox_tests::mysql::{execute, number, shared};
use outbox_tests::process::{child_command, outbox_bin};
use serde_json::{Value, json};
use sqlx::MySqlConnection;
use tempfile::TempDir;
use uuid::Uuid;

const GUIDE: &str = include_str!("../../../../docs/databases/mysql.md");
const ORDERS: &str = include_str!("../../../../examples/writers/orders-mysql.sql");

/// Returns the code blocks of the guide's section, which must have `N` of them.
fn blocks<const N: usize>(heading: &str) -> Result<[&'static str; N]> {
    let (_, section) = GUIDE.split_once(&format!("# {heading}\n")).context("the heading is missing")?;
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

/// A database and a directory in which the guide's first four commands have run.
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
        let [commands, _] = blocks("MySQL and MariaDB")?;
        let commands = commands.replace("mysql://relay:PASSWORD@db/shop", &shared().url(&shop.database));
        shop.shell(&commands.replace("outbox run", "outbox run --once"))?;
        let event = shop.take_event()?;
        ensure!(event["aggregate_id"] == "101" && event["payload"] == json!({}), "delivered {event}");
        Ok(shop)
    }

    /// Runs commands in which `mysql shop` connects to this database, and returns their output.
    fn shell(&self, commands: &str) -> Result<String> {
        let functions = r#"
            outbox() { "$RELAY" "$@"; }
            mysql() { command "$CLIENT" --no-defaults --user=root --socket="$SOCKET" "$DATABASE" "${@:2}"; }"#;
        output_of(
            child_command("bash")
                .args(["-ec", &format!("{functions}\n{commands}")])
                .current_dir(&self.directory)
                .env("RELAY", outbox_bin()?)
                .env("CLIENT", shared().flavor().client())
                .env("SOCKET", shared().socket())
                .env("DATABASE", &self.database)
                .env("OUTBOX_HTTP__LISTEN", "off"),
        )
    }

    /// Returns the only event that has been delivered since the last call.
    fn take_event(&self) -> Result<Value> {
        let path = self.directory.path().join("events.jsonl");
        let events = fs::read_to_string(&path)?;
        fs::remove_file(path)?;
        serde_json::from_str(&events).with_context(|| format!("expected one event, found: {events}"))
    }

    /// Runs a relay, which must deliver one event and empty the source.
    async fn deliver_one(&mut self) -> Result<Value> {
        let output = self.shell("outbox run --once")?;
        let rows = number(&mut self.admin, "SELECT count(*) FROM outbox_tasks").await?;
        ensure!(rows == 0, "the source still has {rows} rows: {output}");
        self.take_event()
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
    let [insert, work] = blocks("Run jobs")?;
    execute(&mut shop.admin, &insert.repeat(2)).await?;
    let output = shop.shell(work)?;
    let runs =
        [r#"{"to": "a@example.org"}"#, r#"{"user": 7}"#].map(|payload| output.matches(payload).count());
    ensure!(runs == [2, 1], "{output}");
    Ok(())
}

#[tokio::test]
async fn a_repaired_row_is_delivered_and_its_original_is_deleted() -> Result<()> {
    let mut shop = Shop::new().await?;
    let [bad_row, corrected_row, discard] = blocks("Repair a bad row")?;
    execute(&mut shop.admin, "ALTER TABLE outbox_tasks AUTO_INCREMENT = 7").await?;
    execute(&mut shop.admin, bad_row).await?;
    shop.shell("outbox run --once")?;
    let failed = shop.shell("outbox failed list")?;
    ensure!(failed.contains("source row 7: headers:"), "{failed}");

    execute(&mut shop.admin, corrected_row).await?;
    let id =
        failed.split_whitespace().find(|word| Uuid::try_parse(word).is_ok()).context("the id is missing")?;
    shop.shell(&discard.replace("ID", id))?;
    let event = shop.deliver_one().await?;
    ensure!(event["aggregate_id"] == "102" && event["headers"]["tenant"] == "acme", "delivered {event}");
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
