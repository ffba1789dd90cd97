//! What a release has promised stays: each line of `tests/released/` is still true, the application there runs, and the databases are
//! delivered. A release may add lines, and takes none away.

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

use crate::fixture::{Database, Engine, Stage};
use crate::zombie::free_address;

const SOON: Duration = Duration::from_secs(60);

/// The folders of `tests/released/`, oldest first.
pub(crate) const RELEASES: [&str; 2] = ["b04bd5a", "43ef3df"];

fn released(release: &str, file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(release).join(file)
}

/// The distinct lines of a list, from the first release that has it and from every later one.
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

/// Without the settings of whoever runs the tests.
fn command(program: PathBuf) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("OUTBOX_") {
            command.env_remove(variable);
        }
    }
    command
}

/// What a command prints without any configuration but these flags.
fn outbox(arguments: &[&str]) -> Result<String> {
    let mut command = command(outbox_bin()?);
    let output = command.args(["--config", "/dev/null"]).args(arguments).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

fn nothing_broken(broken: &[String]) -> Result<()> {
    ensure!(broken.is_empty(), "released, and no longer true:\n{}", broken.join("\n"));
    Ok(())
}

#[test]
fn commands_keep_their_flags() -> Result<()> {
    let mut helps = HashMap::new();
    let mut broken = Vec::new();
    for line in lines("commands.txt")? {
        let (command, flag) = line.rsplit_once(' ').context("a command and a flag")?;
        if !helps.contains_key(command) {
            let words: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
            helps.insert(command.to_owned(), outbox(&words)?);
        }
        // A flag's line begins with it, or with its short form: `-h, --help`.
        let is_of = |line: &str| line.split_whitespace().take(2).any(|word| word == flag);
        if !helps[command].lines().any(is_of) {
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
            ["default", key, value @ ..] => shown(key, None)?.as_deref() == Some(&value.join(" ")),
            ["takes", key, value] => shown(key, Some(value))?.as_deref() == Some(value),
            ["sink", kind, option @ ..] => is_option(kind, option)?,
            [key, "=", value @ .., source] => {
                let value = value.join(" ");
                let value = value.trim_matches('"');
                shown(key, (*source != "default").then_some(value))?.as_deref() == Some(value)
            }
            _ => false,
        };
        if !holds {
            broken.push(line);
        }
    }
    nothing_broken(&broken)
}

/// What `outbox config show` says of a key, by default or once it is set.
fn shown(key: &str, value: Option<&str>) -> Result<Option<String>> {
    // A table of an engine is shown when a key of it is set: another than the one that is asked for.
    let beside = match key.rsplit_once('.') {
        Some(("store.postgres", "schema")) => "store.postgres.pooler=none",
        Some(("store.postgres", _)) => "store.postgres.schema=public",
        Some(("store.sqlite", "synchronous")) => "store.sqlite.busy_timeout=5s",
        Some(("store.sqlite", _)) => "store.sqlite.synchronous=normal",
        _ => "queues.default.sink=s",
    };
    let set = value.map(|value| format!("{key}={value}"));
    let mut arguments = vec!["config", "show", "--format", "json", "--set", beside];
    arguments.extend(set.iter().flat_map(|set| ["--set", set.as_str()]));
    let answer = outbox(&arguments)?;
    let Ok(Value::Array(entries)) = serde_json::from_str(&answer) else {
        return Ok(None);
    };
    let entry = entries.iter().find(|entry| entry["key"] == key);
    Ok(entry.and_then(|entry| entry["value"].as_str()).map(str::to_owned))
}

/// Whether a sink has an option, and takes the value if there is one: the error for an option that no sink has names all that
/// there are, and comes after those for values.
fn is_option(kind: &str, option: &[&str]) -> Result<bool> {
    let mut sets = vec![format!("sinks.s.type={kind}"), "sinks.s.~=1".to_owned()];
    if let [name, value] = option {
        sets.push(format!("sinks.s.{name}={value}"));
    }
    let mut arguments = vec!["migrate", "sql"];
    arguments.extend(sets.iter().flat_map(|set| ["--set", set.as_str()]));
    let answer = outbox(&arguments)?;
    Ok(answer.contains("unknown key \"sinks.s.~\"")
        && match option {
            [] | ["envelope", _] => true,
            [name, ..] => answer.contains(&format!("\"{name}\"")),
        })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_keeps_its_columns_functions_and_statuses() -> Result<()> {
    let there = "
        SELECT format('function %s(%s) returns %s', proname, pg_get_function_arguments(oid), pg_get_function_result(oid))
        FROM pg_proc WHERE pronamespace = 'public'::regnamespace
        UNION ALL SELECT format('column %s.%s %s', table_name, column_name, data_type)
        FROM information_schema.columns WHERE table_schema = 'public'
        UNION ALL SELECT 'status ' || unnest(enum_range(NULL::outbox_status))";
    still_there(Engine::Postgres, "postgres.txt", there).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlite_keeps_its_columns() -> Result<()> {
    let there = "
        SELECT trim('column ' || tables.name || '.' || columns.name || ' ' || iif(tables.type = 'view', '', columns.type))
        FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns WHERE tables.type IN ('table', 'view')";
    still_there(Engine::Sqlite, "sqlite.txt", there).await
}

async fn still_there(engine: Engine, file: &str, query: &str) -> Result<()> {
    let mut stage = Stage::set(engine, String::new()).await?;
    let there: HashSet<String> = stage.texts(query).await?.into_iter().collect();
    let broken: Vec<String> = lines(file)?.into_iter().filter(|line| !there.contains(line)).collect();
    nothing_broken(&broken)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_that_was_written_for_it_is_right() -> Result<()> {
    let url = shared()[0].create_database(None).await?;
    let mut command = command(released_app_bin()?);
    command.env("OUTBOX_BIN", outbox_bin()?).env("OUTBOX_COMPAT_PG", url);
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    let said = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Copies a release's database, without upgrading it, and returns its URL. A SQLite file is placed in `directory`.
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

/// The stored data that an upgrade must preserve, as `SELECT` lists. The first release has only the first three tables.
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
async fn upgraded(release: &str, engine: Engine, directory: &TempDir) -> Result<Stage> {
    let url = restore(release, engine, directory.path()).await?;
    let preserved = if release == RELEASES[0] { &PRESERVED[..3] } else { &PRESERVED[..] };
    // SQLite has one payload column, whose type tells text from bytes.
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
    let mut stage = Stage::on(engine, url, queues.concat() + sink.as_str()).await?;
    for (n, rows) in preserved.iter().enumerate() {
        let lost = format!("SELECT count(*) FROM (SELECT * FROM before_{n} EXCEPT SELECT {rows}) AS lost");
        ensure!(stage.number(&lost).await? == 0, "{release}, {engine:?}: the upgrade changed {rows}");
    }
    Ok(stage)
}

/// Retries the dead letters, and checks that all but `left` events reach the sink.
async fn deliver(stage: &mut Stage, directory: &TempDir, left: usize) -> Result<()> {
    let undelivered = "FROM outbox_tasks WHERE status <> 'PUBLISHED'";
    let mut ids = stage.texts(&format!("SELECT CAST(id AS TEXT) {undelivered}")).await?;
    stage.outbox(&["resume", "paused"])?;
    stage.outbox(&["failed", "retry", "--all"])?;
    let relay = stage.relay("relay")?;
    let count = format!("SELECT count(*) {undelivered}");
    stage.until(&count, left.try_into()?, SOON).await.with_context(|| relay.log())?;
    let delivered = std::fs::read_to_string(directory.path().join("events"))?;
    ids.retain(|id| !delivered.contains(id));
    ensure!(ids.len() == left, "the sink did not receive {ids:?}");
    Ok(())
}

/// Only events that are delayed for years, discarded or cancelled remain.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_stored_is_delivered() -> Result<()> {
    let left: [usize; RELEASES.len()] = [2, 6];
    for (release, left) in RELEASES.into_iter().zip(left) {
        for engine in [Engine::Sqlite, Engine::Postgres] {
            let directory = TempDir::new()?;
            let mut stage = upgraded(release, engine, &directory).await?;
            deliver(&mut stage, &directory, left).await.with_context(|| format!("{release}, {engine:?}"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_actions_can_be_undone() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let directory = TempDir::new()?;
        let mut stage = upgraded("43ef3df", engine, &directory).await?;
        for (action, count, restored) in [
            ("2", 2, "event_type LIKE 'discarded-_' AND status = 'FAILED' AND receipt IS NULL"),
            ("3", 2, "aggregate_id = 'cancelled' AND status = 'PENDING'"),
            ("4", 2, "aggregate_id = 'moved' AND queue = 'nobody'"),
            ("5", 1, "event_type = 'discarded-for-good' AND status = 'FAILED' AND receipt IS NULL"),
        ] {
            stage.outbox(&["actions", "undo", action])?;
            let found = stage.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {restored}")).await?;
            ensure!(found == count, "{engine:?}: undoing action {action} restored {found} of {count} events");
        }
        // This one was undone before the upgrade.
        stage.outbox_finds(&["actions", "undo", "8"])?;
        deliver(&mut stage, &directory, 1).await?;
    }
    Ok(())
}

/// A dead letter with recorded attempts in the databases of 43ef3df.
const DEAD_LETTER: &str =
    "SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE event_type = 'failed-after-retries'";

/// Whether `value` has a key path of `json.txt`, given as its steps.
fn has_path(value: &Value, path: &[&str]) -> bool {
    match (path, value) {
        ([], _) => true,
        (["[]", rest @ ..], Value::Array(items)) => items.iter().any(|item| has_path(item, rest)),
        (["*", rest @ ..], Value::Object(items)) => items.values().any(|item| has_path(item, rest)),
        ([key, rest @ ..], _) => value.get(key).is_some_and(|item| has_path(item, rest)),
    }
}

/// Runs a command of `json.txt`. Commands that change events select none, so that their order does not matter.
fn json_output(stage: &Stage, command: &str, id: &str) -> Result<Value> {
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
        "error" | "check" => stage.outbox_finds(&arguments)?,
        _ => stage.outbox(&arguments)?,
    };
    output.lines().find_map(|line| serde_json::from_str(line).ok()).with_context(|| output.clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_output_keeps_its_keys() -> Result<()> {
    let mut broken = Vec::new();
    for (engine, now) in [(Engine::Sqlite, "unixepoch() * 1000"), (Engine::Postgres, "now()")] {
        let directory = TempDir::new()?;
        let mut stage = upgraded("43ef3df", engine, &directory).await?;
        // Only recent relays are listed.
        stage.execute(&format!("UPDATE outbox_relays SET seen_at = {now}")).await?;
        let id = stage.texts(DEAD_LETTER).await?.concat();
        let mut outputs = HashMap::new();
        for line in lines("json.txt")? {
            let (command, path) = line.rsplit_once(' ').context("a command and a key path")?;
            if !outputs.contains_key(command) {
                outputs.insert(command.to_owned(), json_output(&stage, command, &id)?);
            }
            let path = path.replace("[]", ".[]");
            if !has_path(&outputs[command], &path.split('.').skip(1).collect::<Vec<_>>()) {
                broken.push(format!("{engine:?}: {line}"));
            }
        }
    }
    nothing_broken(&broken)
}

/// The status of the response to a request with an empty form.
fn status(address: &str, method: &str, path: &str) -> Result<u16> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(SOON))?;
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 0\r\n\r\n"
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.split(' ').nth(1).context("a status line")?.parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_are_still_served() -> Result<()> {
    let directory = TempDir::new()?;
    let mut stage = upgraded("43ef3df", Engine::Sqlite, &directory).await?;
    let id = stage.texts(DEAD_LETTER).await?.concat();
    let (http, console) = (free_address()?, free_address()?);
    stage.environment.push(("OUTBOX_CONSOLE__LISTEN", console.clone()));
    let relay = stage.relay_listening("relay", &http)?;
    wait_until("readiness", SOON, || status(&http, "GET", "/readyz").is_ok_and(|status| status == 200))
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
