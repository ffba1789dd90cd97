//! The RabbitMQ baseline: publishes persistent, mandatory messages directly with lapin, using publisher
//! confirms.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Confirmation, Connection, ConnectionProperties};
use outbox_store::Event;

use super::harness::BATCHES_IN_FLIGHT;
use crate::workload::Workload;

/// Publishes `events` and returns the time until all are confirmed. Uses the same in-flight limit as the
/// RabbitMQ sink. Unlike the sink, this baseline does not preserve order after a rejection.
pub(super) async fn time_client(
    url: &str,
    events: &[Event],
    work: &Workload,
    queue: &str,
) -> Result<Duration> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
    let start = Instant::now();
    let mut waiting = VecDeque::new();
    for event in events {
        if waiting.len() >= work.baseline_batch() as usize * BATCHES_IN_FLIGHT {
            confirmed(waiting.pop_front()).await?;
        }
        let body = event.payload.bytes().cloned().unwrap_or_default();
        let properties =
            BasicProperties::default().with_delivery_mode(2).with_message_id(event.id.to_string().into());
        waiting.push_back(channel.basic_publish("".into(), queue.into(), options, &body, properties).await?);
    }
    while let Some(next) = waiting.pop_front() {
        confirmed(Some(next)).await?;
    }
    Ok(start.elapsed())
}

async fn confirmed(confirm: Option<lapin::PublisherConfirm>) -> Result<()> {
    if let Some(confirm) = confirm {
        ensure!(matches!(confirm.await?, Confirmation::Ack(None)), "RabbitMQ rejected or returned a message");
    }
    Ok(())
}
