//! Tests the RabbitMQ sink against real servers.
#![allow(clippy::print_stderr)] // Tests print their statistics.

mod options;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_schema::NewEvent;
use outbox_sinks::{Answer, Cause, ErrorKind, Message, Progress, Report, SendResult, Sink, SinkSpec};
use outbox_store::{Event, Payload, RowRef};
use outbox_tests::brokers::rabbitmq::{MAX_MESSAGE_BYTES, RabbitMq, Vhost, shared};
use outbox_tests::fixture::{Engine, Fixture};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Broker, Received, consume, fidelity, missing, outage, rejected, relay_config, tls};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A virtual host on a RabbitMQ node, and the sink settings for it.
struct Node<'a> {
    node: &'a RabbitMq,
    vhost: Vhost,
    /// Whether destinations are exchanges instead of queues. Each exchange is bound to a queue of the same
    /// name.
    exchanges: bool,
    /// Extra settings for `[sinks.broker]`.
    extra: &'static str,
}

impl<'a> Node<'a> {
    fn new(node: &'a RabbitMq) -> Self {
        Self { node, vhost: node.vhost(), exchanges: false, extra: "" }
    }

    async fn run(&self, arguments: &[&str]) -> Result<Vec<Received>> {
        let url = self.vhost.url();
        let mut all = vec![url.as_str()];
        all.extend(arguments);
        consume("rabbitmq.py", &all).await
    }

    /// Builds a sink that the test calls directly, without a relay.
    fn direct(&self) -> Result<Arc<dyn Sink>> {
        direct(&self.vhost.url())
    }
}

fn direct(url: &str) -> Result<Arc<dyn Sink>> {
    with_options(serde_json::json!({ "type": "rabbitmq", "url": url }))
}

fn with_options(options: serde_json::Value) -> Result<Arc<dyn Sink>> {
    let spec: SinkSpec = serde_json::from_value(options)?;
    spec.build("broker").map_err(anyhow::Error::msg)
}

#[async_trait]
impl Broker for Node<'_> {
    fn sink(&self) -> String {
        format!("type = \"rabbitmq\"\nurl = \"{}\"\n{}", self.vhost.url(), self.extra)
    }

    fn destination(&self, name: &str) -> String {
        if self.exchanges { format!("/exchanges/{name}/order.changed") } else { name.to_owned() }
    }

    async fn create(&self, destination: &str) -> Result<()> {
        let done = match exchange_of(destination) {
            Some(exchange) => self.run(&["exchange", exchange, exchange, "order.*"]).await?,
            None => self.run(&["queue", destination]).await?,
        };
        ensure!(done.is_empty(), "creating a destination should not return messages");
        Ok(())
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        self.run(&["consume", exchange_of(destination).unwrap_or(destination)]).await
    }

    async fn kill(&self) -> Result<()> {
        self.node.kill()
    }

    async fn restart(&self) -> Result<()> {
        tokio::task::block_in_place(|| self.node.restart())
    }
}

