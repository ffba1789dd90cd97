//! Tests the Kafka sink's per-message reports, including misleading acknowledgements and rejections.

use outbox_sinks::classify::{Classifier, FailureClass, Finding};
use outbox_sinks::{ErrorKind, Progress, Report, Scope, SendResult};

use super::*;

/// The time that the sink has to get several requests in flight.
const ROUND_TRIP_TIME: Duration = Duration::from_secs(2);

/// Returns a sink whose batch size is so small that each `padded_events` message needs its own request.
fn request_by_request(mock: &Mock) -> Arc<dyn Sink> {
    let brokers = mock.cluster.bootstrap_servers();
    sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}","batch_size":900}}"#))
}

/// Returns events with 600-byte bodies that start with their sequence numbers.
fn padded_events(keys: &[&str]) -> Vec<Event> {
    let body = |number: usize| -> &'static str { String::leak(format!("{number:0<600}")) };
    keys.iter().zip(1..).map(|(key, number)| event(number as i64, key, body(number))).collect()
}

fn error_kinds(reports: &[Report]) -> Vec<Option<ErrorKind>> {
    let about = |report: &Report| match &report.seen {
        SendResult::Refused(complaint) => Some(complaint.about),
        _ => None,
    };
    reports.iter().map(about).collect()
}

/// Two requests are in flight. The first fails with a transient error, and the second succeeds. librdkafka
/// then wrongly reports both as delivered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_reported_as_accepted_are_stored_in_the_topic() {
    let mock = Mock::new(1);
    let sink = request_by_request(&mock);
    let events = padded_events(&["a", "b", "c", "d", "e"]);
    mock.cluster.broker_round_trip_time(-1, ROUND_TRIP_TIME).unwrap();
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION]);
    let reports = sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await;
    mock.cluster.broker_round_trip_time(-1, Duration::ZERO).unwrap();
    let log = mock.log();
    for (event, report) in events.iter().zip(&reports) {
        let body = std::str::from_utf8(event.payload.bytes().unwrap()).unwrap();
        assert!(!report.seen.is_accepted() || log.iter().any(|written| written == body), "{reports:?}");
    }
    assert!(reports.iter().any(|report| report.seen == SendResult::Unsent), "{reports:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_message_overtakes_a_rejected_one_of_its_key() {
    let (refused, taken) =
        (RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_RECORD, RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR);
    let mock = Mock::new(1);
    let sink = request_by_request(&mock);
    mock.cluster.broker_round_trip_time(-1, ROUND_TRIP_TIME).unwrap();
    // The third response rejects the first message again when the sink resends it on its own.
    mock.fail(RDKafkaApiKey::Produce, &[refused, taken, refused]);
    let reports = sink.deliver(&to(TOPIC, &padded_events(&["a", "a", "b"])), &Progress::new(soon())).await;
    mock.cluster.broker_round_trip_time(-1, Duration::ZERO).unwrap();
    assert!(mock.log().iter().map(|body| &body[..1]).eq(["3"]), "only the other key may be written");
    assert_eq!(error_kinds(&reports), [Some(ErrorKind::Content), None, None], "{reports:?}");
    assert_eq!(reports[1].seen, SendResult::Unsent);
    assert!(reports[2].seen.is_accepted(), "{reports:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejecting_every_record_is_a_destination_error() {
    let mut mock = Mock::new(1);
    // The mock fails a number of requests, so the producer must not split a batch into two.
    let brokers = mock.cluster.bootstrap_servers();
    mock.sink = sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}","linger":"1s"}}"#));
    mock.warm_up().await;
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_RECORD; 4]);
    let events = [event(1, "a", "1"), event(2, "b", "2"), event(3, "c", "3")];
    let reports = mock.sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await;
    let findings = Classifier::default().judge(&to(TOPIC, &events), reports);
    assert!(findings.iter().all(|finding| finding.fault() == Some(FailureClass::Place)), "{findings:?}");
    // Reject the whole batch, then reject the first message again when it is resent on its own.
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_RECORD; 2]);
    let reports = mock.sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await;
    assert_eq!(error_kinds(&reports), [Some(ErrorKind::Content), None, None], "{reports:?}");
    assert!(reports[1].seen.is_accepted() && reports[2].seen.is_accepted(), "{reports:?}");
}

