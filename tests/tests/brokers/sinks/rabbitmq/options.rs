//! Tests `on_unroutable`, `property_headers` and the warnings about a queue's arguments.

use anyhow::{Result, ensure};
use outbox_sinks::internal::split_warnings;
use outbox_sinks::{Answer, Cause};
use outbox_tests::brokers::rabbitmq::shared;
use serde_json::json;
use tokio::time::Instant;

use super::{Broker, Node, TIMEOUT, events, message, with_options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_events_without_a_binding_are_discarded() -> Result<()> {
    let node = Node::new(shared());
    node.run(&["exchange", "orders", "billing", "paid"]).await?;
    node.run(&["queue", "full", r#"{"x-max-length": 0, "x-overflow": "reject-publish"}"#]).await?;
    let url = node.vhost.url();
    let sink = with_options(
        json!({ "type": "rabbitmq", "url": url, "exchange": "orders", "on_unroutable": "discard" }),
    )?;
    let events = events(40, 10);
    for (other, expected) in [
        ("created", Some("discarded as unroutable: /exchanges/orders/created")),
        ("/exchanges/missing/paid", None),
        ("/queues/missing", None),
        ("/queues/full", None),
    ] {
        let batch: Vec<_> = (0..40).map(|n| message(&events[n], ["paid", other][n % 2])).collect();
        for (n, answer) in sink.publish(&batch, Instant::now() + TIMEOUT).await.iter().enumerate() {
            let receipt = if let Answer::Acked { receipt } = answer { receipt.as_deref() } else { None };
            assert_eq!(receipt, [Some("/exchanges/orders/paid"), expected][n % 2], "{other}: {answer:?}");
        }
    }
    assert_eq!(node.consume("billing").await?.len(), 80);
    let found = sink.check(Instant::now() + TIMEOUT).await.map_err(anyhow::Error::msg)?;
    ensure!(found.contains("warning: with `on_unroutable"), "{found}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_set_properties_only_on_request_and_an_invalid_one_fails_alone() -> Result<()> {
    let (longest, too_long) = ("x".repeat(255), "é".repeat(128));
    let valid = [
        ("correlation_id", &*longest),
        ("reply_to", "replies"),
        ("priority", "255"),
        ("expiration", "315360000000"),
        ("content_encoding", "gzip"),
    ];
    let invalid = [
        ("correlation_id", &*too_long),
        ("reply_to", "amq.rabbitmq.reply-to"),
        ("priority", "256"),
        ("expiration", "315360000001"),
        ("expiration", "-1"),
        ("expiration", "5s"),
        ("expiration", ""),
    ];
    let node = Node::new(shared());
    node.create("good").await?;
    let events = events(invalid.len() + 1, 10);
    let mut batch: Vec<_> = events.iter().map(|event| message(event, "good")).collect();
    for (n, message) in batch.iter_mut().enumerate() {
        let headers = valid.iter().chain(invalid.get(n));
        message.headers.extend(headers.map(|&(name, value)| (name.into(), value.into())));
    }
    ensure!(node.direct()?.publish(&batch, Instant::now() + TIMEOUT).await.iter().all(Answer::is_acked));
    for received in node.consume("good").await? {
        ensure!(valid.iter().all(|(name, _)| !received.headers.contains_key(&format!("amqp-{name}"))));
    }

    let names: serde_json::Value = valid.iter().map(|&(name, _)| (name, name)).collect();
    let sink =
        with_options(json!({ "type": "rabbitmq", "url": node.vhost.url(), "property_headers": names }))?;
    for (answer, (name, _)) in sink.publish(&batch, Instant::now() + TIMEOUT).await.iter().zip(invalid) {
        let Answer::Refused(refusal) = answer else { panic!("{name}: {answer:?}") };
        ensure!(
            refusal.cause == Cause::Message && refusal.error.starts_with(&format!("header `{name}`")),
            "{refusal:?}"
        );
    }
    let received = node.consume("good").await?;
    assert_eq!(received.len(), 1);
    for (name, value) in valid {
        assert_eq!([&received[0].headers[name], &received[0].headers[&format!("amqp-{name}")]], [value; 2]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_of_each_risky_argument_of_a_queue() -> Result<()> {
    let node = Node::new(shared());
    let sink = node.direct()?;
    for (name, arguments, expected) in [
        ("safe", r#"{"x-queue-type": "quorum", "x-max-length": 5, "x-overflow": "reject-publish"}"#, &[][..]),
        ("classic-dlx", r#"{"x-max-length": 5, "x-overflow": "reject-publish-dlx"}"#, &["not a quorum"]),
        (
            "quorum-dlx",
            r#"{"x-queue-type": "quorum", "x-max-length": 5, "x-overflow": "reject-publish-dlx"}"#,
            &["x-overflow"],
        ),
        (
            "classic",
            r#"{"x-message-ttl": 9, "x-dead-letter-exchange": "7", "x-max-length": 5}"#,
            &["not a quorum", "x-message-ttl", "x-overflow"],
        ),
        (
            "quorum",
            r#"{"x-queue-type": "quorum", "x-single-active-consumer": true, "x-message-ttl": 9,
                "x-delivery-limit": 3, "x-expires": 3600000}"#,
            &["x-expires", "x-message-ttl", "x-delivery-limit"],
        ),
    ] {
        node.run(&["queue", name, arguments]).await?;
        let found = sink.look_up(name, Instant::now() + TIMEOUT).await.map_err(anyhow::Error::msg)?;
        let found = found.unwrap_or_default();
        assert_eq!(split_warnings(&found).1.count(), expected.len(), "{found}");
        ensure!(expected.iter().all(|fragment| found.contains(fragment)), "{found}");
    }
    Ok(())
}
