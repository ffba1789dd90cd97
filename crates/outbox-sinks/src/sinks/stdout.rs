//! The `stdout` sink, which writes one line of JSON per event to standard output.

use std::os::fd::{AsFd, OwnedFd};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, write};
use serde::Deserialize;
use tokio::time::Instant;

use crate::interface::{ErrorKind, InternalSink, Message, Progress, Report, SendError, SendResult, Sink};
use crate::shared::json_lines::{Lines, write_blocking};

/// How often a blocked writer checks whether its batch was cancelled.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of bytes that a writable pipe accepts without blocking (`PIPE_BUF`). POSIX guarantees only 512.
const CHUNK_BYTES: usize = if cfg!(target_os = "linux") { 4096 } else { 512 };

/// The configuration of the stdout sink, which has no options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {}

impl Config {
    /// Creates the sink.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        let fd = std::io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .map_err(|error| format!("sinks.{name}: cannot open standard output: {error}"))?;
        Ok(Arc::new(Stdout::on(fd)))
    }
}

/// Writes JSON lines to a file descriptor. Stops waiting at the deadline if the descriptor is not writable.
#[derive(Debug)]
pub struct Stdout {
    output: Arc<Mutex<Output>>,
}

// The sink stays usable after a panic. At worst, the last line is incomplete, as when the process is killed.
impl UnwindSafe for Stdout {}
impl RefUnwindSafe for Stdout {}

#[derive(Debug)]
struct Output {
    fd: OwnedFd,
    /// Whether a deadline or an error left the last line incomplete.
    torn: bool,
}

impl Stdout {
    /// Creates a sink that writes to `fd`.
    #[must_use]
    pub fn on(fd: OwnedFd) -> Self {
        Self { output: Arc::new(Mutex::new(Output { fd, torn: false })) }
    }
}

#[async_trait]
impl InternalSink for Stdout {
    fn kind(&self) -> &'static str {
        "stdout"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let output = Arc::clone(&self.output);
        write_blocking(batch, progress.deadline(), move |lines, progress| {
            write_lines(&mut output.lock(), lines, progress)
        })
        .await
    }

    async fn check_health(&self, _deadline: Instant) -> Result<String, SendError> {
        Ok("writes to standard output".to_owned())
    }
}

fn write_lines(output: &mut Output, lines: &Lines, progress: &Progress) -> Vec<SendResult> {
    let mut results = Vec::with_capacity(lines.starts.len());
    for index in 0..lines.starts.len() {
        if progress.is_over() {
            break;
        }
        match write_line(output, lines.line(index), progress) {
            Ok(()) => results.push(SendResult::Accepted { receipt: None }),
            Err(Errno::TIMEDOUT) => {
                results.push(SendResult::timed_out());
                break;
            }
            Err(error) => {
                results.push(SendResult::refused(
                    ErrorKind::Sink,
                    format!("cannot write to standard output: {error}"),
                ));
                break;
            }
        }
    }
    results.resize(lines.starts.len(), SendResult::Unsent);
    results
}

fn write_line(output: &mut Output, line: &[u8], progress: &Progress) -> Result<(), Errno> {
    if output.torn {
        write_all(&output.fd, b"\n", progress)?;
        output.torn = false;
    }
    let written = write_all(&output.fd, line, progress);
    output.torn = written.is_err();
    written
}

/// Writes `bytes` in small chunks. Waits until `fd` is writable before each chunk, so that no write blocks.
fn write_all(fd: &OwnedFd, mut bytes: &[u8], progress: &Progress) -> Result<(), Errno> {
    while !bytes.is_empty() {
        wait_writable(fd, progress)?;
        match write(fd, &bytes[..bytes.len().min(CHUNK_BYTES)]) {
            Ok(written) => bytes = &bytes[written..],
            Err(Errno::INTR | Errno::AGAIN) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn wait_writable(fd: &OwnedFd, progress: &Progress) -> Result<(), Errno> {
    loop {
        if progress.is_over() {
            return Err(Errno::TIMEDOUT);
        }
        let left = progress.deadline().saturating_duration_since(Instant::now());
        let timeout = Timespec::try_from(left.min(CANCEL_POLL_INTERVAL)).map_err(|_| Errno::INVAL)?;
        match poll(&mut [PollFd::new(fd, PollFlags::OUT)], Some(&timeout)) {
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}
