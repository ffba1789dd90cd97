//! A complete consumer with an inbox, for RabbitMQ and PostgreSQL.

mod inbox;
mod worker;

use std::env;

use anyhow::{Context, Result, bail};
use futures_util::TryStreamExt;
use lapin::options::{ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, Connection, Consumer, ExchangeKind};
use processed_events::{EventMeta, ProcessedEvents};

type Pool = sqlx::PgPool;

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().init();
    let database = env::var("DATABASE_URL").context("set DATABASE_URL")?;
    let broker = env::var("AMQP_URL").context("set AMQP_URL")?;
    let pool = Pool::connect(&database).await?;
    ProcessedEvents::default().migrate(&mut pool.acquire().await?).await?;
    tokio::spawn(inbox::purge_hourly(pool.clone()));
    worker::run_during(&database, &pool, consume(&broker, &pool)).await
}

async fn consume(url: &str, pool: &Pool) -> Result<()> {
    let connection =
        Connection::connect(url, Default::default()).await.context("cannot connect to RabbitMQ")?;
    let channel = connection.create_channel().await?;
    let mut deliveries = subscribe(&channel).await?;
    tracing::info!("subscribed");
    while let Some(delivery) = deliveries.try_next().await? {
        let properties = &delivery.properties;
        let headers = properties.headers().iter().flat_map(FieldTable::inner);
        let headers =
            headers.filter_map(|(name, value)| Some((name.as_str(), value.as_long_string()?.as_bytes())));
        let meta = EventMeta::from_amqp(properties.content_type().as_ref().map(ShortString::as_str), headers);
        inbox::store(pool, meta, (&delivery.routing_key, properties), &delivery.data).await?;
        // Acknowledge only after the commit. After an error or a crash, RabbitMQ delivers the message again.
        delivery.ack(Default::default()).await?;
    }
    bail!("RabbitMQ cancelled the subscription; check whether the queue was deleted")
}

async fn subscribe(channel: &Channel) -> lapin::Result<Consumer> {
    let (exchange, routing_key, queue) = ("orders", "account.events", "balances-inbox");
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    // Only one replica receives messages at a time, which keeps them in order.
    arguments.insert("x-single-active-consumer".into(), true.into());
    // By default, RabbitMQ 4 drops a message after 20 deliveries, such as restarts while a disk is full.
    arguments.insert("x-delivery-limit".into(), i32::MAX.into());
    channel.queue_declare(queue.into(), QueueDeclareOptions::durable(), arguments).await?;

    let none = FieldTable::default;
    let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
    channel.exchange_declare(exchange.into(), ExchangeKind::Topic, durable, none()).await?;
    channel.queue_bind(queue.into(), exchange.into(), routing_key.into(), Default::default(), none()).await?;
    channel.basic_qos(20, Default::default()).await?;
    channel.basic_consume(queue.into(), "".into(), Default::default(), none()).await
}
