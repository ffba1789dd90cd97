//! Sends the messages of a batch in order, as requests or over pooled connections.

pub(crate) mod batch;
pub(crate) mod pool;
mod reconnect;
pub(crate) mod requests;

/// Delivers a batch as the relay does, and returns the unclassified results.
#[cfg(all(test, any(feature = "nats", feature = "redis")))]
pub(crate) async fn send(
    sink: &dyn crate::interface::Sink,
    batch: &[crate::interface::Message<'_>],
    deadline: tokio::time::Instant,
) -> Vec<crate::interface::SendResult> {
    let reports = sink.deliver(batch, &crate::interface::Progress::new(deadline)).await;
    reports.into_iter().map(|report| report.seen).collect()
}
