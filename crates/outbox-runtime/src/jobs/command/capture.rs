//! Passes one output stream of a command through, and remembers its last non-empty line.

use std::os::fd::AsFd;

use tokio::io::{AsyncRead, AsyncReadExt};

use super::output::Output;

/// The default capacity of a pipe on Linux. Reading that much at once keeps short writes in one piece.
const READ_BYTES: usize = 64 * 1024;

/// How much of a line is remembered. The store keeps slightly less, and cuts at a character boundary.
const MAX_LINE_BYTES: usize = 1024;

pub(super) struct Capture<'a, P> {
    pipe: P,
    output: &'a Output,
    last_line: LastLine,
}

impl<'a, P: AsyncRead + AsFd + Unpin> Capture<'a, P> {
    pub(super) fn new(pipe: P, output: &'a Output) -> Self {
        Self { pipe, output, last_line: LastLine::default() }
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

    /// Forwards the bytes that are in the pipe now, and returns the last non-empty line.
    ///
    /// This does not wait for the pipe to be closed, because a daemon may have inherited it.
    pub(super) async fn finish(mut self) -> Option<String> {
        let unread = rustix::io::ioctl_fionread(&self.pipe).unwrap_or_default();
        let mut rest = Vec::new();
        if let Ok(1..) = (&mut self.pipe).take(unread).read_to_end(&mut rest).await {
            self.push(&rest);
        }
        self.last_line.text()
    }

    fn push(&mut self, chunk: &[u8]) {
        self.last_line.push(chunk);
        self.output.push(chunk.to_vec());
    }
}

/// The start of the last line that has more than whitespace.
#[derive(Default)]
struct LastLine {
    bytes: Vec<u8>,
    /// Whether the next chunk continues that line.
    is_open: bool,
}

impl LastLine {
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

    fn text(&self) -> Option<String> {
        (!self.bytes.is_empty()).then(|| String::from_utf8_lossy(self.bytes.trim_ascii_end()).into_owned())
    }
}
