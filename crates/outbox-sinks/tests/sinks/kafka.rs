//! Tests the Kafka sink against librdkafka's mock cluster, which supports fault injection.
//!
//! The mock does not deduplicate by sequence number, so a resent message appears twice in the log.

mod order;
mod reports;

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::{Answer, Cause, Message, Sink, SinkSpec};
use outbox_store::Event;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};
use tokio::time::Instant;

use crate::common::{event, messages, refusal, soon};

const TOPIC: &str = "orders";

fn mock_cluster(brokers: i32) -> MockCluster<'static, DefaultProducerContext> {
    // A cluster starts before its sink, so it must initialise OpenSSL as the sink would. Otherwise the process can crash at exit.
    #[cfg(feature = "kafka-tls")]
    openssl_sys::init();
    MockCluster::new(brokers).unwrap()
}

/// An in-memory cluster with one topic, and the sink under test.
struct Mock {
    cluster: MockCluster<'static, DefaultProducerContext>,
    sink: Arc<dyn Sink>,
}

impl Mock {
    fn new(partitions: i32) -> Self {
        let cluster = mock_cluster(1);
        cluster.create_topic(TOPIC, partitions, 1).unwrap();
        let sink = sink(&cluster.bootstrap_servers());
        Self { cluster, sink }
    }

    /// Sends one message, so that the sink connects and caches the topic's metadata.
    async fn warm_up(&self) {
        let events = [event(1000, "warm", "0")];
        assert!(self.publish(&events, soon()).await[0].is_acked());
    }

    async fn publish(&self, events: &[Event], deadline: Instant) -> Vec<Answer> {
        self.sink.publish(&to(TOPIC, events), deadline).await
    }

    /// Publishes to a failing broker, with enough time for the sink to send every message.
    async fn time_out(&self, events: &[Event]) -> Vec<Answer> {
        self.publish(events, after(3000)).await
    }

    fn fail(&self, api: RDKafkaApiKey, errors: &[RDKafkaRespErr]) {
        self.cluster.request_errors(api, errors);
    }

    /// Returns the bodies of all records in partition 0.
    fn log(&self) -> Vec<String> {
        self.records().into_iter().map(|(_, body)| body).collect()
    }

    /// Returns the key and body of every record in partition 0.
    fn records(&self) -> Vec<(String, String)> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.cluster.bootstrap_servers())
            .set("group.id", "reader")
            .create()
            .unwrap();
        let (_, end) = consumer.fetch_watermarks(TOPIC, 0, Duration::from_secs(30)).unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(TOPIC, 0, Offset::Offset(0)).unwrap();
        consumer.assign(&partitions).unwrap();
        let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
        let mut records = Vec::new();
        while (records.len() as i64) < end {
            let message =
                match consumer.poll(Duration::from_secs(30)).expect("timed out before the end of the log") {
                    // The consumer reconnects automatically.
                    Err(KafkaError::MessageConsumption(Code::AllBrokersDown)) => continue,
                    message => message.unwrap(),
                };
            records.push((text(message.key()), text(message.payload())));
        }
        records
    }
}

fn sink(brokers: &str) -> Arc<dyn Sink> {
    sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}"}}"#))
}

fn sink_with(json: &str) -> Arc<dyn Sink> {
    serde_json::from_str::<SinkSpec>(json).unwrap().build("orders").unwrap()
}

fn to<'a>(topic: &'a str, events: &'a [Event]) -> Vec<Message<'a>> {
    let mut messages = messages(events);
    for message in &mut messages {
        message.destination = Some(Cow::Borrowed(topic));
    }
    messages
}

/// Returns events that share `key`, each with its sequence number as the body.
fn run_of(key: &str, numbers: std::ops::Range<i64>) -> Vec<Event> {
    numbers.map(|number| event(number, key, String::leak(number.to_string()))).collect()
}

/// Returns events that are all sent at once.
fn with_distinct_keys(seqs: std::ops::Range<i64>) -> Vec<Event> {
    seqs.flat_map(|seq| run_of(&format!("k{seq}"), seq..seq + 1)).collect()
}

fn after(millis: u64) -> Instant {
    Instant::now() + Duration::from_millis(millis)
}

fn causes(answers: &[Answer]) -> Vec<Option<Cause>> {
    let cause = |answer: &Answer| match answer {
        Answer::Refused(refusal) => Some(refusal.cause),
        _ => None,
    };
    answers.iter().map(cause).collect()
}

