//! Checks the released keys of `--format json` output.

use std::collections::BTreeMap;
use std::fs::File;

use anyhow::{Context, Result};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::released::LEASES_HELD;
use serde_json::Value;
use tempfile::TempDir;

use super::databases::{LATEST, id_of, id_where, upgraded};
use super::{ENGINES, has_path, json_of, lines, nothing_broken};

/// The events that together show every key of a command that takes an id.
const SHOWN_EVENTS: [&str; 7] = [
    "{copied-retrying}",
    "{delivery}",
    "{job-retrying}",
    "{job-snoozed}",
    "{limited-running}",
    "{merged}",
    "{replay-1}",
];

/// Returns the arguments that make a command from `json.txt` print its keys. Some keys appear only in certain
/// states, so a command may have to run more than once. `{NAME}` stands for the id of the event with that type.
/// Most commands that modify events get a filter that matches nothing.
fn invocations(command: &str) -> Vec<String> {
    let arguments = match command.split(' ').collect::<Vec<_>>()[..] {
        ["error"] => return vec!["why no-such-queue".to_owned()],
        ["why", "KEY"] => return vec!["why Account/running".to_owned()],
        [_, "ID", ..] => return SHOWN_EVENTS.map(|id| command.replace("ID", id)).into(),
        ["cancel"] => "--type keyed-running",
        ["backlog"] => {
            return ["mail", "sqlite-paused"].map(|queue| format!("backlog --queue {queue}")).into();
        }
        ["retry", ..] => "--queue mail",
        ["move", ..] => "--type none --to default",
        ["cancel" | "release" | "replay" | "retry-now", ..]
        | ["failed", "retry" | "discard" | "restore", ..] => "--type none",
        ["actions", "abort" | "resume"] => LATEST.replay,
        ["actions", "undo"] => LATEST.discard,
        ["adopt", "--undo"] => "app_outbox",
        ["adopt", ..] => "app_outbox --preset textbook",
        ["advance-seq"] => "--by 1",
        ["forget"] => "unused",
        ["forget", "--tenant"] => "gone {tenants}",
        ["limit"] => "capped",
        ["migrate", "status"] => "{tenants}",
        ["pause" | "resume"] => "default",
        ["schedules"] => "--all",
        ["schedules", _] => "paused",
        _ => "",
    };
    vec![format!("{command} {arguments}")]
}

/// Returns the option that adds a source with one tenant.
fn tenants_option(fixture: &Fixture) -> String {
    format!("--set=source.url=sqlite://{}", fixture.path("tenant-*.db").display())
}

/// The invocations that exit with code 1.
const FAILING: [&str; 3] = ["why no-such-queue", "check", "cancel --type keyed-running"];

async fn json_output(fixture: &mut Fixture, invocation: &str) -> Result<Value> {
    let mut arguments = Vec::new();
    for word in invocation.split_whitespace().chain(["--format", "json"]) {
        arguments.push(match word.strip_prefix('{') {
            Some("tenants}") => tenants_option(fixture),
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
        "forget --tenant" => {
            "INSERT INTO outbox_sources (name, token, seen, batch) VALUES ('gone', 1, 1, '[]')"
        }
        "migrate status" => {
            File::create(fixture.path("tenant-acme.db"))?;
            return fixture.outbox(&["migrate", "up", &tenants_option(fixture)]).map(drop);
        }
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_output_keeps_its_keys() -> Result<()> {
    let (lines, mut broken) = (lines("json.txt")?, Vec::new());
    let mut commands = BTreeMap::<_, Vec<_>>::new();
    for line in &lines {
        let (command, path) = line.rsplit_once(' ').context("expected a command and a key path")?;
        commands.entry(command.trim_start_matches("outbox ")).or_default().push(path);
    }
    for engine in ENGINES {
        let mut directory = TempDir::new()?;
        let mut fixture = upgraded(LATEST.name, engine, &directory, LEASES_HELD).await?;
        for (&command, paths) in &commands {
            prepare(&mut fixture, engine, command).await?;
            let mut outputs = Vec::new();
            for invocation in invocations(command) {
                outputs.push(json_output(&mut fixture, &invocation).await?);
            }
            let missing = paths.iter().filter(|path| !outputs.iter().any(|output| has_path(output, path)));
            broken.extend(missing.map(|path| format!("{engine:?}: {command} {path}")));
            // `actions resume` and `why` need the same unfinished action.
            if matches!(command, "actions abort" | "actions resume") {
                directory = TempDir::new()?;
                fixture = upgraded(LATEST.name, engine, &directory, LEASES_HELD).await?;
            }
        }
    }
    nothing_broken(&broken)
}
