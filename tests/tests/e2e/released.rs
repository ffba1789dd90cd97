//! Tests backward compatibility with the releases in `tests/released/`.
//!
//! Every listed interface must still exist, the sample application must run, and the events in the saved
//! databases must be delivered. A new release may add interfaces, but must not remove any.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::postgres::{Options, shared};
use outbox_tests::process::{outbox_bin, released_app_bin, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use crate::fixture::{Database, Engine, Fixture};
use crate::zombie::free_address;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The folders of `tests/released/`, oldest first.
pub(crate) const RELEASES: [&str; 2] = ["b04bd5a", "43ef3df"];

fn released(release: &str, file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(release).join(file)
}

/// Reads `file` from each release's folder and returns the distinct lines. If one release has the file, every
/// later release must have it too.
pub(crate) fn lines(file: &str) -> Result<Vec<String>> {
    let mut lines = BTreeSet::new();
    for path in RELEASES.iter().map(|release| released(release, file)).skip_while(|path| !path.exists()) {
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        ensure!(!text.is_empty(), "{} is empty", path.display());
        lines.extend(text.lines().map(str::to_owned));
    }
    ensure!(!lines.is_empty(), "no release has {file}");
    Ok(lines.into_iter().collect())
}

/// Creates a command that does not inherit any `OUTBOX_*` environment variables.
fn command(program: PathBuf) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("OUTBOX_") {
            command.env_remove(variable);
        }
    }
    command
}

