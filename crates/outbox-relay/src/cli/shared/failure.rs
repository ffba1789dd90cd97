//! Defines the error type and exit codes of all commands.

use std::{fmt, io};

use outbox_admin::command_line::context;
use outbox_store::StoreError;

use crate::config::ConfigError;

/// Exit code for an invalid configuration (`EX_CONFIG` in `sysexits.h`).
pub(crate) const EXIT_CONFIG: u8 = 78;
/// Exit code for a runtime failure.
pub(crate) const EXIT_RUNTIME: u8 = 1;
/// Exit code for invalid arguments, which clap uses too.
pub(crate) const EXIT_USAGE: u8 = 2;

/// An argument that clap has accepted, but that the command cannot use.
#[derive(Debug)]
pub(crate) struct UsageError(pub(crate) String);

impl fmt::Display for UsageError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

/// The reason a command failed, which determines its exit code.
pub(crate) enum Failure {
    /// The configuration is invalid.
    Config(ConfigError),
    /// An error occurred while the command was running.
    Runtime(anyhow::Error),
    /// The command has already described the failure in its output.
    Reported { exit_code: u8 },
    /// Standard output was closed, as in `outbox status | head -1`.
    BrokenPipe,
}

impl Failure {
    pub(crate) fn from_write(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            _ => Self::Runtime(error.into()),
        }
    }

    /// Returns the code and the message, unless there is nothing to print. The codes are stable across releases.
    pub(crate) fn to_json(&self) -> Option<serde_json::Value> {
        let (code, message) = match self {
            Self::Config(error) => ("configuration", error.problems.join("; ")),
            Self::Runtime(error) => (code(error), one_line(error)),
            Self::Reported { .. } | Self::BrokenPipe => return None,
        };
        Some(serde_json::json!({ "code": code, "message": message }))
    }
}

fn code(error: &anyhow::Error) -> &'static str {
    match error.chain().find_map(|cause| cause.downcast_ref::<StoreError>()) {
        Some(StoreError::Unavailable(_)) => "database-unavailable",
        Some(StoreError::Conflict(_)) => "database-busy",
        Some(StoreError::Unfit(_)) => "database-unfit",
        Some(StoreError::Failed(_)) => "database-error",
        None => "refused",
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Runtime(error)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Runtime(error.into())
    }
}

/// Formats an error and its causes as one line, omitting causes that an outer error already quotes.
pub(crate) fn one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain() {
        let text = cause.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        if line.is_empty() {
            line = text;
        } else if !line.contains(&text) {
            line = format!("{line}: {text}");
        }
    }
    context::add_to_message(&line)
}
