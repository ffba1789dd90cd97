//! Checks that a broker receives each committed event once, in order within its key, with its payload and
//! headers unchanged. The stored receipt must match the message's position in the broker.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use super::{Broker, Received, relay_config};

const KEYS: usize = 200;

/// Broker limitations that the test allows for when comparing sent and received messages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// Whether an event without a payload (a tombstone) arrives as a message with an empty body.
    pub(crate) tombstone_is_empty: bool,
}

/// The message that an enqueued event is expected to produce.
struct Sent {
    id: Uuid,
    key: String,
    headers: BTreeMap<String, String>,
    body: Option<Vec<u8>>,
}

/// Delivers thousands of events across 200 keys, and compares them with the messages that the broker received.
pub(crate) async fn run(broker: &dyn Broker, engine: Engine, limits: Limits) -> Result<()> {
    let destination = format!("fidelity-{}", Uuid::now_v7().simple());
    broker.create(&destination).await?;
    let events = if outbox_tests::is_long_run() { 20_000 } else { 2_000 };
    run_with(broker, engine, &destination, events, limits).await
}

/// Works like [`run`], with a destination that exists and a multiple of 200 events.
pub(crate) async fn run_with(
    broker: &dyn Broker,
    engine: Engine,
    destination: &str,
    events: usize,
    limits: Limits,
) -> Result<()> {
    let mut fixture = Fixture::new(engine, relay_config(broker, destination, "")).await?;
    let mut sent = Vec::with_capacity(events);
    let mut rng = StdRng::seed_from_u64(7);
    for _ in 0..events / 200 {
        let (events, expected): (Vec<_>, Vec<_>) = (0..200).map(|_| random_event(&mut rng)).unzip();
        fixture.enqueue(events).await?;
        sent.extend(expected);
    }
    fixture.outbox(&["run", "--once"])?;
    let left = fixture.number("SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'").await?;
    ensure!(left == 0, "{left} rows are not PUBLISHED");
    let received = broker.consume(destination).await?;
    compare(&sent, &received, limits)?;
    let receipts = fixture.receipts().await?;
    for message in &received {
        let receipt = receipts.get(&message.id()?).context("an event has no receipt")?;
        ensure!(!receipt.is_empty(), "a receipt is empty");
        ensure!(
            message.position.is_empty() || *receipt == message.position,
            "the stored receipt is {receipt}, but the message is at {}",
            message.position
        );
    }
    Ok(())
}

/// Generates a random tombstone, binary event or JSON event, together with its expected message.
fn random_event(rng: &mut StdRng) -> (NewEvent, Sent) {
    let id = Uuid::now_v7();
    let key = format!("k{}", rng.random_range(0..KEYS));
    let mut event = NewEvent::new("Order", &key).id(id).event_type("OrderChanged");
    let mut headers = BTreeMap::from([
        ("outbox-id".to_owned(), id.to_string()),
        ("outbox-queue".to_owned(), "default".to_owned()),
        ("outbox-aggregate-type".to_owned(), "Order".to_owned()),
        ("outbox-aggregate-id".to_owned(), key.clone()),
        ("outbox-event-type".to_owned(), "OrderChanged".to_owned()),
    ]);
    let length = rng.random_range(1..600);
    let bytes: Vec<u8> = (0..length).map(|_| rng.random()).collect();
    let body = match rng.random_range(0..10) {
        0 => None,
        1..=4 => {
            event = event.bytes(bytes.clone());
            headers.insert("content-type".to_owned(), "application/octet-stream".to_owned());
            Some(bytes)
        }
        _ => {
            // Whitespace and the order of JSON keys must be preserved.
            let text = format!("{{ \"z\": {length},\t\"a\": \"{}\" }}", "ä€".repeat(length / 8));
            event = event.json_text(text.clone());
            headers.insert("content-type".to_owned(), "application/json".to_owned());
            Some(text.into_bytes())
        }
    };
    if rng.random_bool(0.5) {
        let trace = format!("00-{:032x}-{:016x}-01", rng.random::<u128>() | 1, rng.random::<u64>() | 1);
        event = event
            .header("traceparent", &trace)
            .header("tenant", "acme & sons")
            .header("ce-specversion", "its own");
        headers.insert("traceparent".to_owned(), trace);
        headers.insert("tenant".to_owned(), "acme & sons".to_owned());
        // This test does not use CloudEvents, so the sink must treat `ce-specversion` as an ordinary header
        // and leave it unchanged.
        headers.insert("ce-specversion".to_owned(), "its own".to_owned());
    }
    (event, Sent { id, key, headers, body })
}

fn compare(sent: &[Sent], received: &[Received], limits: Limits) -> Result<()> {
    let by_id: HashMap<Uuid, &Sent> = sent.iter().map(|sent| (sent.id, sent)).collect();
    let mut seen = HashSet::new();
    let mut last_seq: HashMap<&str, i64> = HashMap::new();
    for message in received {
        let id = message.id()?;
        let sent = by_id.get(&id).with_context(|| format!("received {id}, which was never enqueued"))?;
        ensure!(seen.insert(id), "{id} was delivered twice");
        let body = match &sent.body {
            None if limits.tombstone_is_empty => Some(Vec::new()),
            body => body.clone(),
        };
        ensure!(message.body == body, "{id}: the body differs from the payload");
        for (name, value) in &sent.headers {
            ensure!(
                message.headers.get(name) == Some(value),
                "{id}: {name} is {:?}",
                message.headers.get(name)
            );
        }
        ensure!(message.headers.contains_key("outbox-created-at"), "{id}: no outbox-created-at");
        if let Some(key) = &message.key {
            ensure!(*key == sent.key, "{id}: unexpected key {key}");
        }
        let seq: i64 = message.headers.get("outbox-seq").context("outbox-seq")?.parse()?;
        let last = last_seq.entry(&sent.key).or_insert(0);
        ensure!(*last < seq, "key {}: seq {seq} arrived after seq {last}", sent.key);
        *last = seq;
    }
    ensure!(seen.len() == sent.len(), "{} of {} events arrived", seen.len(), sent.len());
    Ok(())
}
