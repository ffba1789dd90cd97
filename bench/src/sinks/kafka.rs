//! The Kafka baseline: publishes directly with librdkafka. Like the sink, it uses `acks=all` and an
//! idempotent producer.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use outbox_store::Event;
use rdkafka::ClientConfig;
use rdkafka::producer::{DeliveryFuture, FutureProducer, FutureRecord};

use super::harness::BATCHES_IN_FLIGHT;
use crate::workload::Workload;

/// Publishes `events` and returns the time until all are acknowledged. Uses the same in-flight limit as the
/// Kafka sink.
pub(super) async fn time_client(
    brokers: &str,
    events: &[Event],
    work: &Workload,
    topic: &str,
) -> Result<Duration> {
    let producer: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("enable.idempotence", "true")
        .set("acks", "all")
        .set("linger.ms", "1")
        .set("partitioner", "murmur2_random")
        .create()?;
    let start = Instant::now();
    let mut waiting = VecDeque::new();
    for event in events {
        if waiting.len() >= work.baseline_batch() as usize * BATCHES_IN_FLIGHT {
            delivered(waiting.pop_front()).await?;
        }
        let body = event.payload.bytes().context("the event has no payload")?;
        let record = FutureRecord::to(topic).key(&event.aggregate_id).payload(body.as_ref());
        waiting.push_back(producer.send_result(record).map_err(|(error, _)| error)?);
    }
    while let Some(next) = waiting.pop_front() {
        delivered(Some(next)).await?;
    }
    Ok(start.elapsed())
}

async fn delivered(delivery: Option<DeliveryFuture>) -> Result<()> {
    if let Some(delivery) = delivery {
        delivery.await?.map_err(|(error, _)| error)?;
    }
    Ok(())
}
