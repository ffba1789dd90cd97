//! Starts the brokers for `drain` and `traffic`, and measures each broker's client library as a baseline.

pub(crate) mod harness;
mod kafka;
mod nats;
mod rabbitmq;
mod redis;
mod sqs;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::ValueEnum;
use outbox_sinks::Sink;
use outbox_store::Event;
use outbox_tests::brokers::aws::{Emulator, REGION};
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::brokers::nats::Nats;
use outbox_tests::brokers::rabbitmq::RabbitMq;
use outbox_tests::brokers::redis::Redis;
use serde_json::json;

use self::harness::{Batches, event, events, publish, sink};
use crate::workload::Workload;

/// The broker to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// One node with default settings, `acks=all`.
    Kafka,
    /// One node with quorum queues, persistent messages and publisher confirms.
    Rabbitmq,
    /// One server with `appendfsync always`.
    Redis,
    /// JetStream with file storage and one replica.
    Nats,
    /// Standard queues in the ElasticMQ emulator.
    Sqs,
}

/// A temporary broker that the benchmark started.
pub(crate) enum Broker {
    Kafka(Kafka),
    RabbitMq { url: String, _node: RabbitMq },
    Redis(Redis),
    Nats(Nats),
    Sqs(Emulator),
}

impl Broker {
    pub(crate) fn start(kind: Kind) -> Result<Self> {
        Ok(match kind {
            Kind::Kafka => Self::Kafka(Kafka::start(1)?),
            Kind::Rabbitmq => {
                let node = RabbitMq::start()?;
                let url = node.vhost().url();
                Self::RabbitMq { url, _node: node }
            }
            Kind::Redis => Self::Redis(Redis::start(&[])?),
            Kind::Nats => Self::Nats(Nats::start("")?),
            Kind::Sqs => Self::Sqs(Emulator::elasticmq()?),
        })
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Kafka(kafka) => kafka.brokers(),
            Self::RabbitMq { url, .. } => url.clone(),
            Self::Redis(redis) => format!("redis://127.0.0.1:{}", redis.port()),
            Self::Nats(nats) => format!("nats://127.0.0.1:{}", nats.port()),
            Self::Sqs(emulator) => emulator.endpoint(),
        }
    }

    /// Returns the sink configuration for this broker.
    pub(crate) fn options(&self) -> serde_json::Value {
        let url = self.url();
        match self {
            Self::Kafka(_) => json!({ "type": "kafka", "brokers": url, "create": true }),
            Self::RabbitMq { .. } => json!({ "type": "rabbitmq", "url": url, "create": true }),
            Self::Redis(_) => json!({ "type": "redis", "url": url, "create": true }),
            Self::Nats(_) => json!({ "type": "nats", "url": url }),
            Self::Sqs(_) => json!({
                "type": "sqs",
                "endpoint": url,
                "region": REGION,
                "access_key_id": sqs::DUMMY_KEY,
                "secret_access_key": sqs::DUMMY_KEY,
            }),
        }
    }

    /// Creates a topic, queue or stream, and warms it up by publishing one event.
    async fn create_destination(&self, sink: &dyn Sink, work: &Workload, destination: &str) -> Result<()> {
        match self {
            Self::Nats(server) => server.create_stream(destination, serde_json::Value::Null)?,
            Self::Sqs(_) => sqs::create_queue(&self.url(), destination).await?,
            _ => {}
        }
        publish(sink, &[event(work, 0)], destination).await
    }

    /// Creates a destination, and returns the median time that a sink with the given `options` needs to publish
    /// one event to it and receive the acknowledgement.
    pub(crate) async fn round_trip(&self, options: serde_json::Value, destination: &str) -> Result<Duration> {
        let (sink, work) =
            (sink(options)?, Workload { rows: 21, keys: 1, payload: 30, batch: Some(1), runs: 1 });
        self.create_destination(&*sink, &work, destination).await?;
        let mut times = Vec::new();
        for event in events(&work).chunks(1) {
            let start = Instant::now();
            publish(&*sink, event, destination).await?;
            times.push(start.elapsed());
        }
        sink.close().await;
        times.sort();
        Ok(times[times.len() / 2])
    }

    /// Publishes `events` directly through the client library, and returns the time until all are
    /// acknowledged.
    async fn time_client(
        &self,
        events: &Arc<Vec<Event>>,
        work: &Workload,
        destination: &str,
    ) -> Result<Duration> {
        let (url, batches) = (self.url(), Batches::new(events, work));
        match self {
            Self::Kafka(_) => kafka::time_client(&url, events, work, destination).await,
            Self::RabbitMq { .. } => rabbitmq::time_client(&url, events, work, destination).await,
            Self::Redis(_) => redis::time_client(&url, batches, destination).await,
            Self::Nats(_) => nats::time_client(&url, batches, work, destination).await,
            Self::Sqs(_) => sqs::time_client(&url, events, destination).await,
        }
    }
}

/// Measures the broker's client library as the baseline for one `drain` run. Returns the library's throughput
/// and the name of a new destination for the relay to publish to.
pub(crate) async fn client_round(broker: &Broker, work: &Workload, run: usize) -> Result<(f64, String)> {
    let sink = sink(broker.options())?;
    let [alone, through] = [format!("alone-{run}"), format!("drain-{run}")];
    for destination in [&alone, &through] {
        broker.create_destination(&*sink, work, destination).await?;
    }
    sink.close().await;
    let elapsed = broker.time_client(&events(work), work, &alone).await?;
    Ok((f64::from(work.rows) / elapsed.as_secs_f64(), through))
}