/// Returns the sequence numbers in order of first delivery, ignoring duplicates and the warm-up message.
fn first_deliveries(log: &[String]) -> Vec<i64> {
    let mut seen = HashMap::new();
    let numbers = log.iter().filter_map(|body| body.parse::<i64>().ok()).filter(|number| *number > 0);
    numbers.filter(|number| seen.insert(*number, ()).is_none()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn receipts_name_topic_partition_and_offset() {
    let mock = Mock::new(1);
    let answers = mock.publish(&run_of("a", 1..4), soon()).await;
    let receipt = |offset| Answer::Acked { receipt: Some(format!("orders/0@{offset}")) };
    assert_eq!(answers, [receipt(0), receipt(1), receipt(2)]);
    assert_eq!(mock.log(), ["1", "2", "3"]);
    mock.sink.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_enough_replicas_is_retried_within_one_publish() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS; 3]);
    let answers = mock.publish(&run_of("a", 1..21), soon()).await;
    assert!(answers.iter().all(Answer::is_acked), "{answers:?}");
    assert_eq!(first_deliveries(&mock.log()), (1..21).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exceeding_the_broker_size_limit_is_a_message_error() {
    let mut mock = Mock::new(1);
    // Both messages must share a producer batch, which the default `linger` can end after the first.
    let brokers = mock.cluster.bootstrap_servers();
    mock.sink = sink_with(&format!(r#"{{"type":"kafka","brokers":"{brokers}","linger":"1s"}}"#));
    mock.warm_up().await;
    // Reject the whole batch, then reject the first message again when it is resent on its own. Resending the
    // second message succeeds.
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE; 2]);
    let events = [event(1, "a", "1"), event(2, "b", "2")];
    let answers = mock.publish(&events, soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Message), None], "{answers:?}");
    assert!(refusal(&answers[0]).error.contains("max.message.bytes"), "{answers:?}");
    assert!(answers[1].is_acked());
    assert_eq!(first_deliveries(&mock.log()), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_over_max_message_bytes_stops_only_its_own_key() {
    let mock = Mock::new(1);
    let sink = sink_with(&format!(
        r#"{{"type":"kafka","brokers":"{}","max_message_bytes":1000}}"#,
        mock.cluster.bootstrap_servers()
    ));
    let large: &str = String::leak("9".repeat(1000));
    let events = [event(1, "a", "1"), event(2, "a", large), event(3, "a", "3"), event(4, "b", "4")];
    let answers = sink.publish(&to(TOPIC, &events), soon()).await;
    assert_eq!(causes(&answers), [None, Some(Cause::Message), None, None]);
    assert!(refusal(&answers[1]).error.contains("`max_message_bytes` = 1000"), "{answers:?}");
    assert_eq!(answers[2], Answer::Unsent);
    assert!(answers[0].is_acked() && answers[3].is_acked());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_authorization_failure_is_a_destination_error() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED]);
    let answers = mock.publish(&run_of("a", 1..2), soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Destination)]);
    assert!(refusal(&answers[0]).error.contains("permission"), "{answers:?}");

    mock.cluster.topic_error(TOPIC, RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED).unwrap();
    let answers = mock.publish(&run_of("a", 1..2), soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Destination)], "the topic lookup must fail: {answers:?}");
    mock.cluster.topic_error(TOPIC, RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR).unwrap();
    assert!(mock.publish(&run_of("a", 1..2), soon()).await[0].is_acked());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_topic_fails_fast_without_affecting_other_topics() {
    let mock = Mock::new(1);
    mock.cluster.topic_error("missing", RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART).unwrap();
    let events = [event(1, "a", "1"), event(2, "b", "2"), event(3, "c", "3")];
    let mut batch = to(TOPIC, &events);
    batch[0].destination = Some("missing".into());
    batch[1].destination = Some("not a topic".into());
    let began = Instant::now();
    let answers = mock.sink.publish(&batch, soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Destination), Some(Cause::Message), None]);
    assert!(refusal(&answers[0]).error.contains("missing does not exist"), "{answers:?}");
    assert!(answers[2].is_acked());
    assert!(began.elapsed() < Duration::from_secs(30), "must fail before the deadline");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_authorization_failure_is_a_sink_error() {
    let mock = Mock::new(1);
    mock.fail(
        RDKafkaApiKey::InitProducerId,
        &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED],
    );
    let began = Instant::now();
    // Use two keys, because a rejected message stops later messages with the same key from being sent.
    let events = [event(1, "a", "1"), event(2, "b", "2")];
    let answers = mock.publish(&events, soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Sink); 2], "{answers:?}");
    assert!(refusal(&answers[0]).error.contains("authorization"), "{answers:?}");
    assert!(began.elapsed() < Duration::from_secs(30), "must fail before the deadline");
    assert!(mock.publish(&events, soon()).await.iter().all(Answer::is_acked), "the sink must recover");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authentication_failure_is_a_sink_error() {
    let (broker, _) = rejecting_broker();
    let sink = sink_with(&format!(
        r#"{{"type":"kafka","brokers":"{broker}","sasl_mechanism":"PLAIN","sasl_username":"u","sasl_password":"hunter2"}}"#
    ));
    let events = run_of("a", 1..3);
    let began = Instant::now();
    let answers = sink.publish(&to(TOPIC, &events), soon()).await;
    assert_eq!(causes(&answers), [Some(Cause::Sink); 2], "{answers:?}");
    let error = &refusal(&answers[0]).error;
    assert!(
        error.contains("SASL") && error.contains("wrong password") && !error.contains("hunter2"),
        "{error}"
    );
    assert!(began.elapsed() < Duration::from_secs(30), "must fail before the deadline");
    for error in [sink.check(soon()).await.unwrap_err(), sink.reach(soon()).await.unwrap_err()] {
        assert!(error.contains("wrong password"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotated_password_is_used_by_the_next_batch() {
    let ((broker, _), file) = (rejecting_broker(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, "first").unwrap();
    let sink = sink_with(&format!(
        r#"{{"type":"kafka","brokers":"{broker}","sasl_mechanism":"PLAIN","sasl_username":"u","sasl_password":{{"text":"first","file":{:?}}}}}"#,
        file.path()
    ));
    let events = run_of("a", 1..2);
    for (password, answer) in [("first", "wrong password"), ("second", "the second one")] {
        std::fs::write(&file, password).unwrap();
        let answers = sink.publish(&to(TOPIC, &events), soon()).await;
        assert!(refusal(&answers[0]).error.contains(answer), "{password}: {answers:?}");
    }
}

/// Starts a fake broker that rejects every SASL PLAIN password and advertises a closed port.
///
/// It implements only the handshake and metadata requests. Returns its address and the advertised port.
fn rejecting_broker() -> (String, u16) {
    const METADATA: u16 = 3;
    const API_VERSIONS: u16 = 18;
    const SASL_HANDSHAKE: u16 = 17;
    const SASL_AUTHENTICATE: u16 = 36;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // To get a port that refuses connections, open a client socket and use its local port. No other process
    // can listen on that port while the socket is open.
    let reserved = TcpStream::connect(&address).unwrap();
    let port = reserved.local_addr().unwrap().port();
    let serve = move |mut stream: TcpStream| -> std::io::Result<()> {
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut request)?;
            let mut body = request[4..8].to_vec();
            match (u16::from_be_bytes([request[0], request[1]]), request[3]) {
                (API_VERSIONS, version) => {
                    // Always list the supported APIs in the version 0 format. If the request has a newer
                    // version, set the error code to UNSUPPORTED_VERSION (35).
                    body.extend(if version == 0 { 0u16 } else { 35 }.to_be_bytes());
                    let apis = [
                        (METADATA, 4u16),
                        (0, 7),
                        (22, 1),
                        (API_VERSIONS, 0),
                        (SASL_HANDSHAKE, 1),
                        (SASL_AUTHENTICATE, 0),
                    ];
                    body.extend((apis.len() as u32).to_be_bytes());
                    for (api, newest) in apis {
                        body.extend([api, 0, newest].iter().flat_map(|number: &u16| number.to_be_bytes()));
                    }
                }
                (METADATA, _) => {
                    body.extend(b"\0\0\0\0\0\0\0\x01\0\0\0\x07\0\x09127.0.0.1");
                    body.extend(u32::from(port).to_be_bytes());
                    body.extend(b"\xff\xff\xff\xff\0\0\0\x07\0\0\0\0");
                }
                (SASL_HANDSHAKE, _) => body.extend(b"\0\0\0\0\0\x01\0\x05PLAIN"),
                (SASL_AUTHENTICATE, _) if request.ends_with(b"second") => {
                    body.extend(b"\0\x3a\0\x0ethe second one\0\0\0\0");
                }
                (SASL_AUTHENTICATE, _) => body.extend(b"\0\x3a\0\x0ewrong password\0\0\0\0"),
                (other, _) => panic!("unexpected request {other} before authentication"),
            }
            stream.write_all(&(body.len() as u32).to_be_bytes())?;
            stream.write_all(&body)?;
        }
    };
    std::thread::spawn(move || {
        let _reserved = reserved;
        for stream in listener.incoming().flatten() {
            // `serve` returns when the client disconnects.
            std::thread::spawn(move || serve(stream));
        }
    });
    (address, port)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_producer_is_replaced_after_a_fatal_error() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    mock.fail(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER]);
    let events = run_of("a", 1..11);
    let began = Instant::now();
    let answers = mock.publish(&events, soon()).await;
    assert_eq!(causes(&answers)[0], Some(Cause::Sink), "{answers:?}");
    assert!(began.elapsed() < Duration::from_secs(30), "must fail before the deadline");
    for _ in 0..3 {
        let answers = mock.publish(&events, soon()).await;
        assert!(answers.iter().all(Answer::is_acked), "{answers:?}");
    }
    assert_eq!(first_deliveries(&mock.log()), (1..11).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_outage_is_a_sink_error_until_the_broker_recovers() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    mock.cluster.broker_down(-1).unwrap();
    let answers = mock.time_out(&with_distinct_keys(1..4)).await;
    assert_eq!(causes(&answers), [Some(Cause::Sink); 3], "{answers:?}");
    assert!(refusal(&answers[0]).silent && refusal(&answers[0]).error.contains("last error"), "{answers:?}");
    // After a timeout, the next publish looks up the topic again. That lookup also times out.
    let answers = mock.time_out(&with_distinct_keys(1..4)).await;
    assert_eq!(causes(&answers), [Some(Cause::Sink); 3], "{answers:?}");
    mock.cluster.broker_up(-1).unwrap();
    assert!(mock.publish(&run_of("a", 1..4), soon()).await.iter().all(Answer::is_acked));
    assert_eq!(first_deliveries(&mock.log()), [1, 2, 3]);
}

/// Cancelling a publish discards its unsent messages and does not affect the next batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_publish_leaves_nothing_queued() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    mock.cluster.broker_down(-1).unwrap();
    let abandoned = run_of("a", 1..51);
    let publish = mock.publish(&abandoned, soon());
    assert!(tokio::time::timeout(Duration::from_millis(300), publish).await.is_err());
    mock.cluster.broker_up(-1).unwrap();
    assert!(mock.publish(&run_of("a", 100..103), soon()).await.iter().all(Answer::is_acked));
    assert_eq!(first_deliveries(&mock.log()), [100, 101, 102]);
}

/// A batch that times out does not affect a concurrent batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_does_not_affect_a_concurrent_batch() {
    let mock = Mock::new(1);
    let (hasty, patient) = (with_distinct_keys(1..11), run_of("b", 11..21));
    // Create and connect both producers.
    tokio::join!(mock.publish(&hasty, soon()), mock.publish(&patient, soon()));
    // Both batches stay unacknowledged until the first one has timed out.
    mock.cluster.broker_down(-1).unwrap();
    let hasty = async {
        let answers = mock.publish(&hasty, after(200)).await;
        mock.cluster.broker_up(-1).unwrap();
        answers
    };
    let (patient, hasty) = tokio::join!(mock.publish(&patient, soon()), hasty);
    assert!(causes(&hasty).iter().all(|cause| *cause == Some(Cause::Sink)), "{hasty:?}");
    assert!(patient.iter().all(Answer::is_acked), "{patient:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_at_or_after_the_deadline() {
    let mock = Mock::new(1);
    mock.warm_up().await;
    let answers = mock.publish(&run_of("a", 1..4), Instant::now()).await;
    assert_eq!(answers, [Answer::Unsent, Answer::Unsent, Answer::Unsent]);
    assert_eq!(first_deliveries(&mock.log()), [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_brokers_topics_and_replication() {
    let mock = Mock::new(1);
    assert_eq!(mock.sink.reach(soon()).await, Ok(()));
    let found = mock.sink.check(soon()).await.unwrap();
    assert!(
        found.contains("1 broker, 1 topic;") && found.contains("replication factor 1: orders"),
        "{found}"
    );
}
