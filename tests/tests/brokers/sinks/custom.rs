//! Tests `examples/custom-sink`, the `outbox` program with a sink type of its own.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::brokers::redis::Redis;
use outbox_tests::diagnosis::wait_for_authentication_failure;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::http::{console_token, free_address, get};
use outbox_tests::process::{outbox_bin, wait_until};
use serde_json::Value;

const CONFIG: &str = include_str!("../../../../examples/custom-sink/outbox.toml");
const DELIVERED: &str = "SELECT count(*) FROM outbox_tasks WHERE queue = 'orders' AND status = 'PUBLISHED'";

/// Creates a fixture for the example. `options` are added to its custom sink.
async fn example(engine: Engine, port: u16, options: &str) -> Result<Fixture> {
    let program = match std::env::var_os("OUTBOX_CUSTOM_SINK_BIN") {
        Some(program) => PathBuf::from(program),
        None => outbox_bin()?.with_file_name("examples/custom-sink"),
    };
    let mut fixture =
        Fixture::new(engine, String::new()).await?.with_program(program, format!("{CONFIG}{options}\n"));
    fixture.environment = vec![
        ("OUTBOX_SINKS__LISTS__PORT", port.to_string()),
        ("OUTBOX_SINKS__FILE__PATH", fixture.path("events.jsonl").display().to_string()),
    ];
    Ok(fixture)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fan_out_delivers_in_order_after_an_outage_that_uses_no_attempts() -> Result<()> {
    on_both_engines(async |engine| {
        let redis = Redis::start(&[])?;
        let mut fixture = example(engine, redis.port(), "").await?;
        let checked = fixture.outbox(&["check"])?;
        ensure!(checked.contains("Redis responds"), "{checked}");
        redis.kill()?;
        let relay = fixture.relay("relay")?;
        for key in ["a", "b", "c"] {
            fixture.insert(key, 20).await?;
        }
        relay.wait_for_log("sink unavailable", HANG_TIMEOUT).await?;
        redis.restart()?;
        fixture.until(DELIVERED, 60, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        fixture
            .until(
                "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED' OR retry_count > 0",
                0,
                HANG_TIMEOUT,
            )
            .await?;

        let read = ["-p", &redis.port().to_string(), "LRANGE", "orders", "0", "-1"];
        let list = String::from_utf8(Command::new("redis-cli").args(read).output()?.stdout)?;
        let events = list.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        for key in ["a", "b", "c"] {
            let numbers = events
                .iter()
                .filter(|event| event["subject"] == key)
                .map(|event| event["data"]["n"].as_u64());
            ensure!(numbers.eq((0..20).map(Some)), "{key}: {list}");
        }
        assert_eq!(fs::read_to_string(fixture.path("events.jsonl"))?.lines().count(), 60);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_secret_is_reported_and_its_file_is_reloaded() -> Result<()> {
    let redis = Redis::start(&[])?;
    redis.command("CONFIG SET requirepass right-hunter2")?;
    let mut fixture = example(Engine::Sqlite, redis.port(), "").await?;
    let (file, console) = (fixture.path("key"), free_address()?);
    fs::write(&file, "wrong-hunter2")?;
    fixture.environment.push(("OUTBOX_SINKS__LISTS__ACCESS_KEY_FILE", file.display().to_string()));
    fixture.environment.extend([("OUTBOX_CONSOLE__LISTEN", console.clone()), console_token()]);
    let relay = fixture.relay("relay")?;
    fixture.insert("a", 1).await?;
    wait_for_authentication_failure(&fixture).await.with_context(|| relay.log())?;
    let is_reported = || get(&console, "/").is_ok_and(|page| page.contains("authentication to sink"));
    wait_until("the console to report the outage", HANG_TIMEOUT, is_reported)?;
    let outputs = fixture.outbox_fails(&["check"])? + fixture.outbox(&["config", "show"])?.as_str();

    fs::write(&file, "right-hunter2\n")?;
    fixture.until(DELIVERED, 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let outputs = outputs + relay.log().as_str();
    ensure!(outputs.contains("sinks.lists.access_key") && !outputs.contains("hunter2"), "{outputs}");
    Ok(())
}

#[tokio::test]
async fn suggested_commands_hide_an_option_of_the_secret_type() -> Result<()> {
    let mut fixture = example(Engine::Sqlite, 1, "").await?;
    fixture.insert("a", 1).await?;
    let output =
        fixture.outbox(&["--set=sinks.lists.access_key=314159265", "--set=sinks.lists.port=2", "why"])?;
    ensure!(
        output.contains("access_key=***") && output.contains("port=2") && !output.contains("314159265"),
        "{output}"
    );
    Ok(())
}

#[tokio::test]
async fn a_wrong_option_is_a_configuration_error_that_names_it() -> Result<()> {
    for (options, flag, expected) in [
        ("prot = 1", "lists.port=1", ["unknown key \"sinks.lists.prot\" in ", "did you mean \"port\"?"]),
        ("", "lists.port=many", ["sinks.lists.port (--set) is set to text", "from 0 to 65535"]),
        ("", "lists.port=70000", ["sinks.lists.port (--set) is set to a number", "from 0 to 65535"]),
        ("access_key = 7", "lists.port=1", ["sinks.lists.access_key (", "it must be text in quotes"]),
        ("", "lists.type=redis-lsit", ["sinks.lists.type = \"redis-lsit\"", "did you mean \"redis-list\"?"]),
        ("", "other.type=redis-list", ["sinks.other has no host", "add host = "]),
        ("", "other.host=localhost", ["sinks.other has no type", "\"redis-list\""]),
        ("", "lists.access_key_file=/missing", ["sinks.lists.access_key_file", "cannot be read"]),
    ] {
        let fixture = example(Engine::Sqlite, 1, options).await?;
        let mut command = fixture.start(&[&format!("--set=sinks.{flag}"), "run", "--once"])?;
        let (code, output) = (command.wait(HANG_TIMEOUT)?.code(), command.log());
        ensure!(
            code == Some(78) && expected.iter().all(|text| output.contains(text)),
            "{flag}: {code:?} {output}"
        );
    }
    Ok(())
}

/// The lists can differ only if the example is built on its own, because the workspace enables every sink.
#[tokio::test]
async fn an_unknown_and_a_missing_type_list_the_same_types() -> Result<()> {
    let fixture = example(Engine::Sqlite, 1, "").await?;
    let listed = |flag: &str| -> Result<String> {
        let mut command = fixture.start(&[flag, "run", "--once"])?;
        command.wait(HANG_TIMEOUT)?;
        let output = command.log();
        let list = output.lines().find_map(|line| line.split_once("one of "));
        Ok(list.with_context(|| output.clone())?.1.to_owned())
    };
    assert_eq!(listed("--set=sinks.other.type=carrier-pigeon")?, listed("--set=sinks.other.port=1")?);
    Ok(())
}

/// This reads the dependency graph, because the workspace's own build always has network sinks.
#[test]
fn only_the_relay_enables_the_tls_provider_without_network_sinks() -> Result<()> {
    for (package, text, is_expected) in
        [("outbox-relay", "_crypto-provider", true), ("outbox-sinks", "rustls", false)]
    {
        let output = Command::new(env!("CARGO"))
            .args(["tree", "--frozen", "--no-default-features", "--edges=normal", "--format={lib} {f}"])
            .args(["--package", package])
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(String::from_utf8(output.stdout)?.contains(text), is_expected, "{package}");
    }
    Ok(())
}

#[tokio::test]
async fn config_show_hides_options_by_the_type_of_their_own_sink() -> Result<()> {
    let sinks = "[sinks.foreign]\ntype = 'mqtt'\npin = 'hunter2'\n[sinks.built_in]\ntype = 'null'\naccess_key = 'visible'";
    let output = example(Engine::Sqlite, 1, sinks).await?.outbox(&["config", "show"])?;
    ensure!(output.contains("mqtt") && output.contains("visible") && !output.contains("hunter2"), "{output}");
    Ok(())
}
