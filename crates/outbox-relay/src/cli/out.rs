//! Prints command output. Results go to standard output, and notes and prompts go to standard error. Control
//! characters are always escaped.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::OnceLock;

use outbox_admin::format::{number, timestamp};
use outbox_admin::terminal::{escape, escape_json, escape_multiline};
use outbox_runtime::process::output::Output;
use parking_lot::Mutex;
use serde_json::json;
use time::OffsetDateTime;

use super::failure::Failure;
use crate::logging::LogFormat;

/// The output format of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// Human-readable text
    Table,
    /// One JSON document
    Json,
}

/// Prints text that may span several lines. Use [`single_line`] for text that contains event data.
pub(super) fn line(text: impl Display) -> Result<(), Failure> {
    write(format_args!("{}\n", escape_multiline(&text.to_string())))
}

/// Prints `text` as exactly one line, escaping line breaks and other control characters.
pub(super) fn single_line(text: impl Display) -> Result<(), Failure> {
    line(escape(&text.to_string()))
}

/// Moves the cursor to the first line and clears the screen.
pub(super) fn clear_screen() -> Result<(), Failure> {
    write("\x1b[H\x1b[2J")
}

fn write(text: impl Display) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    write!(out, "{text}").and_then(|()| out.flush()).map_err(Failure::from_write)
}

/// The format of notes and warnings. It is unset while the command line is being parsed.
static LOG_FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// The warnings from parsing the command line, which wait until [`LOG_FORMAT`] is known.
static EARLY_WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Sets the format of notes and warnings, and prints the warnings from parsing the command line.
pub(super) fn init(format: LogFormat) {
    LOG_FORMAT.get_or_init(|| format);
    std::mem::take(&mut *EARLY_WARNINGS.lock()).into_iter().for_each(warning);
}

/// Prints one line to standard error.
pub(super) fn note(text: impl Display) {
    log("INFO", "", text);
}

/// Prints one line to standard error, marked as a warning.
pub(super) fn warning(text: impl Display) {
    log("WARN", "warning: ", text);
}

/// Saves a warning about an argument, for [`init`] to print.
pub(super) fn warning_after_parsing(text: String) {
    EARLY_WARNINGS.lock().push(text);
}

/// Bypasses the log filter, because `RUST_LOG` must not hide a command's notes. Write errors are
/// ignored, because there is nowhere to report them.
fn log(level: &str, prefix: &str, text: impl Display) {
    let message = text.to_string();
    let line = if LOG_FORMAT.get() == Some(&LogFormat::Json) {
        let now = timestamp(OffsetDateTime::now_utc());
        let entry =
            json!({ "timestamp": now, "level": level, "message": message, "target": "outbox_relay::cli" });
        escape_json(&entry.to_string()).into_owned()
    } else {
        format!("{prefix}{}", escape(&message))
    };
    match Output::stderr() {
        Some(output) => output.push(format!("{line}\n").into_bytes()),
        None => drop(writeln!(io::stderr().lock(), "{line}")),
    }
}

/// Prints a prompt without a trailing newline.
pub(super) fn ask(text: impl Display) {
    let mut err = io::stderr().lock();
    let _ = write!(err, "{}", escape(&text.to_string())).and_then(|()| err.flush());
}

/// Prints a progress line that overwrites the previous one.
pub(super) fn progress(done: u64, all: u64) {
    let end = if done >= all { "\n" } else { "" };
    let _ = write!(io::stderr().lock(), "\r{} of {}{end}", number(done), number(all));
}

/// Prints a value as one line of JSON.
pub(super) fn json(value: &impl serde::Serialize) -> Result<(), Failure> {
    line(escape_json(&serde_json::to_string(value).map_err(anyhow::Error::from)?))
}

/// Prints a table in which each column is as wide as its longest cell.
pub(super) fn table<const N: usize>(headings: [&str; N], rows: &[[String; N]]) -> Result<(), Failure> {
    let mut widths = headings.map(|heading| heading.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(escape(cell).chars().count());
        }
    }
    line(render(&widths, &headings))?;
    rows.iter().try_for_each(|row| line(render(&widths, row)))
}

fn render<S: AsRef<str>>(widths: &[usize], cells: &[S]) -> String {
    let padded = widths.iter().zip(cells).map(|(&width, cell)| format!("{:width$}", escape(cell.as_ref())));
    padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
}
