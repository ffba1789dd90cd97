//! The demo's sink, which prints one line per event and rejects one event on purpose.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use outbox_sinks::{Answer, Cause, Message, Sink};
use parking_lot::Mutex;
use time::OffsetDateTime;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// Maximum number of payload characters shown.
const MAX_PAYLOAD_CHARS: usize = 120;

/// The commit times of the events that the demo generated. Events that the user enqueues are not included.
#[derive(Clone, Default)]
pub(super) struct Committed(Arc<Mutex<HashMap<Uuid, Instant>>>);

impl Committed {
    pub(super) fn insert(&self, id: Uuid, at: Instant) {
        self.0.lock().insert(id, at);
    }

    fn take(&self, id: Uuid) -> Option<Instant> {
        self.0.lock().remove(&id)
    }
}

/// The position (counting from 1) of the demo event whose first delivery attempt is rejected.
const REJECTED_POSITION: u64 = 3;

pub(super) struct DevSink {
    committed: Committed,
    /// The demo stops after this many deliveries.
    count: Option<u64>,
    counters: Mutex<Counters>,
    /// Sends the id of the rejected event to the task that retries it.
    rejected: mpsc::UnboundedSender<Uuid>,
    shutdown: CancellationToken,
}

#[derive(Default)]
struct Counters {
    delivered: u64,
    /// The number of demo-generated events that the sink has received, including the rejected event.
    generated: u64,
}

impl DevSink {
    pub(super) fn new(
        committed: Committed,
        count: Option<u64>,
        rejected: mpsc::UnboundedSender<Uuid>,
        shutdown: CancellationToken,
    ) -> Self {
        Self { committed, count, counters: Mutex::default(), rejected, shutdown }
    }

    fn show(&self, message: &Message<'_>, committed: Option<Instant>) -> io::Result<()> {
        let event = message.event;
        // Events that the user enqueued have no recorded commit time, so use `created_at`. That timestamp is
        // accurate enough, because SQLite uses this machine's clock.
        let latency = match committed {
            Some(at) => at.elapsed(),
            None => (OffsetDateTime::now_utc() - event.created_at).try_into().unwrap_or_default(),
        };
        let milliseconds = latency.as_secs_f64() * 1e3;
        let line = format!(
            "delivered {event_type} {key_type}/{key_id} {payload}  {milliseconds:.1} ms after commit  seq {seq} id {id}",
            event_type = event.event_type.as_deref().unwrap_or("(no type)"),
            key_type = event.aggregate_type,
            key_id = event.aggregate_id,
            payload = payload(message),
            seq = event.seq,
            id = event.id,
        );
        let mut out = io::stdout().lock();
        writeln!(out, "{}", outbox_admin::terminal::escape(&line))?;
        out.flush()
    }

    fn deliver(&self, message: &Message<'_>) -> Answer {
        let mut counters = self.counters.lock();
        if self.count.is_some_and(|count| counters.delivered >= count) {
            return Answer::Unsent;
        }
        let committed = self.committed.take(message.event.id);
        counters.generated += u64::from(committed.is_some());
        if committed.is_some()
            && counters.generated == REJECTED_POSITION
            && self.rejected.send(message.event.id).is_ok()
        {
            return Answer::refused(Cause::Message, "unknown customer (simulated failure)");
        }
        if let Err(error) = self.show(message, committed) {
            // Standard output is closed, so stop the demo.
            self.shutdown.cancel();
            return Answer::refused(Cause::Sink, format!("cannot write to standard output: {error}"));
        }
        counters.delivered += 1;
        if self.count == Some(counters.delivered) {
            self.shutdown.cancel();
        }
        Answer::Acked { receipt: None }
    }
}

/// Returns the payload as text, truncated for display.
fn payload(message: &Message<'_>) -> String {
    let Some(body) = &message.body else {
        return "(tombstone)".to_owned();
    };
    outbox_admin::wrap::shortened(&String::from_utf8_lossy(body), MAX_PAYLOAD_CHARS)
}

#[async_trait]
impl Sink for DevSink {
    fn kind(&self) -> &'static str {
        "dev"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        batch.iter().map(|message| self.deliver(message)).collect()
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("writes to standard output".to_owned())
    }

    async fn close(&self) {}
}
