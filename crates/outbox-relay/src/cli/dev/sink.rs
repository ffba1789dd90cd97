//! Shows each event in one line.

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

/// Most characters of a payload that are shown.
const MAX_PAYLOAD_CHARS: usize = 120;

/// When the demonstration's own events were committed. Those of a second terminal are not in it.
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

/// This one of the demonstration's events is refused the first time.
const REJECTED_POSITION: u64 = 3;

pub(super) struct DevSink {
    committed: Committed,
    /// Deliveries after which it is enough.
    count: Option<u64>,
    counters: Mutex<Counters>,
    /// Hears which event was refused.
    rejected: mpsc::UnboundedSender<Uuid>,
    shutdown: CancellationToken,
}

/// How far the demonstration is.
#[derive(Default)]
struct Counters {
    delivered: u64,
    /// Events of its own, refused ones included.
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
        // On this machine the database's clock is ours, so that `created_at` will do for other events.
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
        writeln!(out, "{}", crate::terminal::escape(&line))?;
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
            // Nobody reads: there is nothing to demonstrate any more.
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

/// The payload in one line.
fn payload(message: &Message<'_>) -> String {
    let Some(body) = &message.body else {
        return "(tombstone)".to_owned();
    };
    let text = String::from_utf8_lossy(body);
    let mut shown: String = text.chars().take(MAX_PAYLOAD_CHARS).collect();
    if text.chars().nth(MAX_PAYLOAD_CHARS).is_some() {
        shown.push('…');
    }
    shown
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
