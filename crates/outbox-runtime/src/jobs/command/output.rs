//! Writes the worker's standard output and standard error on separate threads, so that a slow reader cannot
//! block heartbeats, timeouts or a shutdown.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::warn;

/// The backlog at which commands have to wait for the reader.
const MAX_BACKLOG_BYTES: usize = 1024 * 1024;

/// The backlog at which log lines are dropped, because logging must never wait.
const MAX_LOG_BACKLOG_BYTES: usize = 8 * MAX_BACKLOG_BYTES;

/// How often to retry a write to a full stream that the parent process has made non-blocking.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// One of the worker's output streams.
pub(super) struct Output {
    chunks: mpsc::Sender<Vec<u8>>,
    /// The number of queued bytes.
    backlog: watch::Sender<usize>,
}

impl Output {
    pub(super) fn start(name: &'static str, stream: impl AsFd) -> io::Result<Self> {
        // With its own descriptor, a blocked write does not hold the standard library's lock on the stream.
        let mut file = File::from(stream.as_fd().try_clone_to_owned()?);
        let ((chunks, queued), backlog) = (mpsc::channel(), watch::Sender::new(0));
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
                backlog.send_modify(|bytes| *bytes -= chunk.len());
            }
        })?;
        Ok(output)
    }

    /// Queues bytes without waiting. To bound memory, use [`Self::wait_for_room`] before producing more.
    pub(super) fn push(&self, chunk: Vec<u8>) {
        self.backlog.send_modify(|bytes| *bytes += chunk.len());
        // The thread runs for as long as a sender exists.
        let _ = self.chunks.send(chunk);
    }

    /// Queues a log line, or drops it if the reader is too far behind.
    pub(super) fn push_log(&self, line: &[u8]) {
        if *self.backlog.borrow() < MAX_LOG_BACKLOG_BYTES {
            self.push(line.to_vec());
        }
    }

    pub(super) fn is_full(&self) -> bool {
        *self.backlog.borrow() >= MAX_BACKLOG_BYTES
    }

    pub(super) async fn wait_for_room(&self) {
        drop(self.backlog.subscribe().wait_for(|bytes| *bytes < MAX_BACKLOG_BYTES).await);
    }

    pub(super) async fn flush(&self) {
        drop(self.backlog.subscribe().wait_for(|bytes| *bytes == 0).await);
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
