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
    has_acks: true,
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
    SendOrder::new(batch, RECORDS, true, Instant::now())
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

/// Starts a batch whose first message is acknowledged, so that the others of its key can follow each other.
fn start_confirmed<'m>(batch: &'m [Message<'m>], records: RecordSettings) -> SendOrder<'m> {
    let mut order = SendOrder::new(batch, records, true, Instant::now());
    assert_eq!(send_all(&mut order)[0], 0);
    report(&mut order, 0, 0, Ok(0));
    order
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
fn a_key_is_pipelined_after_its_first_acknowledgement() {
    let events = events(&["a", "b", "a", "b", "a", "b"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    assert_eq!(send_all(&mut order), [0, 1]);
    report(&mut order, 0, 0, Ok(7));
    report(&mut order, 1, 0, Ok(8));
    assert_eq!(send_all(&mut order), [2, 3, 4, 5]);
    for index in 2..6 {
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
fn an_unordered_batch_is_sent_at_once_and_a_failure_stops_nothing() {
    let events = events(&["a", "a", "a"], 900);
    let batch = messages(&events);
    let mut order = SendOrder::new(&batch, RECORDS, false, Instant::now());
    assert_eq!(send_all(&mut order), [0, 1, 2]);
    report(&mut order, 0, 0, Err(Code::InvalidMessageSize));
    report(&mut order, 1, 0, Ok(1));
    report(&mut order, 2, 0, Ok(2));
    assert_eq!(results(order)[1..], [accepted("orders/0@1"), accepted("orders/0@2")]);
}

#[test]
fn a_message_that_overtook_a_failed_one_is_reported_as_unsent() {
    for code in [Code::PurgeInflight, Code::InvalidMessageSize] {
        let events = events(&["a", "a", "a", "b"], 10);
        let batch = messages(&events);
        let mut order = start_confirmed(&batch, RECORDS);
        assert_eq!(send_all(&mut order), [1, 2]);
        report(&mut order, 1, 0, Err(code));
        report(&mut order, 2, 0, Ok(1));
        report(&mut order, 3, 0, Ok(2));
        assert_eq!(results(order)[2..], [SendResult::Unsent, accepted("orders/0@2")]);
    }
}

#[test]
fn an_ack_without_an_offset_is_ignored_if_a_later_ack_has_an_offset() {
    let events = events(&["a", "a", "b", "c"], 10);
    let batch = messages(&events);
    let mut order = start(&batch);
    send_all(&mut order);
    for (index, partition, offset) in [(0, 0, -1001), (2, 0, 6), (3, 1, -1001)] {
        report(&mut order, index, partition, Ok(offset));
    }
    assert_eq!(send_all(&mut order), [0; 0], "message 1 must not follow one that may be lost");
    // Message 3 also has no offset, but counts as accepted because its partition has no later write.
    assert_eq!(
        results(order),
        [SendResult::Unsent, SendResult::Unsent, accepted("orders/0@6"), accepted("orders/1")]
    );
}

#[test]
fn a_message_follows_another_only_while_its_topic_has_64_kib_in_flight() {
    let events = events(&["a"; 12], 10_000);
    let batch = messages(&events);
    let mut order = start_confirmed(&batch, RecordSettings { batch_size: 512 << 10, ..RECORDS });
    assert_eq!(send_all(&mut order), [1, 2, 3, 4, 5, 6, 7]);
    report(&mut order, 1, 0, Ok(1));
    assert_eq!(send_all(&mut order), [8]);
}

#[test]
fn a_topic_that_has_rejected_a_batch_gets_one_message_of_a_key_at_a_time() {
    let events = events(&["a"; 4], 10);
    let batch = messages(&events);
    let mut order = start_confirmed(&batch, RECORDS);
    send_all(&mut order);
    assert_eq!(order.rejecting_topics().count(), 0);
    report(&mut order, 1, 0, Err(Code::InvalidRecord));
    assert_eq!(order.rejecting_topics().collect::<Vec<_>>(), ["orders"]);

    let mut order = start(&batch);
    order.expect_rejections("orders");
    for index in 0..4 {
        assert_eq!(send_all(&mut order), [index]);
        report(&mut order, index, 0, Ok(index as i64));
    }
}

#[test]
fn each_change_of_topic_needs_a_new_acknowledgement() {
    let events = events(&["a"; 5], 10);
    let mut batch = messages(&events);
    batch[2].destination = Some("returns".into());
    let mut order = start(&batch);
    for index in 0..5 {
        assert_eq!(send_all(&mut order), [index]);
        report(&mut order, index, 0, Ok(index as i64));
    }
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
    for index in 0..2 {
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
    let events = events(&["a"; 4], 10);
    let batch = messages(&events);
    let mut order = start_confirmed(&batch, RECORDS);
    let (first, _, _) = order.next().unwrap();
    order.sent(first, Instant::now());
    let (second, _, _) = order.next().unwrap();
    order.requeue(second);
    report(&mut order, 1, 0, Ok(1));
    assert_eq!(send_all(&mut order), [2, 3]);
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

#[test]
fn a_bad_topic_stops_only_the_later_messages_of_its_key() {
    // A missing or denied topic is an error of the destination, and an invalid name is one of the event.
    for kind in [ErrorKind::Place, ErrorKind::Message] {
        let events = events(&["a"; 3], 10);
        let mut batch = messages(&events);
        batch[1].destination = Some(Cow::Borrowed("nowhere"));
        let mut order = start(&batch);
        let error = SendError::new(kind, "bad topic");
        order.refuse_topic("nowhere", &error);
        assert_eq!(send_all(&mut order), [0]);
        report(&mut order, 0, 0, Ok(0));
        assert_eq!(send_all(&mut order), [0; 0]);
        assert_eq!(results(order), [accepted("orders/0@0"), SendResult::Refused(error), SendResult::Unsent]);
    }
}

#[test]
fn a_suspect_is_resent_although_a_later_message_of_its_key_has_failed() {
    let events = events(&["a"; 3], 10);
    let batch = messages(&events);
    let mut order = start_confirmed(&batch, RECORDS);
    let (first, _, _) = order.next().unwrap();
    order.sent(first, Instant::now());
    let (second, _, _) = order.next().unwrap();
    order.enqueue_failed(second, Code::MessageSizeTooLarge);
    report(&mut order, 1, 0, Err(Code::MessageSizeTooLarge));
    assert_eq!(send_all(&mut order), [1]);
}
