//! Reads messages back from a broker with an independent client.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use serde::Deserialize;
use uuid::Uuid;

use crate::process::python;

/// A message as read by an independent client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The message's position in the broker. The position must match the receipt that the relay stored. Empty
    /// if a consumer cannot determine the position.
    pub position: String,
    /// The ordering key, if the broker supports one.
    pub key: Option<String>,
    /// The headers, with lowercase names.
    pub headers: BTreeMap<String, String>,
    /// The message body, or `None` for an event without a payload (a tombstone).
    pub body: Option<Vec<u8>>,
}

impl Received {
    /// Returns the event id from the `outbox-id` header, which is only present with `envelope = "raw"`.
    pub fn id(&self) -> Result<Uuid> {
        let id =
            self.headers.get("outbox-id").with_context(|| format!("no outbox-id: {:?}", self.headers))?;
        Ok(id.parse()?)
    }
}

/// One line of a consumer script's output.
#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    position: String,
    key: Option<String>,
    headers: BTreeMap<String, String>,
    /// The body, encoded as Base64.
    body: Option<String>,
}

/// Runs `tests/consume/SCRIPT ARGUMENTS…`, which prints each message as a line of JSON:
/// `{"position": …, "key": …, "headers": {…}, "body": base64 or null}`.
pub async fn consume(script: &str, arguments: &[&str]) -> Result<Vec<Received>> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("consume").join(script);
    let mut command = tokio::process::Command::new(python());
    command.arg(path).args(arguments).stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let output = command.output().await.context("cannot start python3")?;
    ensure!(
        output.status.success(),
        "{script}: {}\nRun scripts/test --full, which installs the Python clients and sets OUTBOX_TEST_PYTHON.",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    text.lines().map(received).collect()
}

/// Parses one line of a consumer script's output.
pub fn received(line: &str) -> Result<Received> {
    let line: Line = serde_json::from_str(line).with_context(|| line.to_owned())?;
    let body = line.body.map(|body| base64::engine::general_purpose::STANDARD.decode(body)).transpose()?;
    let headers = line.headers.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    Ok(Received { position: line.position, key: line.key, headers, body })
}
