//! A job in the form in which workers receive it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::Event;
use outbox_store::jobs::JobToken;
use outbox_store::sources::placeholder_error;
use tokio::time::Instant;

use crate::trace_context::TraceContext;

/// A lease is renewed after this fraction of its length.
pub(crate) const HEARTBEATS_PER_LEASE: u32 = 3;

/// A leased job whose row is known to be readable.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClaimedJob {
    /// The token for reporting on this run.
    pub token: JobToken,
    /// The job's queue.
    pub queue: Arc<str>,
    /// The job's row.
    pub event: Event,
    /// The row's parsed headers.
    pub headers: BTreeMap<String, String>,
    /// The number of this attempt, starting at 1.
    pub attempt: u32,
    /// The number of the last attempt before the job becomes a dead letter.
    pub max_attempts: u32,
    /// The length of the lease.
    pub lease: Duration,
    /// The time just before the claim was sent, or the heartbeat that followed a slow claim. The lease cannot have
    /// started earlier, so deadlines are measured from here.
    pub leased_at: Instant,
}

impl ClaimedJob {
    #[must_use]
    pub fn trace_context(&self) -> Option<TraceContext<'_>> {
        TraceContext::of(self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }
}

/// Sets the event type, content type and headers to `None` if they are empty. A JSON `null` in `headers` also
/// counts as empty. Some client libraries write these values instead of SQL NULL.
pub fn unset_empty(event: &mut Event) {
    event.event_type.take_if(|text| text.is_empty());
    event.content_type.take_if(|text| text.is_empty());
    event.headers.take_if(|json| matches!(json.trim(), "" | "null"));
}

/// Parses a job's headers. The error is the reason for making the job a dead letter.
pub(super) fn read_headers(event: &Event) -> Result<BTreeMap<String, String>, String> {
    if let Some(column) = event.unreadable_column() {
        return Err(format!("{column}: cannot be converted from the database's encoding to UTF-8"));
    }
    if let Some(error) = placeholder_error(event) {
        return Err(error);
    }
    let Some(json) = &event.headers else { return Ok(BTreeMap::new()) };
    // serde's message is left out because it may quote a header's value.
    serde_json::from_str(json)
        .map_err(|_| "headers: the column must hold a JSON object whose values are strings".to_owned())
}
