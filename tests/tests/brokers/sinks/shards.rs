//! Tests several databases that deliver events with the same ids to one broker.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::postgres;
use processed_events::{EventMeta, ProcessedEvents, SeqGuard, once};
use sqlx::{Connection, SqliteConnection};

use super::kafka::{Cluster, topic};
use super::{Broker, Received, relay_config};

const TIMEOUT: Duration = Duration::from_secs(60);
const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
const SHARDS: [&str; 3] = ["shard-a", "shard-b", "shard-c"];
const KEYS: i64 = 20;
/// The number of events that a shard writes before, during and after the outage.
const ROUND: i64 = 200;

/// Enqueues events that have the same keys and ids on every shard. The payload counts a key's events.
async fn write_round(shard: &mut Fixture, round: i64) -> Result<()> {
    let event = |n: i64| {
        NewEvent::new("Order", (n % KEYS).to_string())
            .json_text((n / KEYS).to_string())
            .id(uuid::Uuid::from_u64_pair(1, n.unsigned_abs()))
    };
    shard.enqueue((round * ROUND..(round + 1) * ROUND).map(event).collect()).await
}

/// Processes the messages as the manual recommends. Returns the payloads that were applied, by store and key.
async fn deduplicate(messages: &[Received]) -> Result<HashMap<(String, String), Vec<i64>>> {
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let (guard, mut applied) = (SeqGuard::for_consumer("billing")?, HashMap::<_, Vec<_>>::new());
    ProcessedEvents::default().migrate(&mut database).await?;
    guard.migrate(&mut database).await?;
    let mut tx = database.begin().await?;
    for message in messages {
        let meta = EventMeta::from_kafka(&message.headers)?;
        if !once(&mut tx, "billing", meta.qualified_id()).await?.is_first() {
            continue;
        }
        let arrival =
            guard.advance(&mut tx, &meta.qualified_aggregate_type(), &meta.aggregate_id, meta.seq).await?;
        ensure!(arrival.is_in_order(), "{meta:?}");
        let payload = serde_json::from_slice(message.body.as_deref().unwrap_or_default())?;
        applied.entry((meta.store.context("no store")?, meta.aggregate_id)).or_default().push(payload);
    }
    Ok(applied)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_of_three_shards_is_processed_once_although_one_server_crashes() -> Result<()> {
    let (kafka, topic) = (Cluster::shared().await?, topic("shards"));
    kafka.create(&topic).await?;
    let servers = SHARDS.map(|_| postgres::start_installed());
    let (mut shards, mut relays) = (Vec::new(), Vec::new());
    for (name, server) in SHARDS.into_iter().zip(&servers) {
        let config = relay_config(&kafka, &topic, "batch = 10\nlease = \"5s\"\npublish_timeout = \"4s\"");
        let mut shard = Fixture::with_url(Engine::Postgres, server.create_database().await?, config).await?;
        shard.environment.push(("OUTBOX_STORE__NAME", name.to_owned()));
        relays.push(shard.relay("relay")?);
        write_round(&mut shard, 0).await?;
        shards.push(shard);
    }
    shards[0].until(PUBLISHED, ROUND, TIMEOUT).await.with_context(|| relays[0].log())?;
    // A crash can undo a settle. Send some events again, so that there are duplicates in any case.
    shards[0].execute("UPDATE outbox_tasks SET status = 'PENDING' WHERE seq <= 30").await?;
    write_round(&mut shards[0], 1).await?;
    servers[0].kill()?;
    for (shard, relay) in shards.iter_mut().zip(&relays).skip(1) {
        write_round(shard, 1).await?;
        shard.until(PUBLISHED, 2 * ROUND, TIMEOUT).await.with_context(|| relay.log())?;
    }
    servers[0].launch()?;
    shards[0].reconnect().await?;
    for (shard, relay) in shards.iter_mut().zip(&relays) {
        write_round(shard, 2).await?;
        shard.until(PUBLISHED, 3 * ROUND, TIMEOUT).await.with_context(|| relay.log())?;
    }

    let messages = kafka.consume(&topic).await?;
    ensure!(messages.len() as i64 > 9 * ROUND, "there are no duplicates among {} messages", messages.len());
    let applied = deduplicate(&messages).await?;
    ensure!(applied.len() as i64 == 3 * KEYS, "only {} keys were processed", applied.len());
    for (key, payloads) in applied {
        ensure!(payloads.iter().copied().eq(0..3 * ROUND / KEYS), "{key:?}: {payloads:?}");
    }
    Ok(())
}
