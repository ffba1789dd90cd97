//! Defines the error type and exit codes of all commands.

use std::io;

use outbox_store::StoreError;

use crate::command::context;
use crate::config::ConfigError;

/// Exit code of a wrong configuration: EX_CONFIG of sysexits.
pub(super) const EXIT_CONFIG: u8 = 78;
/// Exit code of everything else that went wrong while running; wrong usage is clap's 2.
pub(super) const EXIT_RUNTIME: u8 = 1;

/// Why a command did not do what it was asked for.
pub(super) enum Failure {
    /// The configuration cannot be used.
    Config(ConfigError),
    /// Anything else.
    Runtime(anyhow::Error),
    /// What is wrong has been printed as the command's own answer.
    Reported,
    /// Nobody reads what is printed any more: `outbox status | head -1`.
    BrokenPipe,
}

impl Failure {
    pub(super) fn from_write(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            _ => Self::Runtime(error.into()),
        }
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

/// An error and its causes in one line. A cause whose text is part of its effect's is not repeated.
pub(super) fn one_line(error: &anyhow::Error) -> String {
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
