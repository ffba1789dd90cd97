//! Tests the Kafka sink against real brokers.

use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use outbox_schema::NewEvent;
use outbox_sinks::{Answer, Cause, Message, Progress, Scope, SendResult, SinkSpec};
use outbox_store::{Event, Payload};
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::fixture::{Engine, Fixture};
use time::OffsetDateTime;
use tokio::sync::OnceCell;
use uuid::Uuid;

use super::fidelity::Limits;
use super::{Broker, Received, consume, fidelity, missing, outage, rejected, relay_config};

const PARTITIONS: &str = "4";

/// A Kafka cluster, which is either private to one test or shared.
pub(crate) struct Cluster {
    pub(crate) brokers: String,
    replicas: usize,
    /// Extra settings for `[sinks.broker]`.
    options: &'static str,
    private: Option<Kafka>,
    /// The node to kill next.
    victim: AtomicUsize,
}

impl Cluster {
    pub(super) fn of(kafka: Kafka) -> Self {
        Self {
            brokers: kafka.brokers(),
            replicas: kafka.nodes(),
            options: "",
            private: Some(kafka),
            victim: AtomicUsize::new(0),
        }
    }

    /// Returns the single-node cluster shared by tests that do not kill brokers. Set
    /// `OUTBOX_TEST_KAFKA=host:port` to use an existing broker instead.
    pub(crate) async fn shared() -> Result<Self> {
        static ONE: OnceCell<Kafka> = OnceCell::const_new();
        let brokers = match std::env::var("OUTBOX_TEST_KAFKA") {
            Ok(brokers) => brokers,
            Err(_) => ONE.get_or_try_init(|| async { Kafka::start(1) }).await?.brokers(),
        };
        Ok(Self { brokers, replicas: 1, options: "", private: None, victim: AtomicUsize::new(0) })
    }

    pub(crate) async fn create_with(&self, topic: &str, settings: &[&str]) -> Result<()> {
        let replicas = self.replicas.to_string();
        let mut arguments = vec!["create", &self.brokers, topic, PARTITIONS, &replicas];
        arguments.extend(settings);
        consume("kafka.py", &arguments).await?;
        Ok(())
    }

    pub(super) fn private_kafka(&self) -> &Kafka {
        self.private.as_ref().expect("this test needs a private cluster")
    }
}

#[async_trait]
impl Broker for Cluster {
    fn sink(&self) -> String {
        format!("type = \"kafka\"\nbrokers = \"{}\"\n{}", self.brokers, self.options)
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.create_with(destination, &[]).await
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        consume("kafka.py", &["read", &self.brokers, destination]).await
    }

    async fn kill(&self) -> Result<()> {
        let kafka = self.private_kafka();
        kafka.kill(self.victim.load(Ordering::Relaxed) % kafka.nodes())
    }

    async fn restart(&self) -> Result<()> {
        let kafka = self.private_kafka();
        let node = self.victim.fetch_add(1, Ordering::Relaxed) % kafka.nodes();
        kafka.restart(node)
    }
}

