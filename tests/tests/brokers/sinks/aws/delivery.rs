//! Tests what consumers receive.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use processed_events::{EventMeta, sns_payload, sqs_payload};
use uuid::Uuid;

use super::{Cloud, Service};
use crate::sinks::{Broker, fidelity, missing, rejected, relay_config};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_sqs_fifo_queue_gets_every_event_unchanged_and_in_order() -> Result<()> {
    let cloud = Cloud::start(Service::Sqs, true).await?;
    fidelity::run_with(
        &cloud,
        Engine::Postgres,
        &cloud.new_destination("raw").await?,
        2000,
        Default::default(),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_sns_fifo_topic_gets_every_event_unchanged_and_in_order() -> Result<()> {
    let cloud = Cloud::start(Service::Sns, true).await?;
    // moto accepts only about five events per second on a busy machine.
    fidelity::run_with(&cloud, Engine::Sqlite, &cloud.new_destination("raw").await?, 200, Default::default())
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_for_a_missing_queue_or_topic_wait_until_it_exists() -> Result<()> {
    missing::run(&Cloud::start(Service::Sqs, true).await?, Engine::Sqlite).await?;
    missing::run(&Cloud::start(Service::Sns, true).await?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    for service in [Service::Sqs, Service::Sns] {
        let cloud = Cloud::start(service, true).await?;
        let destination = cloud.destination("orders");
        cloud.create(&destination).await?;
        rejected::run(&cloud, &destination, rejected::event(1 << 20)).await?;
    }
    Ok(())
}

/// Returns events that AWS would reject or lose if they were sent as they are, with their payloads.
fn awkward_events() -> Vec<(NewEvent, Option<Vec<u8>>)> {
    let event = |key: &str| NewEvent::new("Order", key).id(Uuid::now_v7()).event_type("Placed");
    let many = (0..12).fold(event("many"), |event, n| event.header(format!("h{n}"), "v"));
    let large = format!("\"{}\"", "x".repeat(150_000));
    vec![
        (event("a b 😀").json_text("{\"a\":\r\n\"😀\"}"), Some("{\"a\":\r\n\"😀\"}".into())),
        (event(&"k".repeat(200)).bytes([0, 255]), Some(vec![0, 255])),
        (
            event("empty").bytes([]).header("a!b", "1").header("AWS.x", "2").header("blank", ""),
            Some(Vec::new()),
        ),
        (many.header("traceparent", TRACE), None),
        // Together, these exceed the size limit of an SNS request.
        (event("large1").json_text(large.clone()), Some(large.clone().into())),
        (event("large2").json_text(large.clone()), Some(large.into())),
    ]
}

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_readers_restore_awkward_events() -> Result<()> {
    for (service, is_fifo, delivery, envelope) in [
        (Service::Sqs, true, "raw", "raw"),
        (Service::Sqs, false, "raw", "cloudevents-binary"),
        (Service::Sns, true, "raw", "cloudevents-binary"),
        (Service::Sns, false, "notification", "raw"),
    ] {
        let cloud = Cloud::start(service, is_fifo).await?;
        let destination = cloud.new_destination(delivery).await?;
        let config = relay_config(&cloud, &destination, "")
            .replace("type =", &format!("envelope = \"{envelope}\"\ntype ="));
        let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
        let (events, payloads): (Vec<_>, Vec<_>) = awkward_events().into_iter().unzip();
        let ids: Vec<_> = events.iter().map(NewEvent::event_id).collect::<Result<_, _>>()?;
        fixture.enqueue(events).await?;
        assert_eq!(fixture.outbox(&["run", "--once"])?.matches("packed into").count(), 1);
        cloud.gateway.take_calls()?;

        let mut found = BTreeMap::new();
        for message in cloud.script(&["read-raw", &destination]).await? {
            let body = String::from_utf8(message.body.context("no body")?)?;
            let (meta, payload) = match delivery {
                "raw" => (EventMeta::from_sqs(&message.headers)?, sqs_payload(&message.headers, &body)?),
                _ => (EventMeta::from_sns(body.as_bytes())?, sns_payload(body.as_bytes())?),
            };
            found.insert(meta.id, (meta, payload));
        }
        for (id, expected) in ids.into_iter().zip(&payloads) {
            let (meta, payload) =
                found.get(&id).with_context(|| format!("{destination}: {id} is missing"))?;
            ensure!(payload == expected, "{destination}: the payload of {meta:?} differs");
            let key =
                fixture.texts(&format!("SELECT aggregate_id FROM outbox_tasks WHERE id = '{id}'")).await?;
            ensure!(meta.aggregate_id == key[0] && meta.event_type.as_deref() == Some("Placed"), "{meta:?}");
            ensure!(meta.traceparent.as_deref() == (key[0] == "many").then_some(TRACE), "{meta:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fifo_queue_drops_a_resend_but_not_a_replay() -> Result<()> {
    let cloud = Cloud::start(Service::Sqs, true).await?;
    let destination = cloud.new_destination("raw").await?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&cloud, &destination, "")).await?;
    fixture.insert("a", 1).await?;
    fixture.outbox(&["run", "--once"])?;
    fixture.execute("UPDATE outbox_tasks SET status = 'PENDING'").await?;
    fixture.outbox(&["run", "--once"])?;
    assert_eq!(cloud.gateway.take_calls()?.0, [1, 1]);
    assert_eq!(cloud.consume(&destination).await?.len(), 1);
    fixture.outbox(&["replay", "--all", "--yes"])?;
    fixture.outbox(&["run", "--once"])?;
    assert_eq!(cloud.consume(&destination).await?.len(), 1);
    Ok(())
}
