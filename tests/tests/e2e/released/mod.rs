//! Tests backward compatibility with the releases in `tests/released/`.
//!
//! Every listed interface must still exist, and the saved databases must open
//! with nothing lost. A new release may add interfaces, but must not remove any.

mod databases;
mod events;
mod fan_out;
mod held_rows;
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

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::Engine;
use serde_json::Value;

pub(crate) use self::databases::restore;

const ENGINES: [Engine; 2] = [Engine::Sqlite, Engine::Postgres];

/// The folders of `tests/released/`, oldest first.
pub(crate) const RELEASES: [&str; 6] = ["b04bd5a", "43ef3df", "722e7b8", "5e9f2d13", "d180041f", "c840a1a1"];

/// Returns the index of `release` in [`RELEASES`].
fn position(release: &str) -> usize {
    RELEASES.iter().take_while(|other| **other != release).count()
}

/// Returns each engine with `first` and with every later release.
fn databases_since(first: &str) -> impl Iterator<Item = (&'static str, Engine)> {
    RELEASES.into_iter().skip(position(first)).flat_map(|release| ENGINES.map(|engine| (release, engine)))
}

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
