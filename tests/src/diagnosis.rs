//! Runs `outbox why`, and the commands that it suggests.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::HANG_TIMEOUT;
use crate::fixture::Fixture;

pub fn why(fixture: &Fixture, arguments: &[&str]) -> Result<Value> {
    let output = fixture.outbox(&[&["why", "--format", "json"], arguments].concat())?;
    serde_json::from_str(&output).with_context(|| output.clone())
}

/// Waits until `outbox why` reports that authentication to a sink failed.
pub async fn wait_for_authentication_failure(fixture: &Fixture) -> Result<()> {
    let end = tokio::time::Instant::now() + HANG_TIMEOUT;
    loop {
        let output = fixture.outbox(&["why", "--format", "json"])?;
        if output.contains("authentication to sink") {
            return Ok(());
        }
        ensure!(tokio::time::Instant::now() < end, "expected an authentication failure, got {output}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Lets a shell split a suggested command into its arguments.
pub fn arguments(command: &str) -> Result<Vec<String>> {
    let command = command.strip_prefix("outbox ").with_context(|| format!("not a command: {command}"))?;
    let words = Command::new("sh").args(["-c", &format!("printf '%s\\n' {command}")]).output()?;
    Ok(String::from_utf8(words.stdout)?.lines().map(str::to_owned).collect())
}

pub fn run(fixture: &Fixture, command: &str) -> Result<String> {
    fixture.outbox(&arguments(command)?.iter().map(String::as_str).collect::<Vec<_>>())
}

pub fn command(reason: &Value) -> Result<&str> {
    reason["command"].as_str().with_context(|| format!("no command is suggested: {reason}"))
}

/// Runs the command that `outbox why` suggests as the fix for `reason`.
pub fn apply_fix(fixture: &Fixture, reason: &Value) -> Result<()> {
    run(fixture, command(reason)?).map(drop)
}
