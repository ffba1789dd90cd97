//! Fixtures shared by the sink tests.

use std::time::Duration;

use bytes::Bytes;
use outbox_sinks::Message;
use outbox_store::{Event, Payload};
use tokio::time::Instant;
use uuid::Uuid;

/// Creates an event with the given key and JSON payload.
pub(crate) fn event(seq: i64, key: &str, json: &'static str) -> Event {
    Event {
        id: Uuid::from_u128(seq as u128),
        payload: Payload::Json(Bytes::from_static(json.as_bytes())),
        ..Event::bare(seq, key)
    }
}

/// Wraps events in messages that have no destination or headers.
pub(crate) fn messages<'a>(events: &'a [Event]) -> Vec<Message<'a>> {
    let message = |event: &'a Event| Message {
        event,
        queue: "default",
        destination: None,
        headers: Vec::new(),
        body: event.payload.bytes().cloned(),
        claimed_at: event.created_at,
    };
    events.iter().map(message).collect()
}

/// Moves Tokio's clock forward. A test can thus set a timeout that no stall reaches, and choose when it expires.
#[cfg(any(feature = "file", feature = "http", feature = "scripted"))]
pub(crate) async fn advance_clock_to(time: Instant) {
    tokio::time::pause();
    tokio::time::advance(time - Instant::now()).await;
    tokio::time::resume();
}

#[cfg(any(feature = "http", feature = "kafka"))]
#[track_caller]
pub(crate) fn refusal(answer: &outbox_sinks::Answer) -> &outbox_sinks::Refusal {
    match answer {
        outbox_sinks::Answer::Refused(refusal) => refusal,
        other => panic!("{other:?}"),
    }
}

/// Returns a deadline that no test should reach.
pub(crate) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// Delivers a batch as the relay does, and returns the unclassified results.
#[cfg(any(feature = "scripted", feature = "stdout"))]
pub(crate) async fn send(
    sink: &(impl outbox_sinks::Sink + ?Sized),
    batch: &[Message<'_>],
    deadline: Instant,
) -> Vec<outbox_sinks::SendResult> {
    sink.deliver(batch, &outbox_sinks::Progress::new(deadline))
        .await
        .into_iter()
        .map(|report| report.seen)
        .collect()
}
