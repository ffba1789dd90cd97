//! Tests both sides of each limit that Google documents.

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_sinks::{ErrorKind, Message, SendResult, SinkSpec};
use outbox_store::Event;
use outbox_tests::HANG_TIMEOUT;
use sha2::{Digest, Sha256};

use super::{Server, TOPIC, message};
use crate::sinks::Broker;
use crate::sinks::tls::PUBLISHED;

/// Returns a text of this many bytes, but only half as many characters.
fn multibyte(bytes: usize) -> String {
    "ä".repeat(bytes / 2) + "x".repeat(bytes % 2).as_str()
}

#[track_caller]
fn assert_unsendable(result: SendResult, text: &str) {
    let SendResult::Refused(error) = result else { panic!("{text}: {result:?}") };
    assert!(error.about == ErrorKind::Message && error.error.contains(text), "{text}: {error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_event_becomes_a_dead_letter_and_the_others_arrive() -> Result<()> {
    let server = Server::start().await?;
    let mut fixture = server.fixture().await?;
    fixture.insert("before", 2).await?;
    fixture.enqueue(vec![NewEvent::new("Order", "header").header("note", multibyte(1025))]).await?;
    fixture
        .execute("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', 'large', zeroblob(7500000))")
        .await?;
    fixture.insert("after", 2).await?;
    let relay = fixture.relay("relay")?;
    fixture.until(PUBLISHED, 4, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED'", 2, HANG_TIMEOUT).await?;
    let errors =
        fixture.texts("SELECT last_error FROM outbox_tasks WHERE status = 'FAILED' ORDER BY seq").await?;
    ensure!(
        errors[0].contains("\"note\" is 1025 bytes, which exceeds Pub/Sub's limit of 1024"),
        "{errors:?}"
    );
    ensure!(errors[1].contains("Pub/Sub's limit of 10000000 bytes"), "{errors:?}");
    assert_eq!(server.pull(TOPIC).await?.len(), 4);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attributes_arrive_up_to_each_limit_and_are_not_sent_beyond_it() -> Result<()> {
    let (server, event) = (Server::start().await?, Event::bare(1, "a"));
    let one = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
    let many = |count| (0..count).map(|n| (format!("h{n}"), String::new())).collect::<Vec<_>>();
    let with = |headers: &[(String, String)]| Message {
        headers: headers.iter().map(|(name, value)| (name.clone().into(), value.clone().into())).collect(),
        ..message(&event)
    };
    for (valid, invalid, error) in [
        (one("a", &multibyte(1024)), one("a", &multibyte(1025)), "limit of 1024 bytes"),
        (one(&multibyte(256), "v"), one(&multibyte(257), "v"), "limit of 256 bytes"),
        (many(100), many(101), "limit of 100 attributes"),
        (one("gooä", "v"), one("Google-Id", "v"), "starts with `goog`"),
        (one("googclient_traceparent", "v"), one("goog_traceparent", "v"), "starts with `goog`"),
        (one("a", "\"\\\t"), [one("a", "1"), one("a", "2")].concat(), "occurs twice"),
    ] {
        assert_unsendable(server.send(with(&invalid)).await?, error);
        ensure!(server.send(with(&valid)).await?.is_accepted(), "{error}");
        assert_eq!(server.pull(TOPIC).await?[0].headers, valid.into_iter().collect());
    }
    assert_unsendable(server.send(Message { body: None, ..with(&many(100)) }).await?, "101 attributes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_of_exactly_the_maximum_size_arrives() -> Result<()> {
    let (server, event) = (Server::start().await?, Event::bare(1, "a"));
    let payload = multibyte(7_499_700).into_bytes();
    let framing = r#"{"messages":[{"attributes":{"pad":""},"orderingKey":"/a","data":""}]}"#;
    let room = 10_000_000 - payload.len() / 3 * 4 - framing.len() - event.key().0.len();
    let padded = |bytes| Message {
        headers: vec![("pad".into(), multibyte(bytes).into())],
        body: Some(payload.clone().into()),
        ..message(&event)
    };
    assert_unsendable(server.send(padded(room + 1)).await?, "is 10000001 bytes");
    ensure!(server.send(padded(room)).await?.is_accepted());
    ensure!(
        server.pull(TOPIC).await?.remove(0).body.is_some_and(|body| body == payload),
        "the payload differs"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordering_key_is_hashed_only_above_the_limit() -> Result<()> {
    let server = Server::start().await?;
    let prefix = format!("{}/", Event::bare(1, "").key().0);
    for bytes in [1024, 1025] {
        let id = multibyte(bytes - prefix.len());
        ensure!(server.send(message(&Event::bare(1, id.as_str()))).await?.is_accepted());
        let key = format!("{prefix}{id}");
        let expected = if bytes == 1024 { key } else { hex::encode(Sha256::digest(key)) };
        assert_eq!(server.pull(TOPIC).await?[0].key, Some(expected));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_valid_topic_name_is_reached_and_the_others_are_rejected() -> Result<()> {
    let (server, event) = (Server::start().await?, Event::bare(1, "a"));
    for topic in ["abc", "A-_.~+%41%", &"t".repeat(255), "projects/example.com:other/topics/invoices"] {
        server.create(topic).await?;
        let result = server.send(Message { destination: Some(topic.into()), ..message(&event) }).await?;
        ensure!(result.is_accepted(), "{topic}: {result:?}");
    }
    let sink = toml::from_str::<SinkSpec>(&server.sink())?.build("broker").map_err(anyhow::Error::msg)?;
    let too_long = "t".repeat(256);
    let sink = sink.into_internal();
    for topic in
        ["", "ab", &too_long, "1st", "google", "bücher", "a b", "a/b", "abc?x", "projects/../topics/abc"]
    {
        ensure!(sink.validate_destination(topic).is_err_and(|error| error.contains("3 to 255")), "{topic}");
    }
    Ok(())
}
