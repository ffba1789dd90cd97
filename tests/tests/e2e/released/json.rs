//! Checks the released keys of `--format json` output.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use outbox_tests::fixture::{Engine, Fixture};
use serde_json::Value;
use tempfile::TempDir;

use super::databases::{LEASES_HELD, id_of, id_where, upgraded};
use super::{ENGINES, RELEASES, has_path, json_of, nothing_broken, released};

/// Returns the arguments that make a command from `json.txt` print its keys. Some keys appear only in certain
/// states, so a command may have to run more than once. `{NAME}` stands for the id of the event with that type.
/// Most commands that modify events get a filter that matches nothing.
fn invocations(release: &str, command: &str) -> Vec<String> {
    let arguments = match (release, &command.split(' ').collect::<Vec<_>>()[..]) {
        (_, ["error"]) => return vec!["why no-such-queue".to_owned()],
        (_, ["why", "KEY"]) => return vec!["why Account/running".to_owned()],
        ("43ef3df", [_, "ID", ..]) => return vec![command.replace("ID", "{failed-after-retries}")],
        ("5e9f2d13", [_, "ID", ..]) => {
            let ids = ["{job-snoozed}", "{copied-retrying}", "{delivery}", "{merged}"];
            return ids.map(|id| command.replace("ID", id)).into();
        }
        ("d180041f", [_, "ID", ..]) => return vec![command.replace("ID", "{job-retrying}")],
        (_, [_, "ID", ..]) => {
            return ["{limited-running}", "{replay-1}"].map(|id| command.replace("ID", id)).into();
        }
        ("722e7b8", ["cancel"]) => "--type keyed-running",
        (_, ["retry", ..]) => "--queue mail",
        (_, ["move", ..]) => "--type none --to default",
        (_, ["cancel" | "replay" | "retry-now", ..] | ["failed", "retry" | "discard" | "restore", ..]) => {
            "--type none"
        }
        (_, ["actions", "abort" | "resume"]) => "12",
        (_, ["actions", "undo"]) => "8",
        (_, ["adopt", "--undo"]) => "app_outbox",
        (_, ["adopt", ..]) => "app_outbox --preset textbook",
        (_, ["advance-seq"]) => "--by 1",
        (_, ["forget"]) => "unused",
        (_, ["pause" | "resume"]) => "default",
        ("5e9f2d13", ["schedules"]) => "--all",
        (_, ["schedules", _]) => "paused",
        (_, ["schedules"]) => "--set schedules.ticker.cron=@daily --set schedules.ticker.queue=cron",
        _ => "",
    };
    vec![format!("{command} {arguments}")]
}

/// The invocations that exit with code 1.
const FAILING: [&str; 3] = ["why no-such-queue", "check", "cancel --type keyed-running"];

async fn json_output(fixture: &mut Fixture, invocation: &str) -> Result<Value> {
    let mut arguments = Vec::new();
    for word in invocation.split_whitespace().chain(["--format", "json"]) {
        arguments.push(match word.strip_prefix('{') {
            Some("delivery}") => id_where(fixture, "queue = 'customers'").await?,
            Some("merged}") => id_where(fixture, "receipt LIKE 'merged into %'").await?,
            Some(name) => id_of(fixture, name.trim_end_matches('}')).await?,
            None => word.to_owned(),
        });
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let output = if FAILING.contains(&invocation.trim_end()) {
        fixture.outbox_fails(&arguments)?
    } else {
        fixture.outbox(&arguments)?
    };
    json_of(&output)
}

/// Creates the state that `command` needs and that the saved database lacks.
async fn prepare(fixture: &mut Fixture, engine: Engine, command: &str) -> Result<()> {
    let in_an_hour =
        if engine == Engine::Sqlite { "(unixepoch() + 3600) * 1000" } else { "now() + interval '1 hour'" };
    // Only relays with a recent heartbeat are listed.
    fixture.execute(&format!("UPDATE outbox_relays SET seen_at = {in_an_hour}")).await?;
    let statement = match command {
        "actions resume" => "UPDATE outbox_actions SET interval_us = NULL",
        "forget" => "INSERT INTO outbox_queues (queue) VALUES ('unused')",
        "relays" => {
            r#"UPDATE outbox_relays
               SET report = replace(report, '"error":null', '"error":"late","error_kind":"timeout","pause_seconds":60')"#
        }
        "why" => {
            // The problem of a stalled relay has the key `relay`.
            let stall = r#"UPDATE outbox_relays SET report = replace(report, '"stalled":[]', '"stalled":["sweeper"]')"#;
            fixture.execute(stall).await?;
            // The remedy for a misspelt queue is a move.
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('defualt', 'Order', '1')"
        }
        _ => return Ok(()),
    };
    fixture.execute(statement).await
}

/// Returns the key paths of each command that `release` lists and that are not in `seen` yet.
fn new_paths(release: &str, seen: &mut BTreeSet<String>) -> Result<BTreeMap<String, Vec<String>>> {
    let mut paths = BTreeMap::<_, Vec<_>>::new();
    for line in std::fs::read_to_string(released(release, "json.txt"))?.lines() {
        let (command, path) = line.rsplit_once(' ').context("expected a command and a key path")?;
        if seen.insert(line.to_owned()) {
            paths.entry(command.trim_start_matches("outbox ").to_owned()).or_default().push(path.to_owned());
        }
    }
    Ok(paths)
}

/// Checks each key with the databases of the release that introduced it, which have the states that show it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_output_keeps_its_keys() -> Result<()> {
    let (mut seen, mut broken) = (BTreeSet::new(), Vec::new());
    // The first release recorded no keys.
    for release in &RELEASES[1..] {
        let commands = new_paths(release, &mut seen)?;
        for engine in ENGINES {
            let mut directory = TempDir::new()?;
            let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
            for (command, paths) in &commands {
                prepare(&mut fixture, engine, command).await?;
                let mut outputs = Vec::new();
                for invocation in invocations(release, command) {
                    outputs.push(json_output(&mut fixture, &invocation).await?);
                }
                let missing =
                    paths.iter().filter(|path| !outputs.iter().any(|output| has_path(output, path)));
                broken.extend(missing.map(|path| format!("{engine:?}: {command} {path}")));
                // `actions resume` needs the same unfinished action.
                if command == "actions abort" {
                    directory = TempDir::new()?;
                    fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
                }
            }
        }
    }
    nothing_broken(&broken)
}
