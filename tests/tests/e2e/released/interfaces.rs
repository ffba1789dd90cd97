//! Checks the released commands, settings and SQL objects.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::outbox_bin;
use outbox_tests::sql_files::sql_files;
use serde_json::Value;

use super::{lines, nothing_broken};

/// Runs `outbox` with an empty configuration file and without `OUTBOX_*` variables, and returns its output.
fn outbox(arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(outbox_bin()?);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("OUTBOX_") {
            command.env_remove(variable);
        }
    }
    let output = command.args(["--config", "/dev/null"]).args(arguments).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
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
        if !helps[command].lines().any(defines_flag) && !accepts_hidden_flag(command, flag)? {
            broken.push(line);
        }
    }
    nothing_broken(&broken)
}

fn accepts_hidden_flag(command: &str, flag: &str) -> Result<bool> {
    // The flag may take the first `--help` as its value.
    let words: Vec<&str> = command.split(' ').skip(1).chain([flag, "--help", "--help"]).collect();
    let output = outbox(&words)?;
    Ok(output.contains("Global options:") || output.starts_with("error: a value is required"))
}

/// Returns whether a line of `settings.txt` is about a sink that the default test run does not build.
fn is_about_a_broker(line: &str) -> bool {
    let kind = line.strip_prefix("sink ").and_then(|rest| rest.split(' ').next());
    kind.is_some_and(|kind| !["file", "http", "null", "stdout"].contains(&kind))
}

#[test]
fn settings_keep_their_names_defaults_and_values() -> Result<()> {
    check_settings(lines("settings.txt")?.into_iter().filter(|line| !is_about_a_broker(line)))
}

#[cfg(feature = "integrations")]
#[test]
fn broker_sinks_keep_their_options() -> Result<()> {
    check_settings(lines("settings.txt")?.into_iter().filter(|line| is_about_a_broker(line)))
}

fn check_settings(lines: impl Iterator<Item = String>) -> Result<()> {
    let mut broken = Vec::new();
    for line in lines {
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
        Some(("source", "poll_interval")) => "source.url=sqlite://app.db",
        Some(("source", "discovery_database")) => "source.url=postgres://u@h/tenant_*",
        Some(("source", "schema")) => "source.url=postgres://u@h/d",
        Some(("store.postgres", "schema")) => "store.postgres.pooler=none",
        Some(("store.postgres", _)) => "store.postgres.schema=public",
        Some(("store.sqlite", "synchronous")) => "store.sqlite.busy_timeout=5s",
        Some(("store.sqlite", _)) => "store.sqlite.synchronous=normal",
        Some(("schedules.s", "queue")) => "schedules.s.cron=@daily",
        Some(("schedules.s", _)) => "schedules.s.queue=jobs",
        Some(("queues.jobs" | "queues.jobs.retry" | "workers", _)) => "queues.jobs.workers=true",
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

/// "Internal" tells maintainers that they may change a function, so it must mark all helpers and nothing else.
#[test]
fn functions_are_marked_by_their_callers() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let without_comments = |files: &[PathBuf]| -> Result<String> {
        let text = files.iter().map(std::fs::read_to_string).collect::<Result<String, _>>()?;
        Ok(text.lines().filter_map(|line| line.split("--").next()).collect())
    };
    let files = sql_files(&root.join("migrations/postgres/functions"));
    let functions = without_comments(&files)?;
    let mut statements = sql_files(&root.join("crates/outbox-postgres/src/sql"));
    // `functions_after.sql` runs only with the functions that it has just installed, so it may call helpers.
    statements.retain(|file| !file.ends_with("functions_after.sql"));
    let statements = without_comments(&statements)?;
    let released = lines("postgres.txt")?;
    for file in files.iter().filter(|file| !is_in(file, "api") && !is_in(file, "triggers")) {
        let name = format!("outbox_{}", file.file_stem().context("no name")?.display());
        let call = format!(".{name}(");
        // `encoding.rs` inserts the calls of the escaping functions.
        let is_current = statements.contains(&call) || name.contains("escape_text");
        let is_helper = !is_current && !released.iter().any(|line| function_name(line) == Some(&name));
        let has_caller = functions.matches(&call).count() > 1;
        let text = std::fs::read_to_string(file)?;
        let is_marked = text.starts_with("-- Internal.");
        ensure!(
            is_marked == is_helper,
            "start the header of {name} with \"Internal.\" only if it is a helper"
        );
        ensure!(!is_helper || has_caller, "nothing calls {name}: delete it");
        ensure!(
            is_current || has_caller || text.contains("during a rolling upgrade"),
            "delete {name}, or state in its header which version calls it during a rolling upgrade"
        );
        ensure!(!is_current || !text.starts_with("-- Only version"), "a current statement also calls {name}");
    }
    Ok(())
}

fn is_in(file: &Path, folder: &str) -> bool {
    file.parent().is_some_and(|parent| parent.ends_with(folder))
}

fn function_name(line: &str) -> Option<&str> {
    line.strip_prefix("function ")?.split('(').next()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_keeps_its_columns_functions_and_statuses() -> Result<()> {
    let current = "
        SELECT format('function %s(%s) returns %s', proname, pg_get_function_arguments(oid), pg_get_function_result(oid))
        FROM pg_proc WHERE pronamespace = 'public'::regnamespace
        UNION ALL SELECT format('column %s.%s %s', table_name, column_name, data_type)
        FROM information_schema.columns WHERE table_schema = 'public'
        UNION ALL SELECT 'status ' || unnest(enum_range(NULL::outbox_status))";
    check_schema(Engine::Postgres, lines("postgres.txt")?, current).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlite_keeps_its_columns() -> Result<()> {
    let current = "
        SELECT trim('column ' || tables.name || '.' || columns.name || ' ' || iif(tables.type = 'view', '', columns.type))
        FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns WHERE tables.type IN ('table', 'view')";
    check_schema(Engine::Sqlite, lines("sqlite.txt")?, current).await
}

async fn check_schema(engine: Engine, expected: Vec<String>, query: &str) -> Result<()> {
    let mut fixture = Fixture::new(engine, String::new()).await?;
    // The first adoption creates `outbox_adoptions`.
    let columns = "aggregate_type TEXT, aggregate_id TEXT, event_type TEXT, payload TEXT, status TEXT";
    fixture.execute(&format!("CREATE TABLE app (n INTEGER PRIMARY KEY, {columns})")).await?;
    fixture.outbox(&["adopt", "app", "--preset", "textbook"])?;
    let current: HashSet<String> = fixture.texts(query).await?.into_iter().collect();
    let broken: Vec<String> = expected.into_iter().filter(|line| !current.contains(line)).collect();
    nothing_broken(&broken)
}
