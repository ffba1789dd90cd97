//! Opens a SQLite file with the `sqlite3` program.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// Runs SQL in a new `sqlite3` process, and returns its output.
pub fn shell(database: &Path, sql: &str) -> Result<String> {
    let mut command = Command::new("sqlite3");
    command.args(["-bail", "-cmd", ".timeout 120000"]).arg(database).arg(sql).stdin(Stdio::null());
    let output = command.output().context("cannot run sqlite3; is it installed?")?;
    ensure!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
