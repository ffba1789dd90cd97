//! Tests the order, concurrency and timeouts of keyed sends.

use std::collections::HashSet;
use std::future::pending;
use std::time::Duration;

use outbox_store::Event;
use tokio::time::sleep;

use super::*;
use crate::interface::ErrorKind;

const ACCEPTED: SendResult = SendResult::Accepted { receipt: None };

/// Returns `count` events whose `seq` is their index, and whose keys repeat after `keys` events.
fn events(count: i64, keys: i64) -> Vec<Event> {
    (0..count).map(|seq| Event::bare(seq, format!("k{}", seq % keys))).collect()
}

/// Sends the events for a second, to the destination `silent` if `is_silent` selects their `seq`, and otherwise to `good`.
/// Returns one character per message: `+` accepted, `!` rejected, `.` timed out, `-` unsent.
async fn outcomes(
    events: &[Event],
    concurrency: usize,
    is_silent: impl Fn(i64) -> bool,
    send: impl AsyncFn(&Event) -> SendResult,
) -> String {
    let message = |event| {
        let message = Message::bare(event);
        Message { destination: Some(if is_silent(event.seq) { "silent" } else { "good" }.into()), ..message }
    };
    let batch: Vec<Message<'_>> = events.iter().map(message).collect();
    let progress = Progress::new(Instant::now() + Duration::from_secs(1));
    let send = async |message: &Message<'_>| match is_silent(message.event.seq) {
        true => pending().await,
        false => send(message.event).await,
    };
    let letter = |report: Report| match report.seen {
        SendResult::Accepted { .. } => '+',
        SendResult::Refused(_) => '!',
        SendResult::Silent { .. } => '.',
        SendResult::Unsent => '-',
    };
    deliver_keyed(&batch, &progress, concurrency, send).await.into_reports().into_iter().map(letter).collect()
}

async fn accept_after(millis: u64) -> SendResult {
    sleep(Duration::from_millis(millis)).await;
    ACCEPTED
}

#[tokio::test(start_paused = true)]
async fn concurrency_is_limited_per_key_and_in_total() {
    let (in_flight, sent) = (Mutex::new(HashSet::new()), Mutex::new(Vec::new()));
    let send = async |event: &Event| {
        sent.lock().push(event.seq);
        assert!(in_flight.lock().insert(event.seq % 4), "two messages with the same key are in flight");
        assert!(in_flight.lock().len() <= 3, "more than three messages are in flight");
        let result = accept_after(5).await;
        in_flight.lock().remove(&(event.seq % 4));
        result
    };
    assert_eq!(outcomes(&events(60, 4), 3, |_| false, send).await, "+".repeat(60));
    for key in 0..4 {
        assert!(sent.lock().iter().filter(|seq| **seq % 4 == key).is_sorted(), "{sent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_later_messages_with_the_same_key() {
    let send = async |event: &Event| match event.seq {
        2 => SendResult::refused(ErrorKind::Unclear, "nack"),
        _ => ACCEPTED,
    };
    assert_eq!(outcomes(&events(6, 2), 8, |_| false, send).await, "++!+-+");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_after_the_deadline() {
    let events = events(2, 2);
    let batch: Vec<Message<'_>> = events.iter().map(Message::bare).collect();
    let sent = deliver_keyed(&batch, &Progress::new(Instant::now()), 8, async |_| ACCEPTED).await;
    assert!(sent.reports.iter().all(|report| report.seen == SendResult::Unsent));
}

#[tokio::test(start_paused = true)]
async fn a_send_queued_at_a_busy_target_is_unsent_at_the_deadline() {
    const NEVER: u64 = 5_000;
    for (delays, expected) in [
        ([500, 900, NEVER], "++-"),
        // A later send was acknowledged.
        ([500, NEVER, 900], "+.+"),
        // The target was idle at the deadline.
        ([10, 20, NEVER], "++."),
        ([NEVER; 3], "..."),
    ] {
        let send = async |event: &Event| accept_after(delays[event.seq as usize]).await;
        assert_eq!(outcomes(&events(3, 3), 3, |_| false, send).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_destination_occupies_only_two_slots() {
    let found = outcomes(&events(60, 60), 12, |seq| seq < 20, async |_| accept_after(10).await).await;
    assert_eq!(found, format!("..{}{}", "-".repeat(18), "+".repeat(40)));
}

/// Each key sends first to a healthy destination and then to an unresponsive one. A key that is waiting for
/// the unresponsive destination must not keep other keys from using the healthy one.
#[tokio::test(start_paused = true)]
async fn a_stuck_key_releases_its_slot_at_the_previous_destination() {
    let found = outcomes(&events(60, 20), 12, |seq| seq / 20 == 1, async |_| ACCEPTED).await;
    assert!(found.starts_with(&"+".repeat(20)) && found.ends_with(&"-".repeat(20)), "{found}");
}
