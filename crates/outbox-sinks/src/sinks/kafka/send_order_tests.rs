//! Tests for send order and delivery report handling, without a Kafka client.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use outbox_store::{Event, Payload};
use uuid::Uuid;

use super::*;
use crate::interface::classify::{Classifier, FailureClass};
use crate::sinks::kafka::Partitioner;

const RECORDS: RecordSettings = RecordSettings {
    convert_key: None,
    partitioner: Partitioner::Murmur2,
    batch_size: 1000,
    max_message_bytes: 2000,
};

fn events(keys: &[&str], bytes: usize) -> Vec<Event> {
    let event = |(seq, key): (usize, &&str)| Event {
        id: Uuid::from_u128(seq as u128),
        payload: Payload::Binary(Bytes::from(vec![0; bytes])),
        ..Event::bare(seq as i64, *key)
    };
    keys.iter().enumerate().map(event).collect()
}

fn messages<'a>(events: &'a [Event]) -> Vec<Message<'a>> {
    let message = |event: &'a Event| Message {
        body: event.payload.bytes().cloned(),
        ..Message::to(event, "orders", &[])
    };
    events.iter().map(message).collect()
}

fn start<'m>(batch: &'m [Message<'m>]) -> SendOrder<'m> {
    SendOrder::new(batch, RECORDS, Instant::now())
}

/// Marks every ready message as sent, with increasing timestamps, and returns their indices.
fn send_all(order: &mut SendOrder<'_>) -> Vec<usize> {
    let mut sent = Vec::new();
    while let Some((index, _, _)) = order.next() {
        let last = order.states.iter().map(|state| state.sent).max().unwrap();
        order.sent(index, last + Duration::from_micros(1));
        sent.push(index);
    }
    sent
}

fn report(order: &mut SendOrder<'_>, index: usize, partition: i32, outcome: Result<i64, Code>) {
    order.report(Delivery { index, partition, outcome });
}

fn error_kind(report: &Report) -> Option<ErrorKind> {
    match &report.seen {
        SendResult::Refused(send_error) => Some(send_error.about),
        _ => None,
    }
}

fn results(order: SendOrder<'_>) -> Vec<SendResult> {
    order.reports(&ProducerErrors::default()).into_iter().map(|report| report.seen).collect()
}

fn accepted(receipt: &str) -> SendResult {
    SendResult::Accepted { receipt: Some(receipt.to_owned()) }
}

#[test]
fn messages_are_sent_together_and_reported_individually() {
    let events = events(&["a", "b", "a", "b"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    assert_eq!(send_all(&mut order), [0, 1, 2, 3]);
    for index in 0..4 {
        report(&mut order, index, 0, Ok(7 + index as i64));
    }
    assert!(order.next().is_none());
    let reports = order.reports(&ProducerErrors::default());
    assert_eq!(reports[2].seen, accepted("orders/0@9"));
    assert!(reports.iter().all(|report| report.place == Scope::Partition(0)));
    assert!(reports.is_sorted_by_key(|report| report.sent));
    assert!(reports.iter().all(|report| report.seen.is_accepted()));
}

#[test]
fn an_acknowledgement_without_an_offset_counts_as_accepted() {
    let events = events(&["a"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 3, Ok(-1001));
    assert_eq!(results(order), [accepted("orders/3")]);
}

#[test]
fn a_message_that_overtook_a_timed_out_one_is_reported_as_unsent() {
    let events = events(&["a", "a", "b"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 0, Err(Code::PurgeInflight));
    report(&mut order, 1, 0, Ok(1));
    report(&mut order, 2, 0, Ok(2));
    let reports = order.reports(&ProducerErrors::default());
    assert_eq!(reports[1].seen, SendResult::Unsent, "an out-of-order message must be resent");
    assert!(reports[2].seen.is_accepted(), "other keys must be unaffected");
}

/// The broker rejects a key's first message but accepts the second. The second must be reported as unsent,
/// because `on_failed = "block"` requires it to wait for the first.
#[test]
fn a_message_that_overtook_a_rejected_one_is_reported_as_unsent() {
    let events = events(&["a", "a"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 0, Err(Code::InvalidMessageSize));
    report(&mut order, 1, 0, Ok(1));
    let reports = order.reports(&ProducerErrors::default());
    assert_eq!(error_kind(&reports[0]), Some(ErrorKind::Message));
    assert_eq!(reports[1].seen, SendResult::Unsent);
}

#[test]
fn an_ack_without_an_offset_is_ignored_if_a_later_ack_has_an_offset() {
    let events = events(&["a", "a", "b", "c"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    for (index, partition, offset) in [(0, 0, -1001), (1, 0, 5), (2, 0, 6), (3, 1, -1001)] {
        report(&mut order, index, partition, Ok(offset));
    }
    // Message 0 has no offset and may be lost, so both messages with key "a" must be resent. Message 3 also
    // has no offset, but counts as accepted because its partition has no later write.
    assert_eq!(
        results(order),
        [SendResult::Unsent, SendResult::Unsent, accepted("orders/0@6"), accepted("orders/1")]
    );
}

#[test]
fn a_timeout_is_reported_with_its_partition() {
    let events = events(&["a", "b", "c"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 3, Err(Code::PurgeInflight));
    report(&mut order, 1, -1, Err(Code::PurgeQueue));
    order.time_out_pending();
    let reports =
        order.reports(&ProducerErrors { last_error: Some("refused".to_owned()), ..Default::default() });
    let places: Vec<_> = reports.iter().map(|report| report.place).collect();
    assert_eq!(places, [Scope::Partition(3), Scope::Destination, Scope::Destination]);
    for report in &reports {
        assert!(
            matches!(&report.seen, SendResult::Silent { error } if error.ends_with("refused")),
            "{report:?}"
        );
    }
}

#[test]
fn an_accepted_tombstone_does_not_show_that_a_record_is_invalid() {
    for (body, expected) in
        [(None, FailureClass::Nobody), (Some(Bytes::from_static(b"valid")), FailureClass::Message)]
    {
        let events = events(&["a", "b"], 10);
        let mut batch = messages(&events);
        batch[0].body = body;
        let mut order = start(&batch);
        send_all(&mut order);
        report(&mut order, 0, 0, Ok(1));
        report(&mut order, 1, 0, Err(Code::InvalidRecord));
        assert_eq!(send_all(&mut order), [1], "the rejected message must be resent individually");
        report(&mut order, 1, 0, Err(Code::InvalidRecord));
        let findings = Classifier::default().judge(&batch, order.reports(&ProducerErrors::default()));
        assert_eq!(findings[1].fault(), Some(expected));
    }
}

#[test]
fn a_fatal_producer_error_is_a_sink_error() {
    let events = events(&["a", "b"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 0, Err(Code::PurgeQueue));
    order.time_out_pending();
    for report in
        order.reports(&ProducerErrors { fatal: Some("Fatal error: broken".to_owned()), ..Default::default() })
    {
        assert!(
            matches!(report.seen, SendResult::Refused(c) if c.about == ErrorKind::Sink && c.error.contains("broken"))
        );
    }
}

#[test]
fn later_messages_wait_until_a_large_message_is_acknowledged() {
    let mut events = events(&["a", "b", "a", "a"], 10);
    events[0].payload = Payload::Binary(Bytes::from(vec![0; 1000]));
    let batch = messages(&events);
    let mut order = start(&batch);
    assert_eq!(send_all(&mut order), [0, 1]);
    report(&mut order, 0, 0, Ok(0));
    assert_eq!(send_all(&mut order), [2, 3]);

    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 0, Err(Code::MessageSizeTooLarge));
    assert_eq!(send_all(&mut order), [0; 0], "later messages with the same key must not be sent");
    report(&mut order, 1, 0, Ok(0));
    let reports = order.reports(&ProducerErrors::default());
    assert_eq!(error_kind(&reports[0]), Some(ErrorKind::Message));
    assert!(reports[2..].iter().all(|report| report.seen == SendResult::Unsent));
}

#[test]
fn an_oversized_batch_is_resent_one_message_at_a_time() {
    let events = events(&["a", "b", "b"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    for index in 0..3 {
        report(&mut order, index, 0, Err(Code::MessageSizeTooLarge));
    }
    assert_eq!(send_all(&mut order), [0]);
    report(&mut order, 0, 0, Err(Code::MessageSizeTooLarge));
    assert_eq!(send_all(&mut order), [1]);
    report(&mut order, 1, 0, Ok(4));
    assert_eq!(send_all(&mut order), [2]);
    report(&mut order, 2, 0, Ok(5));
    let reports = order.reports(&ProducerErrors::default());
    assert_eq!(error_kind(&reports[0]), Some(ErrorKind::Message));
    assert!(reports[1].seen.is_accepted() && reports[2].seen.is_accepted());
}

#[test]
fn an_invalid_record_does_not_fail_the_rest_of_its_batch() {
    let events = events(&["a", "b", "c"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    report(&mut order, 0, 0, Err(Code::InvalidDifferentRecord));
    report(&mut order, 1, 0, Err(Code::InvalidRecord));
    report(&mut order, 2, 0, Err(Code::InvalidDifferentRecord));
    for (index, outcome) in [(0, Ok(4)), (1, Err(Code::InvalidRecord)), (2, Ok(5))] {
        assert_eq!(send_all(&mut order), [index]);
        report(&mut order, index, 0, outcome);
    }
    let reports = order.reports(&ProducerErrors::default());
    assert!(reports[0].seen.is_accepted() && reports[2].seen.is_accepted());
    assert_eq!(error_kind(&reports[1]), Some(ErrorKind::Content));
}

#[test]
fn an_invalid_timestamp_stops_resends_to_that_topic_only() {
    let events = events(&["a", "b", "c", "d"], 10);
    let mut batch = messages(&events);
    batch[3].destination = Some("elsewhere".into());
    let mut order = start(&batch);
    send_all(&mut order);
    for index in 0..4 {
        // librdkafka reports this code for a batch with several rejected records.
        report(&mut order, index, 0, Err(Code::InvalidRecord));
    }
    assert_eq!(send_all(&mut order), [0]);
    report(&mut order, 0, 0, Err(Code::InvalidTimestamp));
    assert_eq!(send_all(&mut order), [3]);
    report(&mut order, 3, 0, Ok(7));
    let reports = order.reports(&ProducerErrors::default());
    for report in &reports[..3] {
        assert_eq!((error_kind(report), report.place), (Some(ErrorKind::Place), Scope::Destination));
    }
    assert!(reports[3].seen.is_accepted(), "{reports:?}");
}

#[test]
fn a_full_queue_keeps_the_order() {
    let events = events(&["a", "a", "a"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    let (first, _, _) = order.next().unwrap();
    order.sent(first, Instant::now());
    let (second, _, _) = order.next().unwrap();
    order.requeue(second);
    report(&mut order, 0, 0, Ok(0));
    assert_eq!(send_all(&mut order), [1, 2]);
}

#[test]
fn a_topic_error_fails_only_messages_for_that_topic() {
    let events = events(&["a", "b", "c"], 10);
    let mut batch = messages(&events);
    batch[1].destination = Some(Cow::Borrowed("nowhere"));
    let mut order = start(&batch);
    assert_eq!(order.topics(), ["orders", "nowhere"]);
    order.refuse_topic("nowhere", &SendError::new(ErrorKind::Place, "missing"));
    assert_eq!(send_all(&mut order), [0, 2]);
    assert_eq!(order.stale_topics().collect::<Vec<_>>(), ["nowhere"]);
}