/// A broker that has just started may wrongly report a topic as missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lookup_is_retried_when_a_known_topic_goes_missing() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    let events = run_of("a", 1..2);
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED]);
    assert_eq!(
        error_kinds(&mock.sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await),
        [Some(ErrorKind::Place)]
    );
    mock.cluster.topic_error(TOPIC, RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART).unwrap();
    let began = Instant::now();
    let reports = mock.sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await;
    assert!(
        matches!(&reports[0].seen, SendResult::Refused(it) if it.error.contains("does not exist")),
        "{reports:?}"
    );
    assert!(began.elapsed() >= Duration::from_secs(2), "the lookup stopped after only {:?}", began.elapsed());
    mock.cluster.topic_error(TOPIC, RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR).unwrap();
    assert!(mock.sink.deliver(&to(TOPIC, &events), &Progress::new(soon())).await[0].seen.is_accepted());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_after_a_stop() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    let progress = Progress::new(soon());
    progress.stop();
    let reports = mock.sink.deliver(&to(TOPIC, &run_of("a", 1..3)), &progress).await;
    assert!(reports.iter().all(|report| report.seen == SendResult::Unsent), "{reports:?}");
    assert_eq!(first_deliveries(&mock.log()), [0; 0]);
}

/// Messages for a partition without a leader time out. Messages for the other partitions are accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leaderless_partition_times_out() {
    let mock = Mock::new(4);
    mock.warm_up().await;
    mock.cluster.partition_leader(TOPIC, 2, None).unwrap();
    let keys: Vec<String> = (0..40).map(|key| key.to_string()).collect();
    let events: Vec<Event> = keys.iter().zip(1..).map(|(key, number)| event(number, key, "x")).collect();
    let batch = to(TOPIC, &events);
    // Use a new sink, which has no cached metadata.
    let sink = sink(&mock.cluster.bootstrap_servers());
    let reports = sink.deliver(&batch, &Progress::new(after(10_000))).await;
    for (message, report) in batch.iter().zip(&reports) {
        let is_dead = report.place == Scope::Partition(2);
        assert_eq!(sink.place(message), report.place);
        assert_eq!(matches!(report.seen, SendResult::Silent { .. }), is_dead, "{report:?}");
        assert!(is_dead || report.seen.is_accepted(), "{report:?}");
    }
    assert!(reports.iter().any(|report| report.place == Scope::Partition(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_predicted_partition_matches_librdkafka() {
    let mock = Mock::new(7);
    let brokers = mock.cluster.bootstrap_servers();
    let keys: Vec<String> =
        (0..200_usize).map(|n| "aé漢🦀".chars().cycle().skip(n % 5).take(n).collect()).collect();
    let events: Vec<Event> = keys.iter().zip(1..).map(|(key, number)| event(number, key, "x")).collect();
    let batch = to(TOPIC, &events);
    for partitioner in ["murmur2", "consistent", "fnv1a"] {
        let sink =
            sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}","partitioner":"{partitioner}"}}"#));
        assert_eq!(sink.place(&batch[0]), Scope::Destination, "the partition is unknown before the lookup");
        let reports = sink.deliver(&batch, &Progress::new(soon())).await;
        for (message, report) in batch.iter().zip(&reports) {
            // Partitioners other than murmur2 may assign an empty key to any partition.
            if partitioner == "murmur2" || !message.event.aggregate_id.is_empty() {
                assert_eq!(
                    sink.place(message),
                    report.place,
                    "{partitioner}: {}",
                    message.event.aggregate_id
                );
            }
        }
    }
}

/// When a broker stops responding, the producer fails over to the partition's new leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_fails_over_from_an_unresponsive_broker() {
    let cluster = mock_cluster(2);
    cluster.create_topic(TOPIC, 1, 2).unwrap();
    cluster.partition_leader(TOPIC, 0, Some(1)).unwrap();
    let brokers = cluster.bootstrap_servers();
    let sink = sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}","request_timeout":"1s"}}"#));
    assert!(sink.deliver(&to(TOPIC, &run_of("a", 1..2)), &Progress::new(soon())).await[0].seen.is_accepted());
    cluster.broker_round_trip_time(1, Duration::from_secs(600)).unwrap();
    cluster.partition_leader(TOPIC, 0, Some(2)).unwrap();
    let reports = sink.deliver(&to(TOPIC, &run_of("a", 2..4)), &Progress::new(soon())).await;
    assert!(reports.iter().all(|report| report.seen.is_accepted()), "{reports:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_unreachable_advertised_addresses() {
    let (broker, port) = rejecting_broker();
    let (sink, expected) = (sink(&broker), format!("broker 7 at 127.0.0.1:{port} "));
    for error in [sink.check(after(10_000)).await.unwrap_err(), sink.reach(after(10_000)).await.unwrap_err()]
    {
        assert!(error.contains(&expected) && error.contains("`advertised.listeners`"), "{error}");
    }
}

/// librdkafka reports a repeated connection error only once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_check_still_names_the_cause() {
    let sink = sink("127.0.0.1:1");
    for timeout in [3000, 1000, 500] {
        let error = sink.reach(after(timeout)).await.unwrap_err();
        assert!(error.contains("127.0.0.1:1"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_credentials_are_an_authentication_error() {
    let (broker, _) = rejecting_broker();
    let sink = || {
        sink_with(&format!(
            r#"{{"type":"kafka","brokers":"{broker}","sasl_mechanism":"PLAIN","sasl_username":"u","sasl_password":"p"}}"#
        ))
    };
    let reports = sink().deliver(&to(TOPIC, &run_of("a", 1..2)), &Progress::new(soon())).await;
    assert_eq!(error_kinds(&reports), [Some(ErrorKind::Authentication)], "{reports:?}");
    let internal = || sink().into_internal();
    assert_eq!(internal().check_health(soon()).await.unwrap_err().about, ErrorKind::Authentication);
    assert_eq!(internal().reach(soon()).await.unwrap_err().about, ErrorKind::Authentication);
}

/// Returns the class of an event's second timeout, with a delivery of another event in between.
async fn class_of_repeated_timeout(start_fault: fn(&Mock), end_fault: fn(&Mock)) -> Option<FailureClass> {
    let mock = Mock::new(1);
    let mut classifier = Classifier::default();
    let mut send = async |number, deadline| {
        let events = [event(number, &number.to_string(), "x")];
        let batch = to(TOPIC, &events);
        let reports = mock.sink.deliver(&batch, &Progress::new(deadline)).await;
        classifier.judge(&batch, reports).remove(0)
    };
    let mut class = None;
    for other in [2, 3] {
        assert!(matches!(send(other, soon()).await, Finding::Accepted { .. }));
        start_fault(&mock);
        let finding = send(1, after(2000)).await;
        assert!(matches!(&finding, Finding::Refused(failure) if failure.silent), "{finding:?}");
        class = finding.fault();
        end_fault(&mock);
    }
    class
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_caught_in_two_outages_uses_no_attempt() {
    let class = class_of_repeated_timeout(
        |mock| mock.cluster.broker_down(1).unwrap(),
        |mock| mock.cluster.broker_up(1).unwrap(),
    );
    assert_eq!(class.await, Some(FailureClass::Nobody));
}

/// A broker closes the connection if a request exceeds its `socket.request.max.bytes`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_keeps_closing_the_connection_uses_an_attempt() {
    let class = class_of_repeated_timeout(
        |mock| mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT; 100]),
        |mock| mock.cluster.clear_request_errors(RDKafkaApiKey::Produce),
    );
    assert_eq!(class.await, Some(FailureClass::Attempt));
}
