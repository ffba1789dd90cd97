//! Writes standard error and the output of commands on separate threads, so that a slow reader cannot block
//! delivery, heartbeats, timeouts or a shutdown.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::{OnceLock, mpsc};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tracing::warn;

/// The backlog at which commands have to wait for the reader.
const MAX_BACKLOG_BYTES: usize = 1024 * 1024;

/// The backlog at which log lines are dropped, because logging must never wait.
const MAX_LOG_BACKLOG_BYTES: usize = 8 * MAX_BACKLOG_BYTES;

/// The backlog at which logging resumes. The margin gives the log one gap instead of many small ones.
const RESUME_LOG_BACKLOG_BYTES: usize = MAX_LOG_BACKLOG_BYTES / 2;

/// How often to retry a write to a full stream that the parent process has made non-blocking.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// A blocking flush ends if the reader makes no progress for this long.
const STALLED_READER_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The log and the commands share one queue, which keeps their lines in order.
static STDERR: OnceLock<Output> = OnceLock::new();

/// One of the process's output streams.
pub struct Output {
    chunks: mpsc::Sender<Vec<u8>>,
    backlog: watch::Sender<Backlog>,
}

#[derive(Default)]
struct Backlog {
    bytes: usize,
    /// The log lines that were dropped since the backlog reached its limit.
    dropped_lines: u64,
}

impl Output {
    /// Returns the queue for standard error, and starts it if necessary.
    pub fn start_stderr() -> io::Result<&'static Self> {
        if let Some(output) = Self::stderr() {
            return Ok(output);
        }
        let output = Self::start("stderr", io::stderr())?;
        Ok(STDERR.get_or_init(|| output))
    }

    /// Returns the queue for standard error, if it has been started.
    pub fn stderr() -> Option<&'static Self> {
        STDERR.get()
    }

    pub(crate) fn start(name: &'static str, stream: impl AsFd) -> io::Result<Self> {
        // With its own descriptor, a blocked write does not hold the standard library's lock on the stream.
        let mut file = File::from(stream.as_fd().try_clone_to_owned()?);
        let ((chunks, queued), backlog) = (mpsc::channel(), watch::Sender::new(Backlog::default()));
        let output = Self { chunks, backlog: backlog.clone() };
        std::thread::Builder::new().name(format!("outbox-{name}")).spawn(move || {
            let mut has_warned = false;
            for chunk in queued {
                if let Err(error) = write_all(&mut file, &chunk)
                    && !has_warned
                {
                    warn!(stream = name, %error, "cannot write the output of commands; discarding it");
                    has_warned = true;
                }
                let mut lines = 0;
                backlog.send_modify(|backlog| {
                    backlog.bytes -= chunk.len();
                    if backlog.bytes < RESUME_LOG_BACKLOG_BYTES {
                        lines = std::mem::take(&mut backlog.dropped_lines);
                    }
                });
                if lines > 0 {
                    warn!(lines, "dropped log lines because standard error was not being read");
                }
            }
        })?;
        Ok(output)
    }

    /// Queues bytes without waiting, and never drops them. The caller must bound the memory that they use.
    pub fn push(&self, chunk: Vec<u8>) {
        self.backlog.send_modify(|backlog| backlog.bytes += chunk.len());
        // The thread runs for as long as a sender exists.
        let _ = self.chunks.send(chunk);
    }

    /// Queues a log line, or drops it if the reader is too far behind.
    pub fn push_log(&self, line: &[u8]) {
        let mut is_dropped = false;
        self.backlog.send_if_modified(|backlog| {
            is_dropped = backlog.dropped_lines > 0 || backlog.bytes >= MAX_LOG_BACKLOG_BYTES;
            backlog.dropped_lines += u64::from(is_dropped);
            false
        });
        if !is_dropped {
            self.push(line.to_vec());
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.queued_bytes() >= MAX_BACKLOG_BYTES
    }

    pub(crate) async fn wait_for_room(&self) {
        drop(self.backlog.subscribe().wait_for(|backlog| backlog.bytes < MAX_BACKLOG_BYTES).await);
    }

    pub(crate) async fn flush(&self) {
        drop(self.backlog.subscribe().wait_for(|backlog| backlog.bytes == 0).await);
    }

    /// Blocks until everything is written, the reader has stalled or `limit` has passed. This needs no runtime, so it
    /// also works during an exit or a panic.
    pub fn flush_blocking(&self, limit: Duration) {
        let started = Instant::now();
        let (mut bytes, mut progressed) = (self.queued_bytes(), started);
        while bytes > 0 && progressed.elapsed() < STALLED_READER_TIMEOUT && started.elapsed() < limit {
            std::thread::sleep(FLUSH_POLL_INTERVAL);
            let before = std::mem::replace(&mut bytes, self.queued_bytes());
            if bytes < before {
                progressed = Instant::now();
            }
        }
    }

    fn queued_bytes(&self) -> usize {
        self.backlog.borrow().bytes
    }
}

/// Like [`Write::write_all`], but also works for a non-blocking stream.
fn write_all(file: &mut File, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                std::thread::sleep(WRITE_RETRY_INTERVAL);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
