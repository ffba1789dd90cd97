//! Tests ordering, concurrency and timeouts in the `batch` helpers.

use std::collections::HashSet;
use std::sync::Mutex;

use crate::common::{event, messages};
use outbox_sinks::batch::{publish_keyed, publish_keyed_to, silence_cause};
use outbox_sinks::{Answer, Cause, Refusal};
use tokio::time::{Duration, Instant, sleep};

fn acked() -> Answer {
    Answer::Acked { receipt: None }
}

#[tokio::test(start_paused = true)]
async fn concurrency_is_limited_per_key_and_in_total() {
    let events: Vec<_> = (0..60).map(|seq| event(seq, ["a", "b", "c", "d"][seq as usize % 4], "1")).collect();
    let batch = messages(&events);
    let in_flight: Mutex<HashSet<&str>> = Mutex::default();
    let sent: Mutex<Vec<i64>> = Mutex::default();
    let answers = publish_keyed(&batch, Instant::now() + Duration::from_secs(60), 3, |message| {
        let (in_flight, sent) = (&in_flight, &sent);
        async move {
            sent.lock().unwrap().push(message.event.seq);
            {
                let mut in_flight = in_flight.lock().unwrap();
                assert!(
                    in_flight.insert(&message.event.aggregate_id),
                    "two messages with the same key are in flight"
                );
                assert!(in_flight.len() <= 3, "more than three messages are in flight");
            }
            sleep(Duration::from_millis(5)).await;
            in_flight.lock().unwrap().remove(message.event.aggregate_id.as_str());
            acked()
        }
    })
    .await;
    assert!(answers.iter().all(Answer::is_acked));
    let sent = sent.into_inner().unwrap();
    for key in 0..4 {
        let of_key: Vec<_> = sent.iter().filter(|seq| **seq % 4 == key).collect();
        assert!(of_key.is_sorted(), "{of_key:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_later_messages_with_the_same_key() {
    let events = [event(1, "a", "1"), event(2, "a", "1"), event(3, "b", "1"), event(4, "a", "1")];
    let batch = messages(&events);
    let answers = publish_keyed(&batch, Instant::now() + Duration::from_secs(1), 8, |message| async move {
        if message.event.seq == 2 { Answer::refused(Cause::Unclear, "nack") } else { acked() }
    })
    .await;
    assert_eq!(answers, [acked(), Answer::refused(Cause::Unclear, "nack"), acked(), Answer::Unsent]);
}

#[tokio::test(start_paused = true)]
async fn sending_stops_at_the_deadline_and_timeouts_are_classified() {
    let events =
        [event(1, "a", "1"), event(2, "b", "1"), event(3, "b", "1"), event(4, "c", "1"), event(5, "c", "1")];
    let mut batch = messages(&events);
    batch[0].destination = Some("here".into());
    batch[1].destination = Some("here".into());
    batch[2].destination = Some("here".into());
    batch[3].destination = Some("there".into());
    let deadline = Instant::now() + Duration::from_secs(1);
    let answers = publish_keyed(&batch, deadline, 8, |message| async move {
        assert!(Instant::now() < deadline);
        match message.event.seq {
            1 | 4 => std::future::pending().await,
            _ => sleep(Duration::from_millis(10)).await,
        }
        acked()
    })
    .await;
    assert_eq!(
        answers,
        [Answer::silence(Cause::Unclear), acked(), acked(), Answer::silence(Cause::Sink), Answer::Unsent]
    );
    assert!(
        publish_keyed(&batch, deadline, 8, |_| async { acked() })
            .await
            .iter()
            .all(|one| *one == Answer::Unsent)
    );
}

#[tokio::test(start_paused = true)]
async fn an_inconclusive_response_is_classified_like_a_timeout() {
    let events = [event(1, "a", "1"), event(2, "b", "1"), event(3, "c", "1"), event(4, "d", "1")];
    let mut batch = messages(&events);
    batch[3].destination = Some("there".into());
    let server_error =
        |cause, silent| Answer::Refused(Refusal { cause, error: "500".into(), retry_after: None, silent });
    let send = |seq: i64| match seq {
        1 | 3 => server_error(Cause::Unclear, true),
        _ => acked(),
    };
    let soon = Instant::now() + Duration::from_secs(60);
    let answers = publish_keyed(&batch, soon, 1, |message| async { send(message.event.seq) }).await;
    let (unclear, down) = (server_error(Cause::Unclear, true), server_error(Cause::Sink, true));
    assert_eq!(answers, [unclear.clone(), acked(), down.clone(), acked()]);
    let single_target = |_: &_| ();
    let answers =
        publish_keyed_to(&batch, soon, 1, single_target, |message| async { send(message.event.seq) }).await;
    assert_eq!(answers, [unclear.clone(), acked(), unclear, acked()]);
    let sure = publish_keyed(&batch[..2], soon, 1, |message| async move {
        if message.event.seq == 1 { server_error(Cause::Sink, true) } else { acked() }
    });
    assert_eq!(sure.await, [down, acked()], "a definite cause is not reclassified");
}

/// An unresponsive destination occupies only two concurrency slots, no matter how many messages the batch has
/// for it.
#[tokio::test(start_paused = true)]
async fn an_unresponsive_destination_leaves_slots_for_others() {
    let events: Vec<_> = (0..60).map(|seq| event(seq, Box::leak(seq.to_string().into()), "1")).collect();
    let mut batch = messages(&events);
    for (n, message) in batch.iter_mut().enumerate() {
        message.destination = Some(if n < 20 { "silent" } else { "good" }.into());
    }
    let answers = publish_keyed(&batch, Instant::now() + Duration::from_secs(1), 12, |message| async move {
        if message.destination.as_deref() == Some("silent") {
            std::future::pending::<()>().await;
        }
        sleep(Duration::from_millis(10)).await;
        acked()
    })
    .await;
    assert!(answers[20..].iter().all(Answer::is_acked), "{answers:?}");
    assert_eq!(answers.iter().filter(|answer| **answer == Answer::silence(Cause::Sink)).count(), 2);
}

/// Each key sends first to a healthy destination and then to an unresponsive one. A key that is waiting for
/// the unresponsive destination must not keep other keys from using the healthy one.
#[tokio::test(start_paused = true)]
async fn a_stuck_key_releases_its_slot_at_the_previous_destination() {
    let keys: Vec<String> = (0..20).map(|key| key.to_string()).collect();
    let events: Vec<_> = (0..60).map(|seq| event(seq, &keys[seq as usize % 20], "1")).collect();
    let mut batch = messages(&events);
    for (n, message) in batch.iter_mut().enumerate() {
        message.destination = Some(if n / 20 == 1 { "silent" } else { "good" }.into());
    }
    let answers = publish_keyed(&batch, Instant::now() + Duration::from_secs(1), 12, |message| async move {
        if message.destination.as_deref() == Some("silent") {
            std::future::pending::<()>().await;
        }
        acked()
    })
    .await;
    assert!(answers[..20].iter().all(Answer::is_acked), "{answers:?}");
    assert!(answers[40..].iter().all(|answer| *answer == Answer::Unsent), "{answers:?}");
}

#[test]
fn a_timeout_is_a_sink_failure_unless_a_later_send_was_acknowledged() {
    assert_eq!(silence_cause(3, Some(4)), Cause::Unclear);
    assert_eq!(silence_cause(3, Some(2)), Cause::Sink);
    assert_eq!(silence_cause(3, None), Cause::Sink);
}
