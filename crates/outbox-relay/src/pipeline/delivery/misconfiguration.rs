//! Finds mistakes in a queue's configuration, and snoozes the events that they affect.
//!
//! Such events use no attempts. The relay keeps claiming them, because other events of the queue may be
//! deliverable, and another relay may already have the corrected configuration.

use std::sync::OnceLock;
use std::time::Duration;

use outbox_sinks::Message;
use outbox_sinks::internal::InternalSink;
use outbox_store::stored_error::{INVALID_CONFIGURATION, StoredError};
use outbox_store::{Event, Store};
use tokio::time::Instant;
use tracing::{debug, error};

use super::decide::Outcome;
use crate::encode::encode;
use crate::pipeline::state::Queue;
use crate::route::Mistake;
use crate::settings::{EnvelopeFormat, ResolvedQueue};

/// Events are snoozed for as long as the mistake has been affecting events, within these bounds. A large backlog is
/// therefore rewritten rarely, and a mistake that is corrected at once causes little delay.
const MIN_SNOOZE: Duration = Duration::from_secs(1);
const MAX_SNOOZE: Duration = Duration::from_secs(60);

/// How long a drain waits for events that an earlier run has snoozed. It covers [`MAX_SNOOZE`] and its jitter.
const MAX_DRAIN_WAIT: Duration = Duration::from_secs(75);

/// The number of snoozed events that a drain scans for those of an earlier run.
const SNOOZED_WINDOW: u32 = 5_000;

/// Returns the mistake in a queue's configuration that can be found without events or a connection, if any.
pub(crate) fn review_queue(
    queue: &ResolvedQueue,
    sink: &dyn InternalSink,
    envelope: &EnvelopeFormat,
) -> Option<Mistake> {
    let name = &queue.policy.name;
    if let Some(error) = header_error(queue, sink, envelope) {
        return Some(Mistake::Certain(error));
    }
    let Some(source) = &queue.destination else {
        let note = format!(
            "queues.{name}.destination is not set, so events without a destination of their own wait"
        );
        return sink.needs_destination().then_some(Mistake::Possible(note));
    };
    Some(match queue.template().ok()??.review(name, sink)? {
        Mistake::Certain(error) => {
            Mistake::Certain(format!("queues.{name}.destination = {source:?} can never be valid: {error}"))
        }
        Mistake::Possible(error) => Mistake::Possible(format!(
            "queues.{name}.destination = {source:?} is invalid for some events: {error}"
        )),
    })
}

/// Returns an error if the sink cannot send the headers that the relay adds to every event of the queue.
fn header_error(queue: &ResolvedQueue, sink: &dyn InternalSink, envelope: &EnvelopeFormat) -> Option<String> {
    let (name, event) = (&queue.policy.name, Event::bare(1, "1"));
    let headers = encode(envelope.clone(), queue.store_name.as_deref(), name, &event).ok()?.headers;
    let sample = Message {
        event: &event,
        queue: name,
        destination: None,
        headers,
        body: None,
        claimed_at: event.created_at,
    };
    let error = sink.validate_headers(&sample).err()?;
    Some(format!("sinks.{} cannot send the events of queue {name:?}: {error}", queue.sink))
}

/// What one queue's claim loop knows about mistakes in the queue's configuration.
pub(super) struct Misconfiguration {
    /// The error that stops all events, including those with a destination of their own.
    pub(super) header_error: Option<String>,
    is_certain: bool,
    max_snooze: Duration,
    started: Instant,
    /// When an event was first snoozed, and its error.
    first_snooze: OnceLock<(Instant, String)>,
}

/// The state of the snoozed events when a drain finds nothing that is due.
pub(super) enum Leftovers {
    None,
    /// An earlier run has snoozed events, which this run may be able to deliver.
    DueSoon,
    /// Events stay undelivered, with this error.
    Undelivered(String),
}

impl Misconfiguration {
    /// Reviews the queue's configuration, and logs a mistake that is certain.
    pub(super) fn new(queue: &Queue, is_drain: bool) -> Self {
        let (settings, sink, envelope) = (&queue.settings, &*queue.sink.sink, &queue.sink.envelope);
        let mistake = review_queue(settings, sink, envelope);
        if let Some(Mistake::Certain(error)) = &mistake {
            error!(
                queue = queue.name(),
                error, "invalid queue configuration; events wait until it is corrected"
            );
        }
        Self {
            header_error: header_error(settings, sink, envelope),
            is_certain: matches!(mistake, Some(Mistake::Certain(_))),
            // A drain would never end if snoozed events became due before it had passed the rest of the backlog.
            max_snooze: if is_drain { Duration::MAX } else { MAX_SNOOZE.min(settings.retry.max) },
            started: Instant::now(),
            first_snooze: OnceLock::new(),
        }
    }

    /// Returns the outcome of an event that a mistake in the configuration keeps from being sent.
    pub(super) fn snooze(&self, error: &str) -> Outcome {
        let error = format!("{INVALID_CONFIGURATION}{error}");
        let (since, _) = self.first_snooze.get_or_init(|| (Instant::now(), error.clone()));
        Outcome::DestinationUnavailable { after: since.elapsed().max(MIN_SNOOZE).min(self.max_snooze), error }
    }

    /// Looks for events that this run or an earlier one has snoozed. `has_later_events` means that the queue has
    /// events that are not due yet.
    pub(super) async fn leftovers(
        &self,
        store: &dyn Store,
        queue: &str,
        has_later_events: bool,
    ) -> Leftovers {
        if let Some((_, error)) = self.first_snooze.get() {
            return Leftovers::Undelivered(error.clone());
        }
        if !has_later_events {
            return Leftovers::None;
        }
        let groups = store.admin().postponed(SNOOZED_WINDOW).await.unwrap_or_else(|error| {
            debug!(queue, %error, "cannot read the snoozed events");
            Vec::new()
        });
        let is_mistake =
            |error: &str| matches!(StoredError::parse(error), StoredError::InvalidConfiguration { .. });
        match groups.into_iter().find(|group| group.queue == queue && is_mistake(&group.error)) {
            None => Leftovers::None,
            Some(_) if !self.is_certain && self.started.elapsed() < MAX_DRAIN_WAIT => Leftovers::DueSoon,
            Some(group) => Leftovers::Undelivered(group.error),
        }
    }
}
