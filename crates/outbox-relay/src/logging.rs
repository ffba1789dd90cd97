//! Sets up logging to standard error, as human-readable text or JSON.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use outbox_admin::terminal;
use outbox_runtime::process::output::Output;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text, with colours on a terminal.
    Human,
    /// One JSON object per line.
    Json,
}

/// Installs the global log subscriber, without the log target `target`. `RUST_LOG` overrides `level`.
pub(crate) fn init(format: LogFormat, level: LevelFilter, target: Option<&str>) {
    let filter = EnvFilter::builder().with_default_directive(level.into()).from_env_lossy();
    let registry = tracing_subscriber::registry().with(disable(silence_clients(filter), target.iter()));
    // This fails only if a subscriber is already installed, as when a test runs several commands in one
    // process.
    let _ = match format {
        LogFormat::Human => {
            let colours = io::stderr().is_terminal();
            let layer = tracing_subscriber::fmt::layer()
                .fmt_fields(EscapedFields)
                .with_ansi(colours)
                .with_writer(|| LogWriter);
            registry.with(layer).try_init()
        }
        LogFormat::Json => {
            let layer = tracing_subscriber::fmt::layer()
                .json()
                .flatten_event(true)
                .with_current_span(true)
                .with_span_list(false)
                .with_writer(|| EscapedJson);
            registry.with(layer).try_init()
        }
    };
}

/// The longest time that an exit waits for a slow reader of standard error.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes a separate thread write standard error, so that a reader that hangs cannot block the process. Dropping this
/// value flushes the log.
pub(crate) struct BackgroundLog(&'static Output);

impl BackgroundLog {
    pub(crate) fn start() -> io::Result<Self> {
        let output = Output::start_stderr()?;
        // The default hook writes directly, so it could block forever or overtake the lines that led to the panic.
        std::panic::set_hook(Box::new(|panic| {
            let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
            let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
            if backtrace.status() == BacktraceStatus::Captured {
                text.push_str(&backtrace.to_string());
            }
            output.push(text.into_bytes());
            // The process may be about to abort.
            output.flush_blocking(FLUSH_TIMEOUT);
        }));
        Ok(Self(output))
    }
}

impl Drop for BackgroundLog {
    fn drop(&mut self) {
        self.0.flush_blocking(FLUSH_TIMEOUT);
    }
}

/// Writes log lines to standard error, through the [`BackgroundLog`] if there is one.
struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match Output::stderr() {
            Some(output) => output.push_log(line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Formats a log message and its fields with control characters escaped.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&terminal::escape(&text))
    }
}

/// Writes JSON log lines to standard error with control characters escaped. Each write is a whole line.
struct EscapedJson;

impl Write for EscapedJson {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LogWriter.write_all(terminal::escape_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        LogWriter.flush()
    }
}

/// Client libraries that duplicate the relay's own error messages. Their logs are disabled unless `RUST_LOG`
/// names the library.
const NOISY_TARGETS: &[&str] = &["async_nats", "aws_config", "lapin", "rustls_platform_verifier"];

/// These log targets are always disabled, because they print payloads or credentials.
const SENSITIVE_TARGETS: &[&str] =
    &["aws_runtime", "aws_sdk", "aws_sigv4", "aws_smithy", "lapin::returned_messages"];

fn silence_clients(filter: EnvFilter) -> EnvFilter {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let noisy = NOISY_TARGETS.iter().filter(|target| !directives.contains(**target));
    disable(filter, noisy.chain(SENSITIVE_TARGETS))
}

fn disable(filter: EnvFilter, targets: impl Iterator<Item = impl fmt::Display>) -> EnvFilter {
    targets.filter_map(|target| format!("{target}=off").parse().ok()).fold(filter, EnvFilter::add_directive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_that_log_payloads_cannot_be_enabled() {
        let requested = EnvFilter::new("info,lapin::returned_messages=trace");
        let filter = silence_clients(requested).to_string();
        assert!(filter.contains("lapin::returned_messages=off") && !filter.contains("trace"), "{filter}");
    }
}
