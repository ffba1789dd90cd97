//! Tests how the pipeline handles rejected events, timeouts and sink outages.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use outbox_sinks::internal::SLOW_RESPONSE_TIME;
use outbox_sinks::scripted::{Delivery, Reply};
use outbox_sinks::{Answer, Cause, Message, Sink};
use outbox_store::OnFailed;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fixture::{Fixture, TIMEOUT, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_event_becomes_a_dead_letter_and_others_are_delivered() {
    let mut fixture = Fixture::new(|delivery| match delivery.aggregate_id.as_str() {
        "poison" => Reply::Nack("nack".into()),
        "hopeless" => Reply::Reject("too large".into()),
        _ => Reply::Ack,
    })
    .await;
    fixture.settings("default").max_retries = 2;
    for key in ["a", "poison", "b", "hopeless", "a"] {
        fixture.insert("default", key, "1").await;
    }
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'FAILED'", 2).await;
    fixture.until_count("status = 'PUBLISHED'", 3).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.count("aggregate_id = 'poison' AND retry_count = 3 AND last_error = 'nack'").await, 1);
    let tries = |key: &str| {
        fixture.controller.recorded().iter().filter(|one| one.delivery.aggregate_id == key).count()
    };
    assert_eq!((tries("poison"), tries("hopeless")), (3, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_event_blocks_its_key_until_delivered() {
    let refusals = AtomicU32::new(0);
    let fixture = Fixture::new(move |delivery| {
        let first = delivery.body().unwrap() == b"1";
        if first && refusals.fetch_add(1, Ordering::Relaxed) < 3 {
            Reply::Nack("nack".into())
        } else {
            Reply::Ack
        }
    })
    .await;
    for payload in ["1", "2", "3"] {
        fixture.insert("default", "a", payload).await;
    }
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'PUBLISHED'", 3).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    let delivered: Vec<_> = fixture.controller.delivered().iter().map(|one| one.body().unwrap()).collect();
    assert_eq!(delivered, [b"1", b"2", b"3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_uses_no_attempts_and_delivery_resumes() {
    let fixture = Fixture::new(|_| Reply::Refuse("down".into())).await;
    for key in ["a", "b", "c"] {
        fixture.insert("default", key, "1").await;
    }
    let relay = fixture.relay();
    let health = relay.health();
    let shutdown = CancellationToken::new();
    let run = tokio::spawn(relay.run(shutdown.clone()));
    // Wait until the sink has rejected the first batch and at least two probes.
    assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() >= 9).await);
    assert!(!health.snapshot().is_ready());
    fixture.controller.set_script(|_| Reply::Ack);
    fixture.until_count("status = 'PUBLISHED' AND retry_count = 0 AND lost_count = 0", 3).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_reports_an_unavailable_sink() {
    let mut fixture = Fixture::new(|_| Reply::Refuse("down".into())).await;
    fixture.add_queue("other");
    fixture.insert("default", "a", "1").await;
    let drained = fixture.relay().run_once(CancellationToken::new()).await.unwrap();
    assert_eq!(drained.blocked, [("default".to_owned(), "default".to_owned())]);
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 0").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_sink_times_out_and_its_events_are_requeued() {
    let mut fixture = Fixture::new(|_| Reply::Ignore).await;
    fixture.publish_timeout(Duration::from_millis(300));
    fixture.insert("default", "a", "1").await;
    fixture.insert("default", "b", "1").await;
    let drained = fixture.relay().run_once(CancellationToken::new()).await.unwrap();
    assert!(!drained.is_complete());
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 0 AND lost_count = 0").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn timeouts_on_one_key_are_not_an_outage() {
    let mut fixture = Fixture::new(|delivery| match delivery.aggregate_id.as_str() {
        "silent" => Reply::Ignore,
        _ => Reply::Ack,
    })
    .await;
    fixture.settings("default").batch = 2;
    fixture.publish_timeout(Duration::from_millis(200));
    for key in ["silent", "silent", "silent", "a", "b"] {
        fixture.insert("default", key, "1").await;
    }
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'PUBLISHED'", 2).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

/// An event's first timeout does not count toward `max_retries`, because the cause may be a slow response or
/// a lost connection rather than the event.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_repeated_timeout_counts_as_an_attempt() {
    let mut fixture = Fixture::new(|delivery| match delivery.aggregate_id.as_str() {
        "silent" => Reply::Ignore,
        _ => Reply::Ack,
    })
    .await;
    fixture.settings("default").max_retries = 1;
    fixture.publish_timeout(Duration::from_millis(200));
    fixture.insert("default", "silent", "1").await;
    let (shutdown, run) = fixture.start();
    until("the unacknowledged event to fail", async || {
        fixture.insert("default", "good", "1").await;
        fixture.count("status = 'FAILED'").await == 1
    })
    .await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.count("aggregate_id = 'silent' AND retry_count = 2").await, 1);
    let recorded = fixture.controller.recorded();
    let tries = recorded.iter().filter(|one| one.delivery.aggregate_id == "silent").count();
    assert!(tries > 2, "all {tries} timeouts counted as attempts");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_destination_does_not_block_others() {
    let is_dead = |delivery: &Delivery| delivery.destination.as_deref() == Some("dead");
    let mut fixture =
        Fixture::new(move |delivery| if is_dead(delivery) { Reply::Hold } else { Reply::Ack }).await;
    fixture.settings("default").batch = 20;
    for _ in 0..2 {
        for n in 0..200 {
            let destination = ["dead", "a", "b", "c"][n % 4];
            fixture.insert_to("default", &format!("{destination}-{}", n % 40), Some(destination)).await;
        }
    }
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'PUBLISHED' AND destination <> 'dead'", 300).await;
    assert_eq!(fixture.count("status = 'PUBLISHED'").await, 300, "the other events are unacknowledged");
    assert!(fixture.controller.held() > 0);
    fixture.controller.set_script(|_| Reply::Ack);
    fixture.controller.answer_held(|_| Some(Reply::Ack));
    fixture.until_count("status = 'PUBLISHED' AND retry_count = 0 AND lost_count = 0", 400).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    let mut last: HashMap<String, i64> = HashMap::new();
    for Delivery { aggregate_id, seq, .. } in fixture.controller.delivered() {
        let before = last.insert(aggregate_id.clone(), seq);
        assert!(before < Some(seq), "{aggregate_id}: {seq} after {before:?}");
    }
}

/// New events for the unresponsive destination keep arriving, so every batch could stall on it.
#[tokio::test(flavor = "multi_thread")]
async fn steady_traffic_to_an_unresponsive_destination_does_not_block_others() {
    /// The limit for NATS and RabbitMQ in `crates/outbox-relay/src/pipeline/README.md`. The scripted sink sends as they do.
    const MAX_SLOW_BATCHES: usize = 8;
    const ROUNDS: usize = 50;
    let is_dead = |delivery: &Delivery| delivery.destination.as_deref() == Some("dead");
    let fixture =
        Fixture::new(move |delivery| if is_dead(delivery) { Reply::Hold } else { Reply::Ack }).await;
    let (shutdown, run) = fixture.start();
    for round in 1..=ROUNDS {
        // Waiting for the event to be sent or snoozed gives each send a batch of its own.
        fixture.insert_to("default", &format!("dead{round}"), Some("dead")).await;
        until("the event is sent or snoozed", async || {
            let snoozed = fixture.count("last_error LIKE '%is slow%'").await;
            fixture.controller.held() + usize::try_from(snoozed).unwrap() >= round
        })
        .await;
        fixture.insert_to("default", &format!("good{round}"), Some("good")).await;
        fixture.until_count("status = 'PUBLISHED'", i64::try_from(round).unwrap()).await;
        if round == 1 {
            // The limit applies once the destination counts as slow.
            tokio::time::sleep(SLOW_RESPONSE_TIME).await;
        }
    }
    assert_eq!(fixture.controller.held(), MAX_SLOW_BATCHES);
    fixture.controller.set_script(|_| Reply::Ack);
    fixture.controller.answer_held(|_| Some(Reply::Ack));
    fixture.until_count("status = 'PUBLISHED' AND retry_count = 0 AND lost_count = 0", 100).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_outage_does_not_affect_other_queues() {
    let mut fixture =
        Fixture::new(|delivery| if delivery.queue == "default" { Reply::Hold } else { Reply::Ack }).await;
    fixture.add_queue("other");
    for _ in 0..3 {
        fixture.insert("default", "a", "1").await;
    }
    let (shutdown, run) = fixture.start();
    assert!(fixture.controller.wait_for(TIMEOUT, |recorded| !recorded.is_empty()).await);
    for _ in 0..50 {
        fixture.insert("other", "a", "1").await;
    }
    fixture.until_count("queue = 'other' AND status = 'PUBLISHED'", 50).await;
    assert_eq!(fixture.count("queue = 'default' AND status = 'PUBLISHED'").await, 0);
    fixture.controller.set_script(|_| Reply::Ack);
    fixture.controller.answer_held(|_| Some(Reply::Ack));
    fixture.until_count("status = 'PUBLISHED'", 53).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

/// A sink that calls a function for each message.
struct FnSink(fn(&Message<'_>) -> Answer);

#[async_trait]
impl Sink for FnSink {
    fn kind(&self) -> &'static str {
        "test"
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: Instant) -> Vec<Answer> {
        batch.iter().map(self.0).collect()
    }

    async fn check(&self, _deadline: Instant) -> Result<String, String> {
        Ok(String::new())
    }

    async fn close(&self) {}
}

/// A sink that is unreachable until the test enables it. It counts connectivity checks and batches.
#[derive(Default)]
struct UnreachableSink {
    is_reachable: AtomicBool,
    checks: AtomicU32,
    batches: AtomicU32,
}

#[async_trait]
impl Sink for UnreachableSink {
    fn kind(&self) -> &'static str {
        "test"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: Instant) -> Vec<Answer> {
        self.batches.fetch_add(1, Ordering::Relaxed);
        let answer = match self.is_reachable.load(Ordering::Relaxed) {
            true => Answer::Acked { receipt: None },
            false => Answer::refused(Cause::Sink, "unreachable"),
        };
        vec![answer; batch.len()]
    }

    async fn check(&self, _deadline: Instant) -> Result<String, String> {
        Ok(String::new())
    }

    async fn reach(&self, _deadline: Instant) -> Result<(), String> {
        self.checks.fetch_add(1, Ordering::Relaxed);
        if self.is_reachable.load(Ordering::Relaxed) { Ok(()) } else { Err("still unreachable".to_owned()) }
    }

    async fn close(&self) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn no_event_is_claimed_while_a_sink_cannot_be_reached() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    let sink = Arc::new(UnreachableSink::default());
    fixture.sinks.insert("default".into(), Arc::clone(&sink) as Arc<dyn Sink>);
    for key in ["a", "a", "b"] {
        fixture.insert("default", key, "1").await;
    }
    let relay = fixture.relay();
    let health = relay.health();
    let shutdown = CancellationToken::new();
    let run = tokio::spawn(relay.run(shutdown.clone()));
    until("five connectivity checks", async || sink.checks.load(Ordering::Relaxed) >= 5).await;
    assert_eq!(
        sink.batches.load(Ordering::Relaxed),
        1,
        "no batch may follow the one that opened the breaker"
    );
    fixture.until_count("status = 'PENDING'", 3).await;
    assert_eq!(health.snapshot().sinks["default"].detail, "still unreachable");
    sink.is_reachable.store(true, Ordering::Relaxed);
    fixture.until_count("status = 'PUBLISHED' AND retry_count = 0 AND lost_count = 0", 3).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_panic_stops_the_relay_with_an_error() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.sinks.insert("other".into(), Arc::new(FnSink(|_| panic!("on purpose"))));
    fixture.add_queue("other");
    fixture.insert_to("other", "a", Some("topic")).await;
    let (_shutdown, run) = fixture.start();
    let error = tokio::time::timeout(TIMEOUT, run).await.unwrap().unwrap().unwrap_err();
    let error = format!("{error:#}");
    assert!(error.contains("queue other failed") && error.contains("on purpose"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_without_any_destination_waits_and_holds_up_only_its_key() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.sinks.insert("default".into(), Arc::new(FnSink(|_| Answer::Acked { receipt: None })));
    fixture.insert_to("default", "a", None).await;
    fixture.insert_to("default", "a", Some("topic")).await;
    fixture.insert_to("default", "b", Some("topic")).await;
    let drained = fixture.relay().run_once(CancellationToken::new()).await.unwrap();
    assert_eq!(drained.blocked, [("default".to_owned(), "default".to_owned())]);
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 0 AND aggregate_id = 'a'").await, 2);
    assert_eq!(fixture.count("last_error LIKE '%[queues.default]%'").await, 1);
    assert_eq!(fixture.count("status = 'PUBLISHED'").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_cannot_be_encoded_blocks_its_key_only_if_dead_letters_do() {
    for (on_failed, published) in [(OnFailed::Skip, 2), (OnFailed::Block, 1)] {
        let mut fixture = Fixture::new(|_| Reply::Ack).await;
        fixture.settings("default").on_failed = on_failed;
        for key in ["a", "a", "b"] {
            fixture.insert("default", key, "1").await;
        }
        fixture.execute(r#"UPDATE outbox_tasks SET headers = '{"outbox-id": "1"}' WHERE seq = 1"#).await;
        fixture.relay().run_once(CancellationToken::new()).await.unwrap();
        assert_eq!(fixture.count("status = 'FAILED'").await, 1);
        assert_eq!(fixture.count("status = 'PUBLISHED'").await, published, "{on_failed:?}");
    }
}
