//! Prints command output. Results go to standard output, and notes and prompts go to standard error. Control
//! characters are always escaped. Tables, paragraphs and notes fit [`wrap::line_width`].

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;

use outbox_admin::format::{number, timestamp};
use outbox_admin::terminal::{escape, escape_json, escape_multiline};
use outbox_admin::{table, wrap};
use outbox_runtime::process::output::Output;
use serde_json::json;
use time::OffsetDateTime;

use super::failure::Failure;
use crate::logging::LogFormat;

/// The output format of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text
    Table,
    /// One JSON document
    Json,
}

/// Prints text that may span several lines. Use [`single_line`] for text that contains event data.
pub(crate) fn line(text: impl Display) -> Result<(), Failure> {
    write(format_args!("{}\n", escape_multiline(&text.to_string())))
}

/// Prints `text` as exactly one line, escaping line breaks and other control characters.
pub(crate) fn single_line(text: impl Display) -> Result<(), Failure> {
    line(escape(&text.to_string()))
}

/// Prints prose with this indent, on as many lines as it needs. Control characters are escaped.
pub(crate) fn paragraph(indent: usize, text: impl Display) -> Result<(), Failure> {
    wrap::paragraph(&" ".repeat(indent), &text.to_string(), indent, wrap::line_width(io::stdout()))
        .iter()
        .try_for_each(line)
}

/// Prints prose that is wrapped on a terminal, and is one line in a pipe.
pub(crate) fn message(text: impl Display) -> Result<(), Failure> {
    line(fit_to_terminal(0, &text.to_string()))
}

/// Wraps text that starts at column `indent`, if standard output is a terminal.
pub(crate) fn fit_to_terminal(indent: usize, text: &str) -> String {
    let width = if io::stdout().is_terminal() { wrap::line_width(io::stdout()) } else { usize::MAX };
    wrap::paragraph(&" ".repeat(indent), text, indent, width).join("\n").trim_start().to_owned()
}

/// Moves the cursor to the first line and clears the screen.
pub(crate) fn clear_screen() -> Result<(), Failure> {
    write("\x1b[H\x1b[2J")
}

fn write(text: impl Display) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    write!(out, "{text}").and_then(|()| out.flush()).map_err(Failure::from_write)
}

/// The format of notes and warnings. It is unset while the command line is being parsed.
static LOG_FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Sets the format of notes and warnings.
pub(crate) fn init(format: LogFormat) {
    LOG_FORMAT.get_or_init(|| format);
}

/// Prints prose to standard error.
pub(crate) fn note(text: impl Display) {
    log("INFO", "", text, true);
}

/// Prints exactly one line to standard error, such as a command to paste.
pub(crate) fn single_line_note(text: impl Display) {
    log("INFO", "", text, false);
}

/// Prints instructions to standard error. Indented lines are commands. The others are wrapped on a terminal.
pub(crate) fn instructions(lines: &[String]) {
    for line in lines {
        log("INFO", "", line, io::stderr().is_terminal() && !line.starts_with(' '));
    }
}

/// Prints a warning to standard error. It is wrapped only on a terminal, because a log needs one line per entry.
pub(crate) fn warning(text: impl Display) {
    log("WARN", "warning: ", text, io::stderr().is_terminal());
}

/// Prints an error as [`warning`] does.
pub(crate) fn error(text: impl Display) {
    log("ERROR", "error: ", text, io::stderr().is_terminal());
}

/// Bypasses the log filter, because `RUST_LOG` must not hide a command's notes. Write errors are
/// ignored, because there is nowhere to report them.
fn log(level: &str, prefix: &str, text: impl Display, is_wrapped: bool) {
    let message = text.to_string();
    let line = if LOG_FORMAT.get() == Some(&LogFormat::Json) {
        let now = timestamp(OffsetDateTime::now_utc());
        let entry =
            json!({ "timestamp": now, "level": level, "message": message, "target": "outbox_relay::cli" });
        escape_json(&entry.to_string()).into_owned()
    } else if is_wrapped {
        // Some messages end with SQL to paste, which has no backticks to keep it whole.
        let sql_start =
            message.find(" run: ").filter(|at| io::stderr().is_terminal() && !message[*at..].contains('`'));
        let (prose, sql) = message.split_at(sql_start.unwrap_or(message.len()));
        let lines = wrap::paragraph(prefix, prose, prefix.len(), wrap::line_width(io::stderr()));
        format!("{}{}", lines.join("\n"), escape(sql))
    } else {
        format!("{prefix}{}", escape(&message))
    };
    match Output::stderr() {
        Some(output) => output.push(format!("{line}\n").into_bytes()),
        None => drop(writeln!(io::stderr().lock(), "{line}")),
    }
}

/// Prints a prompt without a trailing newline.
pub(crate) fn ask(text: impl Display) {
    let mut err = io::stderr().lock();
    let _ = write!(err, "{}", escape(&text.to_string())).and_then(|()| err.flush());
}

/// Prints a progress line that overwrites the previous one.
pub(crate) fn progress(done: u64, all: u64) {
    let end = if done >= all { "\n" } else { "" };
    let _ = write!(io::stderr().lock(), "\r{} of {}{end}", number(done), number(all));
}

/// Erases the progress line, so that other output can take its place.
pub(crate) fn clear_progress() {
    let _ = write!(io::stderr().lock(), "\r\x1b[K");
}

/// Prints a value as one line of JSON.
pub(crate) fn json(value: &impl serde::Serialize) -> Result<(), Failure> {
    line(escape_json(&serde_json::to_string(value).map_err(anyhow::Error::from)?))
}

/// Prints a table.
pub(crate) fn table<const N: usize>(
    headings: [impl AsRef<str>; N],
    rows: &[[String; N]],
) -> Result<(), Failure> {
    table::lines(headings.each_ref().map(AsRef::as_ref), rows, wrap::line_width(io::stdout()))
        .iter()
        .try_for_each(line)
}
