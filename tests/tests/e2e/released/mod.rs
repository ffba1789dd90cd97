//! Tests the interfaces and the saved databases in `tests/released/`.
//!
//! Every listed interface must still exist, and the databases of every release must open with nothing lost.

mod databases;
mod events;
mod fan_out;
mod held_rows;
mod id_offset;
mod interfaces;
mod jobs;
mod json;
mod keys;
mod limit_overrides;
mod policy_changes;
mod replication;
mod retention;
mod routes;
mod schedules;
mod schemas;
mod sources;
mod waiting_jobs;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::Engine;
use outbox_tests::released::{released, releases_since};
use serde_json::Value;

const ENGINES: [Engine; 2] = [Engine::Sqlite, Engine::Postgres];

/// Returns each engine with `first` and with every later release.
fn databases_since(first: &str) -> impl Iterator<Item = (&'static str, Engine)> {
    releases_since(first).flat_map(|release| ENGINES.map(|engine| (release, engine)))
}

/// Returns the lines of a list in `tests/released/interfaces/`.
pub(crate) fn lines(file: &str) -> Result<Vec<String>> {
    let path = released("interfaces", file);
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    ensure!(!text.is_empty(), "{} is empty", path.display());
    Ok(text.lines().map(str::to_owned).collect())
}

fn nothing_broken(broken: &[String]) -> Result<()> {
    ensure!(broken.is_empty(), "these released interfaces have changed:\n{}", broken.join("\n"));
    Ok(())
}

/// Checks that `found` has exactly the names in `sequences`, and those of each sequence in its order.
fn check_sequences(found: &[&str], sequences: &[&[&str]]) -> Result<()> {
    for &sequence in sequences {
        let matching = found.iter().filter(|name| sequence.contains(name));
        ensure!(matching.eq(sequence), "expected {sequence:?} in {found:?}");
    }
    ensure!(found.len() == sequences.concat().len(), "expected only {sequences:?} in {found:?}");
    Ok(())
}

/// Returns the JSON in a command's output, which can also have log lines.
fn json_of(output: &str) -> Result<Value> {
    output.lines().find_map(|line| serde_json::from_str(line).ok()).with_context(|| output.to_owned())
}

/// Returns whether `value` has a field at `path`, which is a key path from `json.txt` or `api.txt`.
fn has_path(value: &Value, path: &str) -> bool {
    has_segments(value, &path.replace("[]", ".[]").split('.').skip(1).collect::<Vec<_>>())
}

fn has_segments(value: &Value, path: &[&str]) -> bool {
    match (path, value) {
        ([], _) => true,
        (["[]", rest @ ..], Value::Array(items)) => items.iter().any(|item| has_segments(item, rest)),
        (["*", rest @ ..], Value::Object(items)) => items.values().any(|item| has_segments(item, rest)),
        ([key, rest @ ..], _) => value.get(key).is_some_and(|item| has_segments(item, rest)),
    }
}
