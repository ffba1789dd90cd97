//! Configures and starts the `outbox` process that the benchmark measures.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::process::Relay;

use super::receiver::Receiver;
use super::{Ordering, value_name};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a new relay gets to open its connections and become idle.
const WARM_UP_TIME: Duration = Duration::from_secs(1);

/// Migrates the database with `binary`, so that any release can be measured, and starts it as a relay. The
/// configuration and the log are written to `directory`.
pub(super) async fn start(
    binary: &Path,
    directory: &Path,
    url: &str,
    ordering: Ordering,
    receiver: &Receiver,
) -> Result<Relay> {
    let (config, log) = (directory.join("outbox.toml"), directory.join("relay.log"));
    std::fs::write(&config, config_text(url, ordering, receiver)?)?;
    let (binary, config) = (binary.to_string_lossy(), config.to_string_lossy());
    // An inherited `RUST_LOG` could hide the startup message or slow the relay down.
    let outbox = |command: &[&str]| {
        let arguments = [&["RUST_LOG=info", &binary, "--config", &config], command].concat();
        Relay::start_program(Path::new("env"), &arguments, &log)
    };
    let mut migration = outbox(&["migrate", "up"])?;
    ensure!(migration.wait(START_TIMEOUT)?.success(), "outbox migrate up failed: {}", migration.log());
    let relay = outbox(&["run"])?;
    relay.wait_for_log("relay started", START_TIMEOUT).await?;
    tokio::time::sleep(WARM_UP_TIME).await;
    Ok(relay)
}

fn config_text(url: &str, ordering: Ordering, receiver: &Receiver) -> Result<String> {
    let mut text = format!(
        "[store]\nurl = \"{url}\"\n[http]\nlisten = \"off\"\n[queues.default]\nsink = \"bench\"\nordering = \"{}\"\n",
        value_name(&ordering)
    );
    if let Some(destination) = &receiver.destination {
        text += &format!("destination = \"{destination}\"\n");
    }
    text += "[sinks.bench]\n";
    // Strings and booleans have the same syntax in JSON and TOML.
    for (key, value) in receiver.sink.as_object().context("sink options must be a JSON object")? {
        text += &format!("{key} = {value}\n");
    }
    Ok(text)
}
