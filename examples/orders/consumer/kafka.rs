//! A complete consumer with an inbox, for Kafka and SQLite. For PostgreSQL, define and open `Pool` as in
//! `rabbitmq.rs`.

mod inbox;
mod worker;

use std::env;
use std::panic::catch_unwind;
use std::time::Duration;

use anyhow::{Context, Result};
use processed_events::{EventMeta, ProcessedEvents};
use rdkafka::ClientConfig;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::KafkaError;
use rdkafka::error::RDKafkaErrorCode::{
    AllBrokersDown, BrokerTransportFailure, State, UnknownTopicOrPartition,
};
use rdkafka::message::{BorrowedHeaders, Header, Headers, Message};
use sqlx::sqlite::SqliteConnectOptions;

type Pool = sqlx::SqlitePool;

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().init();
    let database = env::var("DATABASE_URL").context("set DATABASE_URL")?;
    let brokers = env::var("KAFKA_BROKERS").context("set KAFKA_BROKERS")?;
    let topic = env::var("KAFKA_TOPIC").context("set KAFKA_TOPIC")?;
    let options = database.parse::<SqliteConnectOptions>()?.busy_timeout(Duration::from_secs(30));
    let pool = Pool::connect_with(options).await?;
    ProcessedEvents::default().migrate(&mut pool.acquire().await?).await?;
    tokio::spawn(inbox::purge_hourly(pool.clone()));
    let consumer = subscribe(&brokers, &topic)?;
    worker::run_during(&database, &pool, consume(&consumer, &pool)).await
}

async fn consume(consumer: &StreamConsumer, pool: &Pool) -> Result<()> {
    loop {
        let message = match consumer.recv().await {
            // librdkafka recovers from these errors. Continuing after another error could skip messages.
            Err(KafkaError::MessageConsumption(
                error @ (AllBrokersDown | BrokerTransportFailure | UnknownTopicOrPartition),
            )) => {
                tracing::warn!(%error, "waiting for Kafka");
                continue;
            }
            result => result?,
        };
        let headers = message.headers().map(readable_headers).unwrap_or_default();
        let meta = EventMeta::from_kafka(
            headers.iter().map(|header| (header.key, header.value.unwrap_or_default())),
        );
        let envelope = (message.topic(), message.partition(), message.offset(), message.key(), headers);
        inbox::store(pool, meta, envelope, message.payload().unwrap_or_default()).await?;
        // Store the offset only after the commit. librdkafka sends stored offsets to Kafka periodically.
        match consumer.store_offset_from_message(&message) {
            // The partition was reassigned. Its new consumer skips the message as a duplicate.
            Err(KafkaError::StoreOffset(State)) => {}
            result => result?,
        }
    }
}

/// Omits the headers whose name is not UTF-8. rdkafka panics on them, and would do so again after each restart.
fn readable_headers(headers: &BorrowedHeaders) -> Vec<Header<'_, &[u8]>> {
    (0..headers.count()).filter_map(|index| catch_unwind(|| headers.get(index)).ok()).collect()
}

fn subscribe(brokers: &str, topic: &str) -> Result<StreamConsumer> {
    let consumer: StreamConsumer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("group.id", "balances-inbox")
        // By default, an offset is stored as soon as its message is received, so a crash could lose it.
        .set("enable.auto.offset.store", "false")
        // By default, a new group skips the messages that the topic already has.
        .set("auto.offset.reset", "earliest")
        // The partitions of a killed consumer are reassigned after this timeout.
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "2000")
        .create()?;
    consumer.subscribe(&[topic])?;
    tracing::info!("subscribed");
    Ok(consumer)
}
