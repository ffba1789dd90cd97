//! Encodes and writes events as JSON Lines for the stdout and file sinks.

use tokio::time::Instant;

use crate::interface::{ErrorKind, Message, Progress, Report, SendResult};
use crate::shared::event_json::{push_metadata, push_payload, push_text};

/// The estimated size of a line without its payload, used to preallocate the buffer.
const METADATA_BYTES: usize = 384;

/// An encoded batch, with one line per message.
pub(crate) struct Lines {
    pub(crate) bytes: Vec<u8>,
    /// Offset of each message's line in `bytes`.
    pub(crate) starts: Vec<usize>,
}

impl Lines {
    /// Returns the line of the message at `index`, including its newline.
    pub(crate) fn line(&self, index: usize) -> &[u8] {
        let end = self.starts.get(index + 1).copied().unwrap_or(self.bytes.len());
        &self.bytes[self.starts[index]..end]
    }
}

/// Stops the writer's thread if the send is cancelled.
struct StopWhenDropped(Progress);

impl Drop for StopWhenDropped {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Encodes a batch, and runs `write` on a thread that may block.
pub(crate) async fn write_blocking(
    batch: &[Message<'_>],
    deadline: Instant,
    write: impl FnOnce(&Lines, &Progress) -> Vec<SendResult> + Send + 'static,
) -> Vec<Report> {
    let (sent, lines) = (Instant::now(), lines(batch));
    // The writer gets its own tracker, so that only the deadline or a cancellation interrupts it.
    let progress = Progress::new(deadline);
    let _guard = StopWhenDropped(progress.clone());
    let results =
        tokio::task::spawn_blocking(move || write(&lines, &progress)).await.unwrap_or_else(|error| {
            vec![SendResult::refused(ErrorKind::Sink, format!("the writer failed: {error}")); batch.len()]
        });
    Report::all(results, sent)
}

/// Encodes each message as one line of JSON.
fn lines(batch: &[Message<'_>]) -> Lines {
    let capacity = batch.iter().map(|message| METADATA_BYTES + message.event.payload.len()).sum();
    let mut bytes = Vec::with_capacity(capacity);
    let mut starts = Vec::with_capacity(batch.len());
    for message in batch {
        starts.push(bytes.len());
        push_line(&mut bytes, message);
    }
    Lines { bytes, starts }
}

fn push_line(out: &mut Vec<u8>, message: &Message<'_>) {
    let start = out.len();
    out.push(b'{');
    push_metadata(out, message.event, message.queue, message.destination.as_deref());
    if let Some(store) = message.header(outbox_store::STORE_HEADER) {
        push_text(out, "store", Some(store));
    }
    if let Some(content_type) = &message.event.content_type {
        push_text(out, "content_type", Some(content_type));
    }
    push_payload(out, &message.event.payload);
    // This does not change any value, because valid JSON contains raw line breaks only as whitespace.
    for byte in &mut out[start..] {
        *byte = if matches!(*byte, b'\r' | b'\n') { b' ' } else { *byte };
    }
    out.extend_from_slice(b"}\n");
}
