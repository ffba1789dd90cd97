//! Tests what consumers receive, with and without outages.

use anyhow::{Context, Result};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use processed_events::EventMeta;
use serde_json::json;

use super::{Server, TOPIC};
use crate::sinks::tls::{FAILED_OR_RETRIED, PUBLISHED};
use crate::sinks::{Broker, fidelity, missing, outage, rejected};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn googles_client_gets_every_event_unchanged_and_in_order() -> Result<()> {
    fidelity::run(&Server::start().await?, Engine::Postgres, fidelity::Limits::default()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_for_a_missing_topic_wait_until_it_exists() -> Result<()> {
    missing::run(&Server::start().await?, Engine::Sqlite).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let broker = Server::start().await?;
    let destination = broker.destination("rejecting");
    broker.create(&destination).await?;
    rejected::run(&broker, &destination, rejected::event(10).header("note", "x".repeat(1025))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outages_cause_no_loss_or_reordering_and_use_no_attempts() -> Result<()> {
    outage::run(&Server::start().await?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_response_causes_a_duplicate_before_the_next_event() -> Result<()> {
    let server = Server::start().await?;
    server.set_behavior(json!({"lostResponses": 1})).await?;
    let mut fixture = server.fixture().await?;
    fixture.insert("a", 3).await?;
    let relay = fixture.relay("relay")?;
    fixture.until(PUBLISHED, 3, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let messages = server.pull(TOPIC).await?;
    let seqs: Vec<_> = messages.iter().map(|message| &message.headers["outbox-seq"]).collect();
    assert_eq!(seqs, ["1", "1", "2", "3"]);
    assert_eq!(fixture.number(FAILED_OR_RETRIED).await?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_read_the_metadata_and_tell_a_tombstone_from_an_empty_payload() -> Result<()> {
    let server = Server::start().await?;
    let mut fixture = server.fixture().await?;
    for envelope in ["raw", "cloudevents-binary"] {
        let event = || NewEvent::new("Order", "Zürich %41 😀").event_type("Placed");
        fixture.enqueue(vec![event().bytes([0, 255]), event().bytes([]), event()]).await?;
        fixture.outbox(&["run", "--once", "--set", &format!("sinks.broker.envelope={envelope}")])?;
        let messages = server.pull(TOPIC).await?;
        let bodies: Vec<_> = messages.iter().map(|message| message.body.clone()).collect();
        assert_eq!(bodies, [Some(vec![0, 255]), Some(Vec::new()), None]);
        for message in messages {
            let meta = EventMeta::from_pubsub(&message.headers)?;
            assert_eq!((&*meta.aggregate_id, meta.event_type.as_deref()), ("Zürich %41 😀", Some("Placed")));
            assert_eq!(message.key.as_deref(), Some("Order/Zürich %41 😀"));
            assert_eq!(message.headers.contains_key("ce-id"), envelope != "raw");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_have_no_ordering_key_if_the_option_is_off() -> Result<()> {
    let server = Server::start().await?;
    let mut fixture = server.fixture().await?;
    fixture.insert("a", 1).await?;
    fixture.outbox(&["run", "--once", "--set", "sinks.broker.ordering_keys=false"])?;
    assert_eq!(server.pull(TOPIC).await?[0].key, None);
    Ok(())
}
