use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use outbox_store::{Event, Payload};
use uuid::Uuid;

use super::*;
use crate::kafka::Partitioner;

const RECORDS: Records =
    Records { partitioner: Partitioner::Murmur2, batch_size: 1000, max_message_bytes: 2000 };

fn events(keys: &[&str], bytes: usize) -> Vec<Event> {
    let event = |(seq, key): (usize, &&str)| Event {
        id: Uuid::from_u128(seq as u128),
        payload: Payload::Binary(Bytes::from(vec![0; bytes])),
        ..Event::bare(seq as i64, *key)
    };
    keys.iter().enumerate().map(event).collect()
}

fn messages(events: &[Event]) -> Vec<Message<'_>> {
    let message = |event| Message {
        event,
        queue: "default",
        destination: Some(Cow::Borrowed("orders")),
        headers: Vec::new(),
        body: event.payload.bytes().cloned(),
        claimed_at: event.created_at,
    };
    events.iter().map(message).collect()
}

fn start<'m>(batch: &'m [Message<'m>]) -> Run<'m> {
    Run::new(batch, RECORDS, Instant::now())
}

/// Everything that may be sent now, sent, one after the other.
fn send_all(run: &mut Run<'_>) -> Vec<usize> {
    let mut sent = Vec::new();
    while let Some((index, _, _)) = run.next() {
        let last = run.courses.iter().map(|course| course.sent).max().unwrap();
        run.sent(index, last + Duration::from_micros(1));
        sent.push(index);
    }
    sent
}

fn report(run: &mut Run<'_>, index: usize, partition: i32, outcome: Result<i64, Code>) {
    run.report(Delivery { index, partition, outcome });
}

fn about(report: &Report) -> Option<ErrorKind> {
    match &report.seen {
        SendResult::Refused(complaint) => Some(complaint.about),
        _ => None,
    }
}

fn seen(run: Run<'_>) -> Vec<SendResult> {
    run.reports(&Ending::default()).into_iter().map(|report| report.seen).collect()
}

fn accepted(receipt: &str) -> SendResult {
    SendResult::Accepted { receipt: Some(receipt.to_owned()) }
}

#[test]
fn whole_runs_are_sent_at_once_and_answered_one_by_one() {
    let events = events(&["a", "b", "a", "b"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    assert_eq!(send_all(&mut run), [0, 1, 2, 3]);
    for index in 0..4 {
        report(&mut run, index, 0, Ok(7 + index as i64));
    }
    assert!(run.next().is_none());
    let reports = run.reports(&Ending::default());
    assert_eq!(reports[2].seen, accepted("orders/0@9"));
    assert!(reports.iter().all(|report| report.place == Scope::Partition(0)));
    assert!(reports.is_sorted_by_key(|report| report.sent));
    assert!(reports.iter().all(|report| report.seen.is_accepted()));
}

#[test]
fn an_acknowledgement_without_an_offset_is_one() {
    let events = events(&["a"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 3, Ok(-1001));
    assert_eq!(seen(run), [accepted("orders/3")]);
}

#[test]
fn what_overtook_one_of_its_key_is_not_reported() {
    let events = events(&["a", "a", "b"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 0, Err(Code::PurgeInflight));
    report(&mut run, 1, 0, Ok(1));
    report(&mut run, 2, 0, Ok(2));
    let reports = run.reports(&Ending::default());
    assert_eq!(reports[1].seen, SendResult::Unsent, "it is sent again behind the one it overtook");
    assert!(reports[2].seen.is_accepted(), "another key");
}

/// Where FAILED rows block their key, what overtook one must come again behind it.
#[test]
fn what_overtook_a_refused_message_is_not_reported_either() {
    let events = events(&["a", "a"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 0, Err(Code::InvalidTopic));
    report(&mut run, 1, 0, Ok(1));
    let reports = run.reports(&Ending::default());
    assert_eq!(about(&reports[0]), Some(ErrorKind::Message));
    assert_eq!(reports[1].seen, SendResult::Unsent);
}

#[test]
fn an_acknowledgement_without_an_offset_before_one_with_it_is_not_believed() {
    let events = events(&["a", "a", "b", "c"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    for (index, partition, offset) in [(0, 0, -1001), (1, 0, 5), (2, 0, 6), (3, 1, -1001)] {
        report(&mut run, index, partition, Ok(offset));
    }
    // The second of the key comes again behind the first; the other partition has nothing that speaks against it.
    assert_eq!(
        seen(run),
        [SendResult::Unsent, SendResult::Unsent, accepted("orders/0@6"), accepted("orders/1")]
    );
}

#[test]
fn silence_is_reported_with_its_partition_and_blames_nobody() {
    let events = events(&["a", "b", "c"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 3, Err(Code::PurgeInflight));
    report(&mut run, 1, -1, Err(Code::PurgeQueue));
    run.give_up();
    let reports = run.reports(&Ending { fatal: None, trouble: Some("refused".to_owned()) });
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
fn a_topic_that_takes_tombstones_alone_is_to_blame_for_what_it_refuses() {
    for (body, expected) in
        [(None, ErrorKind::Place), (Some(Bytes::from_static(b"taken")), ErrorKind::Content)]
    {
        let events = events(&["a", "b"], 10);
        let mut batch = messages(&events);
        batch[0].body = body;
        let mut run = start(&batch);
        send_all(&mut run);
        report(&mut run, 0, 0, Ok(1));
        report(&mut run, 1, 0, Err(Code::InvalidRecord));
        assert_eq!(send_all(&mut run), [1], "refused in company it is tried alone");
        report(&mut run, 1, 0, Err(Code::InvalidRecord));
        assert_eq!(about(&run.reports(&Ending::default())[1]), Some(expected));
    }
}

#[test]
fn after_a_fatal_error_the_sink_is_to_blame() {
    let events = events(&["a", "b"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 0, Err(Code::PurgeQueue));
    run.give_up();
    for report in run.reports(&Ending { fatal: Some("Fatal error: broken".to_owned()), trouble: None }) {
        assert!(
            matches!(report.seen, SendResult::Refused(c) if c.about == ErrorKind::Sink && c.error.contains("broken"))
        );
    }
}

#[test]
fn a_message_that_travels_alone_is_answered_before_the_next_of_its_key() {
    let mut events = events(&["a", "b", "a", "a"], 10);
    events[0].payload = Payload::Binary(Bytes::from(vec![0; 1000]));
    let batch = messages(&events);
    let mut run = start(&batch);
    assert_eq!(send_all(&mut run), [0, 1]);
    report(&mut run, 0, 0, Ok(0));
    assert_eq!(send_all(&mut run), [2, 3]);

    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 0, Err(Code::MessageSizeTooLarge));
    assert_eq!(send_all(&mut run), [0; 0], "the rest of the key waits for a verdict");
    report(&mut run, 1, 0, Ok(0));
    let reports = run.reports(&Ending::default());
    assert_eq!(about(&reports[0]), Some(ErrorKind::Message));
    assert!(reports[2..].iter().all(|report| report.seen == SendResult::Unsent));
}

#[test]
fn a_message_refused_for_its_size_in_company_is_tried_alone() {
    let events = events(&["a", "b", "b"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    for index in 0..3 {
        report(&mut run, index, 0, Err(Code::MessageSizeTooLarge));
    }
    assert_eq!(send_all(&mut run), [0]);
    report(&mut run, 0, 0, Err(Code::MessageSizeTooLarge));
    assert_eq!(send_all(&mut run), [1]);
    report(&mut run, 1, 0, Ok(4));
    assert_eq!(send_all(&mut run), [2]);
    report(&mut run, 2, 0, Ok(5));
    let reports = run.reports(&Ending::default());
    assert_eq!(about(&reports[0]), Some(ErrorKind::Message));
    assert!(reports[1].seen.is_accepted() && reports[2].seen.is_accepted());
}

#[test]
fn of_a_batch_with_an_invalid_record_the_others_are_delivered() {
    let events = events(&["a", "b", "c"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    send_all(&mut run);
    report(&mut run, 0, 0, Err(Code::InvalidDifferentRecord));
    report(&mut run, 1, 0, Err(Code::InvalidRecord));
    report(&mut run, 2, 0, Err(Code::InvalidDifferentRecord));
    for (index, outcome) in [(0, Ok(4)), (1, Err(Code::InvalidRecord)), (2, Ok(5))] {
        assert_eq!(send_all(&mut run), [index]);
        report(&mut run, index, 0, outcome);
    }
    let reports = run.reports(&Ending::default());
    assert!(reports[0].seen.is_accepted() && reports[2].seen.is_accepted());
    assert_eq!(about(&reports[1]), Some(ErrorKind::Content));
}

#[test]
fn a_topic_that_does_not_take_the_records_time_is_not_asked_again_and_others_are() {
    let events = events(&["a", "b", "c", "d"], 10);
    let mut batch = messages(&events);
    batch[3].destination = Some("elsewhere".into());
    let mut run = start(&batch);
    send_all(&mut run);
    for index in 0..4 {
        // What librdkafka makes of a batch with several refused records.
        report(&mut run, index, 0, Err(Code::InvalidRecord));
    }
    assert_eq!(send_all(&mut run), [0]);
    report(&mut run, 0, 0, Err(Code::InvalidTimestamp));
    assert_eq!(send_all(&mut run), [3]);
    report(&mut run, 3, 0, Ok(7));
    let reports = run.reports(&Ending::default());
    for report in &reports[..3] {
        assert_eq!((about(report), report.place), (Some(ErrorKind::Place), Scope::Destination));
    }
    assert!(reports[3].seen.is_accepted(), "{reports:?}");
}

#[test]
fn a_full_queue_keeps_the_order() {
    let events = events(&["a", "a", "a"], 10);
    let batch = messages(&events);
    let mut run = start(&batch);
    let (first, _, _) = run.next().unwrap();
    run.sent(first, Instant::now());
    let (second, _, _) = run.next().unwrap();
    run.put_back(second);
    report(&mut run, 0, 0, Ok(0));
    assert_eq!(send_all(&mut run), [1, 2]);
}

#[test]
fn a_topic_that_is_refused_costs_only_its_own_messages() {
    let events = events(&["a", "b", "c"], 10);
    let mut batch = messages(&events);
    batch[1].destination = Some(Cow::Borrowed("nowhere"));
    let mut run = start(&batch);
    assert_eq!(run.topics(), ["orders", "nowhere"]);
    run.refuse_topic("nowhere", &SendError::new(ErrorKind::Place, "missing"));
    assert_eq!(send_all(&mut run), [0, 2]);
    assert_eq!(run.doubtful_topics().collect::<Vec<_>>(), ["nowhere"]);
}