pub(super) fn topic(name: &str) -> String {
    format!("{name}-{}", Uuid::now_v7().simple())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged() -> Result<()> {
    let compressed = Cluster { options: "compression = \"gzip\"", ..Cluster::shared().await? };
    fidelity::run(&compressed, Engine::Postgres, Limits::default()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_topic_blocks_only_its_own_keys() -> Result<()> {
    missing::run(&Cluster::shared().await?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let (cluster, topic) = (Cluster::shared().await?, topic("rejecting"));
    cluster.create_with(&topic, &["max.message.bytes=262144"]).await?;
    // With this size, the event fits a producer batch, and the next one does not fit beside it.
    rejected::run(&cluster, &topic, rejected::event(523_500)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outage_of_the_only_node() -> Result<()> {
    outage::run(&Cluster::of(Kafka::start(1)?), Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outage_of_one_node_of_three() -> Result<()> {
    outage::run(&Cluster::of(Kafka::start(3)?), Engine::Postgres).await
}

/// One message exceeds the client's size limit, and another exceeds the broker's. All other messages must be
/// delivered, including those that share a key with an oversized message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_oversized_messages_fail_and_errors_name_the_limit() -> Result<()> {
    // If a producer batch could exceed the topic's limit, later messages of the key could be written twice.
    let cluster = Cluster { options: "batch_size = 50000", ..Cluster::shared().await? };
    let topic = topic("poison");
    cluster.create_with(&topic, &["max.message.bytes=100000"]).await?;
    let mut fixture =
        Fixture::new(Engine::Postgres, relay_config(&cluster, &topic, "on_failed = \"skip\"")).await?;
    let sizes = |n: u32| match n {
        100 => 2_000_000,
        200 => 300_000,
        _ => 500,
    };
    let event = |n| NewEvent::new("Order", format!("k{}", n % 20)).bytes(vec![b'x'; sizes(n)]);
    fixture.enqueue((0..400).map(event).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(fixture.count("FAILED").await? == 2, "{} rows FAILED", fixture.count("FAILED").await?);
    ensure!(fixture.count("PUBLISHED").await? == 398, "{} rows PUBLISHED", fixture.count("PUBLISHED").await?);
    for fragment in ["%2000%bytes%max_message_bytes%", "%300%bytes%max.message.bytes%"] {
        let failed = format!(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND last_error LIKE '{fragment}'"
        );
        ensure!(
            fixture.number(&failed).await? == 1,
            "no row FAILED with {fragment}: {}",
            fixture.outbox(&["failed", "list"])?
        );
    }
    ensure!(cluster.consume(&topic).await?.len() == 398, "a message is missing or duplicated");
    Ok(())
}

/// If a topic's size limit is below `batch_size`, the broker can reject a whole batch. A message must become
/// a dead letter only if it exceeds the limit by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_batches_are_resent_one_message_at_a_time() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let topic = topic("narrow");
    cluster.create_with(&topic, &["max.message.bytes=5000"]).await?;
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&cluster, &topic, "")).await?;
    let event =
        |n: u32| NewEvent::new("Order", format!("k{n}")).bytes(vec![b'x'; if n == 50 { 6000 } else { 500 }]);
    fixture.enqueue((0..100).map(event).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(fixture.count("FAILED").await? == 1, "{} rows FAILED", fixture.count("FAILED").await?);
    ensure!(fixture.count("PUBLISHED").await? == 99, "{} rows PUBLISHED", fixture.count("PUBLISHED").await?);
    ensure!(cluster.consume(&topic).await?.len() == 99, "a message is missing or duplicated");
    Ok(())
}

/// Brokers reject records with future timestamps. The relay's clock is two hours ahead here, so records must
/// use the database's time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_with_a_skewed_clock_still_delivers() -> Result<()> {
    const MINUTE_MS: i128 = 60_000;
    let cluster = Cluster::shared().await?;
    let topic = topic("clock");
    cluster.create(&topic).await?;
    // With a fake clock, librdkafka's first connection can hang until the batch times out. Keep that timeout
    // short.
    let short_timeout = "publish_timeout = \"3s\"";
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&cluster, &topic, short_timeout)).await?;
    fixture.insert("a", 5).await?;
    let mut relay = fixture.relay_with_clock("relay", 7200)?;
    let timeout = Duration::from_secs(60);
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL", 5, timeout).await?;
    ensure!(fixture.count("PUBLISHED").await? == 5, "{}", relay.log());
    let now = OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000;
    for message in cluster.consume(&topic).await? {
        let stamp: i128 = message.headers["kafka-timestamp"].parse()?;
        ensure!(
            (now - MINUTE_MS..=now).contains(&stamp),
            "the timestamp is {stamp}, but the current time is {now}"
        );
    }
    relay.terminate();
    ensure!(relay.wait(timeout)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// The broker rejects the timestamp of one record in a batch. The other records are delivered. The rejection
/// is attributed to the topic, so it does not count toward `max_retries`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_record_does_not_fail_other_records() -> Result<()> {
    const COUNT: i64 = 40;
    let cluster = Cluster::shared().await?;
    let topic = topic("refused");
    cluster.create(&topic).await?;
    let options = serde_json::json!({ "type": "kafka", "brokers": cluster.brokers });
    let spec: SinkSpec = serde_json::from_value(options)?;
    let sink = spec.build("broker").map_err(anyhow::Error::msg)?;
    let payload = || Payload::Binary(vec![b'x'; 10].into());
    let event = |n| Event { payload: payload(), ..Event::bare(n, format!("k{n}")) };
    let events: Vec<Event> = (0..COUNT).map(event).collect();
    let now = OffsetDateTime::now_utc();
    let message = |event| Message {
        event,
        queue: "default",
        destination: Some(topic.as_str().into()),
        headers: Vec::new(),
        body: event.payload.bytes().cloned(),
        claimed_at: if event.seq == COUNT - 1 { now + time::Duration::hours(2) } else { now },
    };
    let batch: Vec<Message<'_>> = events.iter().map(message).collect();
    let answers = sink.publish(&batch, tokio::time::Instant::now() + Duration::from_secs(60)).await;
    let (last, others) = answers.split_last().expect("the batch is not empty");
    ensure!(others.iter().all(Answer::is_acked), "{answers:?}");
    ensure!(
        matches!(last, Answer::Refused(refusal) if refusal.cause == Cause::Destination && refusal.error.contains("clock")),
        "{last:?}"
    );
    ensure!(cluster.consume(&topic).await?.len() == others.len(), "a message is missing or duplicated");
    sink.close().await;
    Ok(())
}

/// Messages time out if their partition's only replica is on a dead node. The sink reports the timeouts for
/// those partitions only, and the healthy partitions still accept messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unavailable_partitions_are_reported_separately() -> Result<()> {
    let cluster = Cluster { replicas: 1, ..Cluster::of(Kafka::start(3)?) };
    let topic = topic("half-dead");
    cluster.create(&topic).await?;
    cluster.kill().await?;
    let options = serde_json::json!({ "type": "kafka", "brokers": cluster.brokers });
    let spec: SinkSpec = serde_json::from_value(options)?;
    let sink = spec.build("broker").map_err(anyhow::Error::msg)?;
    let events: Vec<Event> = (0..100).map(|n| Event::bare(n, format!("k{n}"))).collect();
    let message = |event| Message {
        event,
        queue: "default",
        destination: Some(topic.as_str().into()),
        headers: Vec::new(),
        body: Some("x".into()),
        claimed_at: OffsetDateTime::now_utc(),
    };
    let batch: Vec<Message<'_>> = events.iter().map(message).collect();
    let progress = Progress::new(tokio::time::Instant::now() + Duration::from_secs(30));
    let reports = sink.deliver(&batch, &progress).await;
    let scopes = |predicate: fn(&SendResult) -> bool| -> HashSet<Scope> {
        reports.iter().filter(|report| predicate(&report.seen)).map(|report| report.place).collect()
    };
    let (living, dead) =
        (scopes(SendResult::is_accepted), scopes(|seen| matches!(seen, SendResult::Silent { .. })));
    ensure!(!living.is_empty() && !dead.is_empty() && living.is_disjoint(&dead), "{reports:?}");
    ensure!(living.len() + dead.len() == PARTITIONS.parse::<usize>()?, "living {living:?}, dead {dead:?}");
    for (message, report) in batch.iter().zip(&reports) {
        ensure!(sink.place(message) == report.place, "{report:?}");
    }
    sink.close().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cloudevents_follow_the_kafka_binding() -> Result<()> {
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    for (envelope, content_type) in [
        ("cloudevents-binary", "application/json"),
        ("cloudevents-structured", "application/cloudevents+json"),
    ] {
        let cluster = Cluster::shared().await?;
        let topic = topic(envelope);
        cluster.create(&topic).await?;
        let configuration = relay_config(&cluster, &topic, "")
            .replace("type = \"kafka\"", &format!("type = \"kafka\"\nenvelope = \"{envelope}\""));
        let mut fixture = Fixture::new(Engine::Sqlite, configuration).await?;
        let event = NewEvent::new("Order", "101").event_type("OrderCreated").json_text("{\"n\": 1}");
        let id = Uuid::now_v7();
        fixture.enqueue(vec![event.id(id).header("traceparent", trace)]).await?;
        fixture.outbox(&["run", "--once"])?;
        let received = cluster.consume(&topic).await?;
        ensure!(received.len() == 1, "{} messages", received.len());
        let Received { key, headers, body, .. } = &received[0];
        ensure!(key.as_deref() == Some("101"), "key {key:?}");
        ensure!(headers["content-type"] == content_type, "{headers:?}");
        ensure!(headers["traceparent"] == trace, "{headers:?}");
        let body = body.as_deref().unwrap_or_default();
        if envelope == "cloudevents-binary" {
            ensure!(body == b"{\"n\": 1}", "{}", String::from_utf8_lossy(body));
            ensure!(headers["ce_id"] == id.to_string() && headers["ce_specversion"] == "1.0", "{headers:?}");
            ensure!(headers["ce_type"] == "OrderCreated" && headers["ce_source"] == "/Order", "{headers:?}");
            ensure!(!headers.keys().any(|name| name.starts_with("ce-")), "{headers:?}");
        } else {
            let document: serde_json::Value = serde_json::from_slice(body)?;
            ensure!(document["id"] == id.to_string() && document["data"]["n"] == 1, "{document}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_create_option_creates_a_missing_topic() -> Result<()> {
    let options = "create = true\npartitions = 3\nreplication_factor = 1";
    let cluster = Cluster { options, ..Cluster::shared().await? };
    let topic = topic("created");
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "")).await?;
    fixture.insert("a", 5).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(fixture.count("PUBLISHED").await? == 5, "{} rows PUBLISHED", fixture.count("PUBLISHED").await?);
    ensure!(cluster.consume(&topic).await?.len() == 5, "expected five messages");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_durability_risks() -> Result<()> {
    let options = "create = true\nallow_unsafe = true\nproperties = { acks = 'all', retries = 1 }";
    let cluster = Cluster { options, ..Cluster::shared().await? };
    let topic = format!("0-{}", topic("weak"));
    cluster.create_with(&topic, &["max.message.bytes=20000"]).await?;
    let fixture = Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "")).await?;
    let found = fixture.outbox(&["check"])?;
    ensure!(!found.contains("`acks`") && !found.contains("cannot be read"), "{found}");
    let order = format!("max.message.bytes is below 65536 (raise it, or lower `batch_size` to it): {topic}");
    for fragment in [
        "1 broker, ",
        "replication factor 1: ",
        &topic,
        "min.insync.replicas is 1",
        &order,
        "creates topics with one replica",
        "`retries` is unsafe",
        "durability of queue default",
    ] {
        ensure!(found.contains(fragment), "expected {fragment} in {found}");
    }
    Ok(())
}

/// On a compacted topic, events of different aggregate types can overwrite each other if their record keys
/// match.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_of_a_compacted_topic() -> Result<()> {
    let cluster = Cluster::shared().await?;
    for policy in ["compact", "delete"] {
        let topic = topic(policy);
        cluster.create_with(&topic, &[&format!("cleanup.policy={policy}")]).await?;
        let fixture = Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "")).await?;
        let found = fixture.outbox(&["check"])?;
        ensure!(found.contains(&format!("topic {topic} exists")), "{found}");
        ensure!(found.contains("it is compacted") == (policy == "compact"), "{policy}: {found}");
    }
    Ok(())
}

/// `outbox check` reports that a queue's topic is missing, even before the queue has any events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_a_missing_topic() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let topic = topic("later");
    let fixture = Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "")).await?;
    let error = fixture.outbox(&["check"]).err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(error.contains(&format!("topic {topic} does not exist")), "{error}");
    cluster.create(&topic).await?;
    let found = fixture.outbox(&["check"])?;
    ensure!(found.contains(&format!("topic {topic} exists")), "{found}");
    Ok(())
}

/// `outbox check` promptly reports an unreachable broker, including its address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_an_unreachable_broker() -> Result<()> {
    let port = outbox_tests::brokers::free_port()?;
    let unreachable_sink = format!("type = \"kafka\"\nbrokers = \"127.0.0.1:{port}\"");
    let configuration = format!(
        "[queues.default]\nsink = \"broker\"\ndestination = \"x\"\n[sinks.broker]\n{unreachable_sink}\n"
    );
    let fixture = Fixture::new(Engine::Sqlite, configuration).await?;
    let began = tokio::time::Instant::now();
    let error = fixture.outbox(&["check"]).err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(error.contains("no broker can be reached") && error.contains(&port.to_string()), "{error}");
    ensure!(began.elapsed() < Duration::from_secs(30), "the check took {:?}", began.elapsed());
    Ok(())
}
