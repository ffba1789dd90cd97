//! The NATS baseline: publishes directly with async-nats.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Result;
use async_nats::HeaderMap;
use async_nats::jetstream::context::PublishAckFuture;

use super::harness::Batches;
use crate::workload::Workload;

/// Publishes all batches and returns the time until all are acknowledged. Uses the same in-flight limit as
/// the NATS sink. Unlike the sink, this baseline does not preserve order after a rejection.
pub(super) async fn time_client(
    url: &str,
    batches: Batches,
    work: &Workload,
    subject: &str,
) -> Result<Duration> {
    let window = work.baseline_batch() as usize;
    batches
        .send(async |batches: Batches| {
            let jetstream = async_nats::jetstream::new(async_nats::connect(url).await?);
            let mut waiting: VecDeque<PublishAckFuture> = VecDeque::new();
            while let Some(batch) = batches.next() {
                for event in batch {
                    if waiting.len() >= window
                        && let Some(first) = waiting.pop_front()
                    {
                        first.await?;
                    }
                    let mut headers = HeaderMap::new();
                    headers.insert("Nats-Msg-Id", event.id.to_string());
                    let body = event.payload.bytes().cloned().unwrap_or_default();
                    waiting
                        .push_back(jetstream.publish_with_headers(subject.to_owned(), headers, body).await?);
                }
            }
            for last in waiting {
                last.await?;
            }
            Ok(())
        })
        .await
}
