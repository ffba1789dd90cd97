//! Passes one output stream of a command through, and remembers its end.

use std::collections::VecDeque;
use std::os::fd::AsFd;

use outbox_store::storable;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::secrets::Secrets;
use crate::process::output::Output;

/// The default capacity of a pipe on Linux. Reading that much at once keeps short writes in one piece.
const READ_BYTES: usize = 64 * 1024;

/// How much of a line is remembered.
const MAX_LINE_BYTES: usize = 1024;

/// How much of that becomes the job's result. This is less, so that the result ends at a character boundary.
const MAX_RESULT_BYTES: usize = 1000;

/// How much of standard error is searched for the cause of a failure, which can precede a long stack trace.
const MAX_TAIL_BYTES: usize = 64 * 1024;

/// Keeps a bounded part of a stream.
pub(super) trait Recorder: Default {
    fn push(&mut self, chunk: &[u8]);
}

pub(super) struct Capture<'a, P, R> {
    pipe: P,
    output: &'a Output,
    recorder: R,
}

impl<'a, P: AsyncRead + AsFd + Unpin, R: Recorder> Capture<'a, P, R> {
    pub(super) fn new(pipe: P, output: &'a Output) -> Self {
        Self { pipe, output, recorder: R::default() }
    }

    /// Forwards output until the pipe is closed. Dropping the future loses nothing.
    pub(super) async fn forward(&mut self) {
        let mut buffer = Vec::with_capacity(READ_BYTES);
        while let Ok(1..) = self.pipe.read_buf(&mut buffer).await {
            self.push(&buffer);
            buffer.clear();
            self.output.wait_for_room().await;
        }
    }

    /// Forwards the bytes that are in the pipe now, and returns what was recorded.
    ///
    /// This does not wait for the pipe to be closed, because a daemon may have inherited it.
    pub(super) async fn finish(mut self) -> R {
        let unread = rustix::io::ioctl_fionread(&self.pipe).unwrap_or_default();
        let mut rest = Vec::new();
        if let Ok(1..) = (&mut self.pipe).take(unread).read_to_end(&mut rest).await {
            self.push(&rest);
        }
        self.recorder
    }

    fn push(&mut self, chunk: &[u8]) {
        self.recorder.push(chunk);
        self.output.push(chunk.to_vec());
    }
}

/// The start of the last line that has more than whitespace.
#[derive(Default)]
pub(super) struct LastLine {
    bytes: Vec<u8>,
    /// Whether the next chunk continues that line.
    is_open: bool,
}

impl Recorder for LastLine {
    fn push(&mut self, chunk: &[u8]) {
        for mut part in chunk.split_inclusive(|byte| *byte == b'\n') {
            if !self.is_open {
                part = part.trim_ascii_start();
                if part.is_empty() {
                    continue;
                }
                self.bytes.clear();
            }
            self.bytes.extend_from_slice(&part[..part.len().min(MAX_LINE_BYTES - self.bytes.len())]);
            self.is_open = !part.ends_with(b"\n");
        }
    }
}

impl LastLine {
    pub(super) fn text(&self) -> Option<String> {
        let line = String::from_utf8_lossy(self.bytes.trim_ascii_end());
        (!self.bytes.is_empty()).then(|| storable(&line, MAX_RESULT_BYTES).into_owned())
    }
}

/// The last bytes of a stream.
#[derive(Default)]
pub(super) struct Tail {
    bytes: VecDeque<u8>,
    is_truncated: bool,
}

impl Recorder for Tail {
    fn push(&mut self, chunk: &[u8]) {
        self.bytes.extend(chunk);
        let excess = self.bytes.len().saturating_sub(MAX_TAIL_BYTES);
        self.bytes.drain(..excess);
        self.is_truncated |= excess > 0;
    }
}

impl Tail {
    /// Returns the text without secrets. A carriage return, as in a progress bar, counts as a line break.
    pub(super) fn text(mut self, secrets: &Secrets) -> String {
        let text = secrets.redact(&String::from_utf8_lossy(self.bytes.make_contiguous()));
        // The start may be the rest of a secret, which can no longer be recognised.
        let start = if self.is_truncated { text.ceil_char_boundary(text.len() / 16) } else { 0 };
        text[start..].trim_end().replace("\r\n", "\n").replace('\r', "\n")
    }
}