fn exchange_of(destination: &str) -> Option<&str> {
    destination.strip_prefix("/exchanges/").and_then(|rest| rest.split('/').next())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged_in_a_queue() -> Result<()> {
    fidelity::run(&Node::new(shared()), Engine::Postgres, fidelity::Limits::default()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged_through_an_exchange() -> Result<()> {
    let node = Node { exchanges: true, ..Node::new(shared()) };
    // The exchange name differs from the routing key, and receipts must contain both.
    fidelity::run(&ViaExchange(node), Engine::Sqlite, fidelity::Limits::default()).await
}

/// A [`Node`] whose destinations are routing keys on the exchange `orders`.
struct ViaExchange<'a>(Node<'a>);

#[async_trait]
impl Broker for ViaExchange<'_> {
    fn sink(&self) -> String {
        // A destination without an `/exchanges/` or `/queues/` prefix is a routing key on this exchange.
        format!("{}\nexchange = \"orders\"", self.0.sink())
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.0.run(&["exchange", "orders", "orders", destination]).await.map(|_| ())
    }

    async fn consume(&self, _destination: &str) -> Result<Vec<Received>> {
        self.0.consume("orders").await
    }

    async fn kill(&self) -> Result<()> {
        self.0.kill().await
    }

    async fn restart(&self) -> Result<()> {
        self.0.restart().await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_the_broker_is_killed() -> Result<()> {
    let node = RabbitMq::start()?;
    outage::run(&Node::new(&node), Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_exchange_blocks_only_its_own_keys() -> Result<()> {
    missing::run(&Node { exchanges: true, ..Node::new(shared()) }, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let broker = Node::new(shared());
    let destination = broker.destination("rejecting");
    broker.create(&destination).await?;
    rejected::run(&broker, &destination, rejected::event(MAX_MESSAGE_BYTES)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_a_private_ca_and_a_client_certificate() -> Result<()> {
    let node = Node::new(shared());
    let (url, files) = node.node.tls(&node.vhost);
    let sink = format!("type = \"rabbitmq\"\nurl = \"{url}\"");
    tls::run(&node, &sink, files).await?;

    let file = |name: &str| files.join(name).display().to_string();
    let (ca, cert, key) = (file("ca.crt"), file("client.crt"), file("client.key"));
    let wrong_password = format!(
        "[queues.default]\nsink = \"broker\"\ndestination = \"orders\"\n[sinks.broker]\n{sink}\npassword = \"x\"\n\
         ca_file = \"{ca}\"\ncert_file = \"{cert}\"\nkey_file = \"{key}\"\n"
    );
    let check = Fixture::new(Engine::Sqlite, wrong_password).await?.outbox(&["check"]);
    let output = check.err().context("`outbox check` should have failed")?.to_string();
    ensure!(output.contains("add ?auth_mechanism=external to `url`"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_invalid_events_become_dead_letters() -> Result<()> {
    let node = Node::new(shared());
    node.create("good").await?;
    let mut fixture =
        Fixture::new(Engine::Postgres, relay_config(&node, "good", "on_failed = \"skip\"")).await?;
    let poisons = [
        NewEvent::new("Order", "oversize").bytes(vec![b'x'; MAX_MESSAGE_BYTES + 1]),
        NewEvent::new("Order", "long-key").json_text("{}").destination("k".repeat(256)),
        NewEvent::new("Order", "carbon-copy").json_text("{}").header("CC", "another"),
        NewEvent::new("Order", "no-address").json_text("{}").destination("/exchanges/a/b/c"),
    ];
    let keys: Vec<String> = ["oversize", "long-key", "carbon-copy", "no-address"].map(str::to_owned).to_vec();
    let good = |key: &str| NewEvent::new("Order", key).json_text("{\"good\": true}");
    let mut events: Vec<NewEvent> = (0..40).map(|n| good(&format!("innocent{}", n % 10))).collect();
    events.extend(poisons);
    events.extend(keys.iter().map(|key| good(key)));
    fixture.enqueue(events).await?;
    let mut relay = fixture.relay("relay")?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL", 0, TIMEOUT).await?;
    for (key, fragment) in [
        ("oversize", "message size"),
        ("long-key", "routing key has 256 bytes"),
        ("carbon-copy", "CC"),
        ("no-address", "%2F"),
    ] {
        let failed = format!(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND aggregate_id = '{key}' AND strpos(last_error, '{fragment}') > 0"
        );
        let found = fixture.number(&failed).await?;
        ensure!(found == 1, "{key} is not FAILED with {fragment}: {}", relay.log());
    }
    ensure!(fixture.count("FAILED").await? == 4, "expected only the four invalid events to fail");
    ensure!(fixture.count("PUBLISHED").await? == 44, "a valid event was not published");
    ensure!(node.consume("good").await?.len() == 44, "a valid event is missing or duplicated");
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// If no message in a batch can be routed, the failure is attributed to the destination. The events wait, and
/// the failure does not count toward `max_retries`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unroutable_events_wait_for_their_queue() -> Result<()> {
    let node = Node::new(shared());
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&node, "late", RETRY)).await?;
    fixture.insert("a", 5).await?;
    let mut relay = fixture.relay("relay")?;
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 1, TIMEOUT).await?;
    ensure!(
        fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0,
        "an event's retry_count increased"
    );
    let warning = relay.wait_for_log("/queues/late is unroutable", TIMEOUT).await?;
    ensure!(!warning.contains("\\\"n\\\""), "a payload is in the log: {warning}");
    node.create("late").await?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 5, TIMEOUT).await?;
    in_order(&node.consume("late").await?, 5)?;
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

const RETRY: &str =
    "retry = { initial = \"100ms\", factor = 1.5, max = \"500ms\", jitter = 0.2 }\nbatch = 20";

/// Checks that there are `count` messages, and that each key's messages are in `seq` order.
fn in_order(received: &[Received], count: usize) -> Result<()> {
    let mut last: HashMap<&str, i64> = HashMap::new();
    for message in received {
        let key = message.key.as_deref().context("the message has no key")?;
        let seq: i64 =
            message.headers.get("outbox-seq").context("the message has no outbox-seq header")?.parse()?;
        ensure!(
            last.insert(key, seq).is_none_or(|last| last < seq),
            "key {key}: seq {seq} arrived out of order"
        );
    }
    ensure!(received.len() == count, "{} messages instead of {count}", received.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_declares_missing_queues_and_exchanges() -> Result<()> {
    let node = Node { extra: "create = true\nqueue_type = \"classic\"", ..Node::new(shared()) };
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&node, "made", RETRY)).await?;
    let event = |n: i32| NewEvent::new("Order", format!("k{n}")).json_text("{}");
    fixture.enqueue((0..10).map(event).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    in_order(&node.consume("made").await?, 10)?;
    // A newly created exchange has no queue, so its events wait until a queue is bound to it.
    fixture.enqueue(vec![event(1).destination("/exchanges/made-too/k")]).await?;
    let mut relay = fixture.relay("relay")?;
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 1, TIMEOUT).await?;
    node.run(&["exchange", "made-too", "bound", "k"]).await?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 11, TIMEOUT).await?;
    in_order(&node.consume("bound").await?, 1)?;
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// A full queue nacks messages. A nack does not count toward `max_retries`, and later events with the same
/// key must not overtake the nacked event.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_for_a_full_queue_and_stay_in_order() -> Result<()> {
    let node = Node::new(shared());
    node.run(&["queue", "small", r#"{"x-max-length": 10, "x-overflow": "reject-publish"}"#]).await?;
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&node, "small", RETRY)).await?;
    let events =
        (0..60).map(|n| NewEvent::new("Order", format!("k{}", n % 6)).json_text("{}").max_retries(0));
    fixture.enqueue(events.collect()).await?;
    let mut relay = fixture.relay("relay")?;
    let nacked = "SELECT count(*) FROM (SELECT FROM outbox_tasks WHERE strpos(last_error, 'nack') > 0 LIMIT 1) AS found";
    fixture.until(nacked, 1, TIMEOUT).await.with_context(|| relay.log())?;
    let (mut received, end) = (Vec::new(), Instant::now() + TIMEOUT);
    while received.len() < 60 {
        ensure!(Instant::now() < end, "{} of 60 messages arrived: {}", received.len(), relay.log());
        received.extend(node.consume("small").await?);
    }
    in_order(&received, 60)?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 60, TIMEOUT).await?;
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// Returns events with distinct keys, for tests that call the sink directly.
fn events(count: usize, bytes: usize) -> Vec<Event> {
    let event = |n: usize| Event {
        id: Uuid::now_v7(),
        row: RowRef(0),
        aggregate_type: "Order".to_owned(),
        payload: Payload::Binary(vec![b'x'; bytes].into()),
        created_at: time::OffsetDateTime::now_utc(),
        ..Event::bare(i64::try_from(n).expect("the index should fit in an i64"), format!("k{n}"))
    };
    (0..count).map(event).collect()
}

fn message<'a>(event: &'a Event, destination: &'a str) -> Message<'a> {
    Message {
        event,
        queue: "default",
        destination: Some(destination.into()),
        headers: vec![("outbox-id".into(), event.id.to_string().into())],
        body: event.payload.bytes().cloned(),
        claimed_at: event.created_at,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routing_failures_are_attributed_to_the_right_message() -> Result<()> {
    let node = Node::new(shared());
    node.create("good").await?;
    let sink = node.direct()?;
    let (mut routed, mut mixed_up) = (HashSet::new(), 0);
    for round in 0..200 {
        let events = events(100, 10);
        // One message per round is unroutable. In every tenth round, a third of the messages are unroutable.
        let lost = |n: usize| n == (round * 37) % 100 || round.is_multiple_of(10) && n.is_multiple_of(3);
        let batch: Vec<Message<'_>> =
            (0..100).map(|n| message(&events[n], if lost(n) { "nowhere" } else { "good" })).collect();
        let answers = sink.publish(&batch, Instant::now() + TIMEOUT).await;
        for (n, (event, answer)) in events.iter().zip(&answers).enumerate() {
            let right = match answer {
                Answer::Acked { receipt } => !lost(n) && receipt.as_deref() == Some("/queues/good"),
                Answer::Refused(refusal) => {
                    lost(n) && refusal.cause == Cause::Destination && refusal.error.contains("NO_ROUTE")
                }
                Answer::Unsent => false,
            };
            mixed_up += usize::from(!right);
            if !lost(n) {
                routed.insert(event.id);
            }
        }
    }
    let received = node.consume("good").await?.iter().map(Received::id).collect::<Result<Vec<_>>>()?;
    eprintln!("200 rounds of 100, some unroutable: {mixed_up} mis-attributed");
    ensure!(mixed_up == 0, "{mixed_up} results were attributed to the wrong message");
    ensure!(received.len() == routed.len() && received.into_iter().collect::<HashSet<_>>() == routed);
    sink.close().await;
    Ok(())
}

/// An unroutable message can only count as a failed attempt if the same exchange routes other messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unroutable_message_counts_an_attempt_only_if_others_are_routed() -> Result<()> {
    let node = Node::new(shared());
    node.run(&["exchange", "orders", "orders", "order.wanted"]).await?;
    let sink = node.direct()?;
    let events = events(2, 10);
    let batch = [
        message(&events[0], "/exchanges/orders/order.unwanted"),
        message(&events[1], "/exchanges/orders/order.wanted"),
    ];
    for (count, expected) in [(2, Cause::Unclear), (1, Cause::Destination)] {
        let answers = sink.publish(&batch[..count], Instant::now() + TIMEOUT).await;
        let right = matches!(&answers[0], Answer::Refused(refusal) if refusal.cause == expected && refusal.error.contains("bind a queue, or set `on_unroutable"));
        ensure!(right && answers[1..].iter().all(Answer::is_acked), "{answers:?}");
    }
    sink.close().await;
    Ok(())
}

/// Suspends a queue's process to simulate a quorum queue that has lost its majority and never responds.
/// Messages for that queue must not use up the `max_in_flight` limit or affect the results for other queues.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unresponsive_queue_does_not_affect_other_queues() -> Result<()> {
    let server = RabbitMq::start()?;
    let node = Node::new(&server);
    node.create("good").await?;
    node.run(&["queue", "dead", "{}"]).await?;
    server.control(&[
        "eval",
        "[sys:suspend(amqqueue:get_pid(Q)) || Q <- rabbit_amqqueue:list(), element(4, amqqueue:get_name(Q)) =:= <<\"dead\">>].",
    ])?;
    let options = serde_json::json!({ "type": "rabbitmq", "url": node.vhost.url(), "max_in_flight": 50 });
    let sink = with_options(options)?;
    let events = events(200, 10);
    let batch: Vec<Message<'_>> =
        (0..200).map(|n| message(&events[n], if n < 100 { "dead" } else { "good" })).collect();
    // Allow enough time for a busy disk to store a hundred messages.
    let progress = Progress::new(Instant::now() + Duration::from_secs(30));
    let reports = sink.deliver(&batch, &progress).await;
    let silent =
        reports[..100].iter().filter(|report| matches!(report.seen, SendResult::Silent { .. })).count();
    let unsent = reports[..100].iter().filter(|report| report.seen == SendResult::Unsent).count();
    ensure!((silent, unsent) == (2, 98), "{silent} timed out, {unsent} unsent: {:?}", reports[0]);
    ensure!(reports[100..].iter().all(|report| report.seen.is_accepted()), "{:?}", reports[199]);
    ensure!(node.consume("good").await?.len() == 100, "an event is missing or duplicated");
    sink.close().await;
    Ok(())
}

/// The queue is created partway through a batch, so only the later messages are routed. The earlier messages
/// must not fail permanently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_can_be_created_while_a_batch_is_in_flight() -> Result<()> {
    let node = Node::new(shared());
    // Send one message at a time, so that the queue is created between two of them.
    let options = serde_json::json!({ "type": "rabbitmq", "url": node.vhost.url(), "max_in_flight": 1 });
    let sink = with_options(options)?;
    let events = events(200, 10);
    let batch: Vec<Message<'_>> = events.iter().map(|event| message(event, "late")).collect();
    let publish_until_all_arrive = async {
        let end = Instant::now() + TIMEOUT;
        loop {
            let answers = sink.publish(&batch, end).await;
            let at_fault = |answer: &&Answer| matches!(answer, Answer::Refused(refusal) if refusal.cause == Cause::Message);
            ensure!(!answers.iter().any(|answer| at_fault(&answer)), "{:?}", answers.iter().find(at_fault));
            if answers.iter().all(|answer| matches!(answer, Answer::Acked { .. })) {
                return Ok(());
            }
            ensure!(Instant::now() < end, "the sink never delivered to the new queue");
        }
    };
    tokio::try_join!(node.create("late"), publish_until_all_arrive)?;
    sink.close().await;
    Ok(())
}

/// While the node of an unreplicated queue is down, the other nodes treat the queue as missing. Events for
/// the queue must wait rather than fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_for_a_queue_whose_node_is_down() -> Result<()> {
    let first = RabbitMq::start()?;
    let second = first.start_second()?;
    // Both nodes share the same virtual host.
    let (node, peer) = (Node::new(&first), Node::new(&second));
    node.run(&["queue", "here", "{}"]).await?;
    peer.run(&["queue", "away", "{}"]).await?;
    peer.kill().await?;
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&node, "here", RETRY)).await?;
    let event = |n: i32| NewEvent::new("Order", format!("k{}", n % 10)).json_text("{}").max_retries(0);
    fixture
        .enqueue((0..100).map(|n| event(n).destination(if n % 2 == 0 { "here" } else { "away" })).collect())
        .await?;
    let mut relay = fixture.relay("relay")?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(published, 50, TIMEOUT).await.with_context(|| relay.log())?;
    relay.wait_for_log("/queues/away is unroutable", TIMEOUT).await?;
    peer.restart().await?;
    fixture.until(published, 100, TIMEOUT).await.with_context(|| relay.log())?;
    for queue in ["here", "away"] {
        // A confirm can time out while a node restarts. The relay then sends the message again, so check first arrivals.
        let (mut received, mut seen) = (node.consume(queue).await?, HashSet::new());
        received.retain(|message| seen.insert(message.headers.get("outbox-seq").cloned()));
        in_order(&received, 50).with_context(|| relay.log())?;
    }
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// An error caused by one message closes the channel, which fails every unconfirmed message on that channel.
/// The sink therefore uses a separate channel for any message that is larger than all earlier ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_error_fails_only_the_message_that_caused_it() -> Result<()> {
    const LIMIT: usize = 50_000;
    let server = RabbitMq::start()?;
    // Set the limit below the frame size, so that the sink cannot predict which messages are too large.
    server.control(&["eval", &format!("application:set_env(rabbit, max_message_size, {LIMIT}).")])?;
    let node = Node::new(&server);
    node.create("good").await?;
    let sink = node.direct()?;
    let mut events = events(200, 10);
    let too_large = |n: usize| n % 20 == 7;
    for (n, event) in events.iter_mut().enumerate().filter(|(n, _)| too_large(*n)) {
        event.payload = Payload::Binary(vec![b'x'; LIMIT + 1 + n].into());
    }
    let batch: Vec<Message<'_>> = events.iter().map(|event| message(event, "good")).collect();
    for (n, answer) in sink.publish(&batch, Instant::now() + TIMEOUT).await.iter().enumerate() {
        let right = match answer {
            Answer::Acked { .. } => !too_large(n),
            Answer::Refused(refusal) => too_large(n) && refusal.cause == Cause::Message,
            Answer::Unsent => false,
        };
        ensure!(right, "{n}: {answer:?}");
    }
    let received = node.consume("good").await?.len();
    ensure!(received == 190, "expected 190 messages, received {received}");
    sink.close().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_writes_are_destination_errors_and_failed_logins_are_outages() -> Result<()> {
    let node = Node::new(shared());
    for exchange in ["open", "shut"] {
        node.create(&format!("/exchanges/{exchange}/order.changed")).await?;
    }
    let sink = direct(&node.vhost.url_at("limited", node.node.port()))?;
    let events = events(4, 10);
    let to = |n: usize| ["/exchanges/open/order.changed", "/exchanges/shut/order.changed"][n % 2];
    let batch: Vec<Message<'_>> = (0..4).map(|n| message(&events[n], to(n))).collect();
    let answers = sink.publish(&batch, Instant::now() + TIMEOUT).await;
    for (n, answer) in answers.iter().enumerate() {
        let right = match answer {
            Answer::Acked { .. } => n % 2 == 0,
            Answer::Refused(refusal) => {
                n % 2 == 1
                    && refusal.cause == Cause::Destination
                    && refusal.error.contains("403 ACCESS_REFUSED")
            }
            Answer::Unsent => false,
        };
        ensure!(right, "{n}: {answer:?}");
    }
    let good = node.vhost.url();
    for (url, fragment, kind) in [
        (good.replace("guest:guest", "guest:hunter2"), "ACCESS_REFUSED", ErrorKind::Authentication),
        (format!("amqp://guest:guest@127.0.0.1:{}/no-such", node.node.port()), "no-such", ErrorKind::Sink),
    ] {
        let (sink, began) = (direct(&url)?, Instant::now());
        let answers = sink.publish(&batch, Instant::now() + Duration::from_secs(30)).await;
        let down =
            |answer: &Answer| matches!(answer, Answer::Refused(refusal) if refusal.cause == Cause::Sink);
        ensure!(answers.len() == 4 && answers.iter().all(down), "{answers:?}");
        ensure!(
            began.elapsed() < Duration::from_secs(20),
            "connecting must fail before the publish deadline"
        );
        let error =
            sink.check(Instant::now() + TIMEOUT).await.err().context("the sink check should have failed")?;
        ensure!(error.contains(fragment) && !error.contains("hunter2"), "{error}");
        let reached = sink.into_internal().reach(Instant::now() + TIMEOUT).await;
        ensure!(reached.as_ref().is_err_and(|error| error.about == kind), "{reached:?}");
    }
    let found = node.direct()?.check(Instant::now() + TIMEOUT).await.map_err(anyhow::Error::msg)?;
    ensure!(found.contains("version 3.") || found.contains("version 4."), "{found}");
    Ok(())
}

/// `outbox check` reports queues and exchanges that would not survive a restart, and does not create missing
/// ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_transient_queues_and_exchanges() -> Result<()> {
    let mut node = Node::new(shared());
    node.create("kept").await?;
    node.create("/exchanges/kept/order.changed").await?;
    node.run(&["transient", "lost"]).await?;
    for (extra, destination, fragment, durable) in [
        ("", "kept", "queue `kept` exists", true),
        ("", "lost", "queue `lost` is not durable", false),
        ("exchange = \"kept\"", "order.changed", "connected; exchange `kept` exists", true),
        ("exchange = \"lost\"", "order.changed", "exchange `lost` is not durable", false),
        ("", "missing", "queue `missing` does not exist", true),
        ("", "/exchanges/missing/k", "exchange `missing` does not exist", true),
    ] {
        node.extra = extra;
        let fixture = Fixture::new(Engine::Sqlite, relay_config(&node, destination, "")).await?;
        for _ in 0..2 {
            let output = fixture.outbox(&["check"]).unwrap_or_else(|error| format!("{error:#}"));
            ensure!(output.contains(fragment), "expected {fragment} in {output}");
            ensure!(output.contains("not durable") != durable, "{output}");
        }
    }
    Ok(())
}

/// During a memory alarm, the server stops reading. Messages that were unsent at the deadline must not be
/// sent later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsent_messages_are_discarded_during_a_memory_alarm() -> Result<()> {
    const SENT: usize = 100;
    let server = RabbitMq::start()?;
    let node = Node::new(&server);
    node.create("good").await?;
    let sink = node.direct()?;
    let first = events(1, 10);
    let answers = sink.publish(&[message(&first[0], "good")], Instant::now() + TIMEOUT).await;
    ensure!(answers[0].is_acked(), "{answers:?}");
    server.control(&["set_vm_memory_high_watermark", "0.0000001"])?;
    let events = events(SENT, MAX_MESSAGE_BYTES - 1000);
    let batch: Vec<Message<'_>> = events.iter().map(|event| message(event, "good")).collect();
    let reports = sink.deliver(&batch, &Progress::new(Instant::now() + Duration::from_secs(3))).await;
    let is_held_up = |report: &Report| match &report.seen {
        SendResult::Refused(error) => error.about == ErrorKind::Sink,
        other => !other.is_accepted(),
    };
    ensure!(reports.iter().all(is_held_up), "{reports:?}");
    // Unsent messages must also be discarded when the caller cancels the publish by dropping its future.
    let cancelled = sink.publish(&batch, Instant::now() + TIMEOUT);
    ensure!(
        tokio::time::timeout(Duration::from_secs(2), cancelled).await.is_err(),
        "the publish completed while the server was blocked"
    );
    server.control(&["set_vm_memory_high_watermark", "0.4"])?;
    let answers = sink.publish(&[message(&first[0], "good")], Instant::now() + TIMEOUT).await;
    ensure!(answers[0].is_acked(), "the server should accept messages again: {answers:?}");
    // A few messages had already reached the server's buffers, so they still arrive.
    let received = node.consume("good").await?.len();
    eprintln!("blocked: {received} of {} arrived", 2 * SENT + 2);
    ensure!(received < SENT / 2, "{received} messages arrived after their deadline");
    Ok(())
}