/// Runs `outbox` with an empty configuration file, and returns its output.
fn outbox(arguments: &[&str]) -> Result<String> {
    let mut command = command(outbox_bin()?);
    let output = command.args(["--config", "/dev/null"]).args(arguments).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

fn nothing_broken(broken: &[String]) -> Result<()> {
    ensure!(broken.is_empty(), "these released interfaces have changed:\n{}", broken.join("\n"));
    Ok(())
}

#[test]
fn commands_keep_their_flags() -> Result<()> {
    let mut helps = HashMap::new();
    let mut broken = Vec::new();
    for line in lines("commands.txt")? {
        let (command, flag) = line.rsplit_once(' ').context("expected a command and a flag")?;
        if !helps.contains_key(command) {
            let words: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
            helps.insert(command.to_owned(), outbox(&words)?);
        }
        // In the help text, a flag is either first on its line or follows its short form, as in `-h, --help`.
        let defines_flag = |line: &str| line.split_whitespace().take(2).any(|word| word == flag);
        if !helps[command].lines().any(defines_flag) {
            broken.push(line);
        }
    }
    nothing_broken(&broken)
}

#[test]
fn settings_keep_their_names_defaults_and_values() -> Result<()> {
    let mut broken = Vec::new();
    for line in lines("settings.txt")? {
        let holds = match line.split(' ').collect::<Vec<_>>().as_slice() {
            ["default", key, value @ ..] => shown_value(key, None)?.as_deref() == Some(&value.join(" ")),
            ["takes", key, value] => shown_value(key, Some(value))?.as_deref() == Some(value),
            ["sink", kind, option @ ..] => is_option(kind, option)?,
            [key, "=", value @ .., source] => {
                let value = value.join(" ");
                let value = value.trim_matches('"');
                shown_value(key, (*source != "default").then_some(value))?.as_deref() == Some(value)
            }
            _ => false,
        };
        if !holds {
            broken.push(line);
        }
    }
    nothing_broken(&broken)
}

/// Returns the value that `outbox config show` prints for `key`. If `value` is given, sets `key` to that
/// value first.
fn shown_value(key: &str, value: Option<&str>) -> Result<Option<String>> {
    // `config show` omits a section such as `[store.postgres]` unless one of its settings is set. Set a
    // different setting from the one under test, so that the section appears.
    let other_setting = match key.rsplit_once('.') {
        Some(("store.postgres", "schema")) => "store.postgres.pooler=none",
        Some(("store.postgres", _)) => "store.postgres.schema=public",
        Some(("store.sqlite", "synchronous")) => "store.sqlite.busy_timeout=5s",
        Some(("store.sqlite", _)) => "store.sqlite.synchronous=normal",
        _ => "queues.default.sink=s",
    };
    let set = value.map(|value| format!("{key}={value}"));
    let mut arguments = vec!["config", "show", "--format", "json", "--set", other_setting];
    arguments.extend(set.iter().flat_map(|set| ["--set", set.as_str()]));
    let output = outbox(&arguments)?;
    let Ok(Value::Array(entries)) = serde_json::from_str(&output) else {
        return Ok(None);
    };
    let entry = entries.iter().find(|entry| entry["key"] == key);
    Ok(entry.and_then(|entry| entry["value"].as_str()).map(str::to_owned))
}

/// Returns whether the sink type `kind` accepts `option`, which is a name and optionally a value.
///
/// Adds the unknown option `~` to provoke an error that lists all valid options. If the value under test is
/// invalid, the relay reports a different error instead.
fn is_option(kind: &str, option: &[&str]) -> Result<bool> {
    let mut sets = vec![format!("sinks.s.type={kind}"), "sinks.s.~=1".to_owned()];
    if let [name, value] = option {
        sets.push(format!("sinks.s.{name}={value}"));
    }
    let mut arguments = vec!["migrate", "sql"];
    arguments.extend(sets.iter().flat_map(|set| ["--set", set.as_str()]));
    let output = outbox(&arguments)?;
    Ok(output.contains("unknown key \"sinks.s.~\"")
        && match option {
            [] | ["envelope", _] => true,
            [name, ..] => output.contains(&format!("\"{name}\"")),
        })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_keeps_its_columns_functions_and_statuses() -> Result<()> {
    let current = "
        SELECT format('function %s(%s) returns %s', proname, pg_get_function_arguments(oid), pg_get_function_result(oid))
        FROM pg_proc WHERE pronamespace = 'public'::regnamespace
        UNION ALL SELECT format('column %s.%s %s', table_name, column_name, data_type)
        FROM information_schema.columns WHERE table_schema = 'public'
        UNION ALL SELECT 'status ' || unnest(enum_range(NULL::outbox_status))";
    check_schema(Engine::Postgres, "postgres.txt", current).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlite_keeps_its_columns() -> Result<()> {
    let current = "
        SELECT trim('column ' || tables.name || '.' || columns.name || ' ' || iif(tables.type = 'view', '', columns.type))
        FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns WHERE tables.type IN ('table', 'view')";
    check_schema(Engine::Sqlite, "sqlite.txt", current).await
}

async fn check_schema(engine: Engine, file: &str, query: &str) -> Result<()> {
    let mut fixture = Fixture::new(engine, String::new()).await?;
    let current: HashSet<String> = fixture.texts(query).await?.into_iter().collect();
    let broken: Vec<String> = lines(file)?.into_iter().filter(|line| !current.contains(line)).collect();
    nothing_broken(&broken)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_using_the_released_api_still_works() -> Result<()> {
    let url = shared()[0].create_database(None).await?;
    let mut command = command(released_app_bin()?);
    command.env("OUTBOX_BIN", outbox_bin()?).env("OUTBOX_COMPAT_PG", url);
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    let stdout = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Copies the database saved from `release` and returns the copy's URL. The copy is not upgraded. A SQLite
/// file is placed in `directory`.
pub(crate) async fn restore(release: &str, engine: Engine, directory: &Path) -> Result<String> {
    if engine == Engine::Sqlite {
        let file = directory.join("released.db");
        std::fs::copy(released(release, "sqlite.db"), &file)?;
        return Ok(format!("sqlite://{}", file.display()));
    }
    let url = shared()[0].create_database(None).await?;
    let psql = Options::installed()?.bin.join("psql");
    let load = [OsStr::new("-q"), "-v".as_ref(), "ON_ERROR_STOP=1".as_ref(), "-f".as_ref()];
    let loaded = Command::new(psql).args(load).arg(released(release, "postgres.sql")).arg(&url).output()?;
    ensure!(loaded.status.success(), "{}", String::from_utf8_lossy(&loaded.stderr));
    Ok(url)
}

/// The data that an upgrade must preserve. Each entry is a query without its `SELECT` keyword. Only the first
/// three tables exist in the oldest release.
const PRESERVED: [&str; 7] = [
    "seq, id, queue, aggregate_type, aggregate_id, event_type, CAST(payload AS TEXT) AS payload, payload_bytes, content_type, \
     CAST(headers AS TEXT) AS headers, destination, CAST(status AS TEXT) AS status, retry_count, max_retries, lost_count, \
     priority, last_error, receipt, created_at, settled_at, failed_at FROM outbox_tasks",
    "queue, paused FROM outbox_queues",
    "token, queue, relay, lease_until FROM outbox_claims",
    "no, at, who, what, filter, events, undone_at FROM outbox_actions",
    "action, id, queue FROM outbox_action_events",
    "seq, at, error FROM outbox_tries",
    "relay, version, host, started_at FROM outbox_relays",
];

/// Upgrades a copy of a release's database, and checks that no stored row is lost or changed.
async fn upgraded(release: &str, engine: Engine, directory: &TempDir) -> Result<Fixture> {
    let url = restore(release, engine, directory.path()).await?;
    let preserved = if release == RELEASES[0] { &PRESERVED[..3] } else { &PRESERVED[..] };
    // SQLite has a single payload column, and the value's type distinguishes text from bytes.
    let binary = if engine == Engine::Sqlite { "typeof(payload)" } else { "payload_bytes" };
    let preserved: Vec<String> = preserved.iter().map(|rows| rows.replace("payload_bytes", binary)).collect();
    let mut database = Database::connect(engine, &url).await?;
    for (n, rows) in preserved.iter().enumerate() {
        database.execute(&format!("CREATE TABLE before_{n} AS SELECT {rows}")).await?;
    }
    let queues =
        ["default", "down", "flight", "nobody", "paused", "slow", "strict", "unordered"].map(|queue| {
            let policy = match queue {
                "strict" => "on_failed = \"block\"",
                "unordered" => "ordering = \"none\"",
                _ => "",
            };
            format!("[queues.{queue}]\nsink = \"s\"\nkeep_for = \"3650days\"\n{policy}\n")
        });
    let sink =
        format!("[sinks.s]\ntype = \"file\"\npath = \"{}\"\n", directory.path().join("events").display());
    let mut fixture = Fixture::with_url(engine, url, queues.concat() + sink.as_str()).await?;
    for (n, rows) in preserved.iter().enumerate() {
        let lost = format!("SELECT count(*) FROM (SELECT * FROM before_{n} EXCEPT SELECT {rows}) AS lost");
        ensure!(fixture.number(&lost).await? == 0, "{release}, {engine:?}: the upgrade changed {rows}");
    }
    Ok(fixture)
}

/// Retries the dead letters, and checks that the stored events reach the sink. `left` is the number of events
/// that should stay undelivered.
async fn deliver(fixture: &mut Fixture, directory: &TempDir, left: usize) -> Result<()> {
    let undelivered = "FROM outbox_tasks WHERE status <> 'PUBLISHED'";
    let mut ids = fixture.texts(&format!("SELECT CAST(id AS TEXT) {undelivered}")).await?;
    fixture.outbox(&["resume", "paused"])?;
    fixture.outbox(&["failed", "retry", "--all"])?;
    let relay = fixture.relay("relay")?;
    let count = format!("SELECT count(*) {undelivered}");
    fixture.until(&count, left.try_into()?, TIMEOUT).await.with_context(|| relay.log())?;
    let delivered = std::fs::read_to_string(directory.path().join("events"))?;
    ids.retain(|id| !delivered.contains(id));
    ensure!(ids.len() == left, "the sink did not receive {ids:?}");
    Ok(())
}

/// After an upgrade, every stored event is delivered unless it was discarded, cancelled or delayed for years.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_stored_by_earlier_releases_are_delivered() -> Result<()> {
    let left: [usize; RELEASES.len()] = [2, 6];
    for (release, left) in RELEASES.into_iter().zip(left) {
        for engine in [Engine::Sqlite, Engine::Postgres] {
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release, engine, &directory).await?;
            deliver(&mut fixture, &directory, left)
                .await
                .with_context(|| format!("{release}, {engine:?}"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_actions_can_be_undone() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("43ef3df", engine, &directory).await?;
        for (action, count, restored) in [
            ("2", 2, "event_type LIKE 'discarded-_' AND status = 'FAILED' AND receipt IS NULL"),
            ("3", 2, "aggregate_id = 'cancelled' AND status = 'PENDING'"),
            ("4", 2, "aggregate_id = 'moved' AND queue = 'nobody'"),
            ("5", 1, "event_type = 'discarded-for-good' AND status = 'FAILED' AND receipt IS NULL"),
        ] {
            fixture.outbox(&["actions", "undo", action])?;
            let found =
                fixture.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {restored}")).await?;
            ensure!(found == count, "{engine:?}: undoing action {action} restored {found} of {count} events");
        }
        // Action 8 was already undone before the upgrade.
        fixture.outbox_fails(&["actions", "undo", "8"])?;
        deliver(&mut fixture, &directory, 1).await?;
    }
    Ok(())
}

/// Selects a dead letter with recorded attempts from the databases of release 43ef3df.
const DEAD_LETTER: &str =
    "SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE event_type = 'failed-after-retries'";

/// Returns whether `value` has a field at `path`. `path` holds the segments of a JSON path listed in
/// `json.txt`.
fn has_path(value: &Value, path: &[&str]) -> bool {
    match (path, value) {
        ([], _) => true,
        (["[]", rest @ ..], Value::Array(items)) => items.iter().any(|item| has_path(item, rest)),
        (["*", rest @ ..], Value::Object(items)) => items.values().any(|item| has_path(item, rest)),
        ([key, rest @ ..], _) => value.get(key).is_some_and(|item| has_path(item, rest)),
    }
}

/// Runs a command from `json.txt`. Commands that modify events get a filter that matches nothing, so the
/// commands can run in any order.
fn json_output(fixture: &Fixture, command: &str, id: &str) -> Result<Value> {
    let command = command.trim_start_matches("outbox ").replace("ID", id);
    let mut arguments: Vec<&str> = command.split(' ').collect();
    match arguments[..] {
        ["error"] => arguments = vec!["why", "no-such-queue"],
        ["move", ..] => arguments.extend(["--type", "none", "--to", "default"]),
        ["cancel" | "replay", ..] | ["failed", "retry" | "discard" | "restore", ..] => {
            arguments.extend(["--type", "none"]);
        }
        _ => {}
    }
    arguments.extend(["--format", "json"]);
    let output = match command.as_str() {
        "error" | "check" => fixture.outbox_fails(&arguments)?,
        _ => fixture.outbox(&arguments)?,
    };
    output.lines().find_map(|line| serde_json::from_str(line).ok()).with_context(|| output.clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_output_keeps_its_keys() -> Result<()> {
    let mut broken = Vec::new();
    for (engine, now) in [(Engine::Sqlite, "unixepoch() * 1000"), (Engine::Postgres, "now()")] {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("43ef3df", engine, &directory).await?;
        // Refresh the saved heartbeats, because only relays with a recent heartbeat are listed.
        fixture.execute(&format!("UPDATE outbox_relays SET seen_at = {now}")).await?;
        let id = fixture.texts(DEAD_LETTER).await?.concat();
        let mut outputs = HashMap::new();
        for line in lines("json.txt")? {
            let (command, path) = line.rsplit_once(' ').context("expected a command and a key path")?;
            if !outputs.contains_key(command) {
                outputs.insert(command.to_owned(), json_output(&fixture, command, &id)?);
            }
            let path = path.replace("[]", ".[]");
            if !has_path(&outputs[command], &path.split('.').skip(1).collect::<Vec<_>>()) {
                broken.push(format!("{engine:?}: {line}"));
            }
        }
    }
    nothing_broken(&broken)
}

/// Sends a request with an empty form body, and returns the response status.
fn status(address: &str, method: &str, path: &str) -> Result<u16> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 0\r\n\r\n"
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.split(' ').nth(1).context("the response has no status line")?.parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_are_still_served() -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded("43ef3df", Engine::Sqlite, &directory).await?;
    let id = fixture.texts(DEAD_LETTER).await?.concat();
    let (http, console) = (free_address()?, free_address()?);
    fixture.environment.push(("OUTBOX_CONSOLE__LISTEN", console.clone()));
    let relay = fixture.relay_listening("relay", &http)?;
    wait_until("readiness", TIMEOUT, || status(&http, "GET", "/readyz").is_ok_and(|status| status == 200))
        .with_context(|| relay.log())?;
    ensure!(status(&console, "POST", "/no-such-route")? == 404, "a removed route would go unnoticed");
    let mut broken = Vec::new();
    for line in lines("routes.txt")? {
        let route = line
            .replace("{id}", &id)
            .replace("{action}", "2")
            .replace("/ask", "/ask?what=retry&queue=default");
        let [listener, method, path] = route.split(' ').collect::<Vec<_>>()[..] else {
            anyhow::bail!("{line:?} is not a listener, a method and a path");
        };
        match (method, status(if listener == "http" { &http } else { &console }, method, path)?) {
            (_, 200 | 303) | ("POST", 400..=403 | 422) => {}
            (_, status) => broken.push(format!("{line}: {status}")),
        }
    }
    nothing_broken(&broken)
}
