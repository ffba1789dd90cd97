//! Publishes a batch to RabbitMQ and converts the server's responses to one result per message.

use std::collections::HashMap;
use std::time::Duration;

use lapin::ExchangeKind;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::Link;
use super::message::Outgoing;
use super::shared_channel::Outcome;
use super::{BLOCKED, RabbitMq, errors};
use crate::batch::{BatchReports, deliver_keyed};
use crate::error::Unreachable;
use crate::{ErrorKind, Message, Progress, Report, SendResult};

/// The sink normally waits for all confirms on a channel before it reports any result. When only this much
/// time is left before the deadline, it reports the results that are already certain.
const RESOLVE_MARGIN: Duration = Duration::from_millis(50);

impl RabbitMq {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> BatchReports {
        let all = |error: Unreachable| BatchReports::uniform(error.into(), Instant::now(), batch.len());
        let deadline = progress.deadline();
        let link = match self.pool.get(deadline).await {
            Ok(link) => link,
            Err(error) => return all(error),
        };
        if link.is_blocked() {
            link.release();
            return all(BLOCKED.into());
        }
        let (routed, concurrency) =
            (RoutingLog::default(), self.config.max_in_flight.min(link.channel_limit()));
        let resolve_by = deadline.checked_sub(RESOLVE_MARGIN).unwrap_or(deadline);
        let send = |message| self.send(&link, message, resolve_by, &routed);
        let mut sent = deliver_keyed(batch, progress, concurrency, send).await;
        routed.reclassify(batch, &mut sent.reports);
        // Discard the connection if any message timed out, because the message may still be in a send buffer.
        let any_timed_out = explain_timeouts(&mut sent.reports, link.is_blocked());
        link.end(&sent.reports, !any_timed_out);
        sent
    }

    async fn send(
        &self,
        link: &Link,
        message: &Message<'_>,
        resolve_by: Instant,
        routed: &RoutingLog,
    ) -> SendResult {
        let outgoing = match Outgoing::new(message, &self.config.exchange, link.frame_max()) {
            Ok(outgoing) => outgoing,
            Err(error) => return error.into(),
        };
        let mut outcome = link.publish(&outgoing, resolve_by).await;
        if self.config.create && is_missing(&outgoing, &outcome) {
            if let Err(error) = self.declare(link, &outgoing).await {
                let error = format!("{} cannot be created: {}", outgoing.address, errors::describe(&error));
                return SendResult::refused(ErrorKind::Place, error);
            }
            outcome = link.publish(&outgoing, resolve_by).await;
        }
        routed.record(&outgoing, &outcome);
        send_result(&outgoing, outcome)
    }

    async fn declare(&self, link: &Link, outgoing: &Outgoing) -> lapin::Result<()> {
        let address = &outgoing.address;
        if address.is_queue() {
            return link.declare_queue(&address.routing_key, &self.config.queue_type).await;
        }
        let kind = match self.config.exchange_type.as_str() {
            "direct" => ExchangeKind::Direct,
            "fanout" => ExchangeKind::Fanout,
            "headers" => ExchangeKind::Headers,
            "topic" => ExchangeKind::Topic,
            other => ExchangeKind::Custom(other.to_owned()),
        };
        link.declare_exchange(&address.exchange, kind).await
    }
}

/// Returns whether the publish failed because of a missing queue or exchange that the sink could create.
fn is_missing(outgoing: &Outgoing, outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Returned { .. } => outgoing.address.is_queue(),
        Outcome::Failed(error) => errors::is_missing(error),
        _ => false,
    }
}

fn send_result(outgoing: &Outgoing, outcome: Outcome) -> SendResult {
    let address = &outgoing.address;
    match outcome {
        Outcome::Acked => SendResult::Accepted { receipt: Some(address.to_string()) },
        // A nack reflects the state of the queue, never the content of the message.
        Outcome::Nacked => SendResult::refused(
            ErrorKind::Place,
            format!(
                "a queue for {address} rejected the message (nack); check whether the queue is full or its \
                 nodes are down"
            ),
        ),
        Outcome::Returned { reason } if address.is_queue() => SendResult::refused(
            ErrorKind::Place,
            format!(
                "{address} is unroutable ({reason}): the queue does not exist, or its node is down; \
                 declare a durable queue, or set `create = true`"
            ),
        ),
        // Keep the failure retryable, because messages are also unroutable during a restart of the queue's
        // node. `RoutingLog::reclassify` may later change the kind to `Place`.
        Outcome::Returned { reason } => SendResult::refused(
            ErrorKind::Unclear,
            format!(
                "{address} is unroutable ({reason}): no queue is bound to this routing key, or the queue's \
                 node is down; bind a queue"
            ),
        ),
        Outcome::Unmatched => {
            SendResult::refused(ErrorKind::Sink, "cannot match RabbitMQ's response to the published message")
        }
        Outcome::Failed(error) => errors::send_result(address, &error),
    }
}

/// Records which exchanges routed messages in a batch, and which messages came back as unroutable.
///
/// If an exchange routed no messages at all, the failures are attributed to the exchange instead of to the
/// individual messages.
#[derive(Debug, Default)]
struct RoutingLog(Mutex<Routes>);

#[derive(Debug, Default)]
struct Routes {
    /// Exchanges that routed a message. A `Vec` is enough, because there are rarely more than two.
    exchanges: Vec<String>,
    /// Maps the ID of each unroutable message to its exchange.
    returned: HashMap<String, String>,
}

impl RoutingLog {
    fn record(&self, outgoing: &Outgoing, outcome: &Outcome) {
        let exchange = &outgoing.address.exchange;
        let mut routes = self.0.lock();
        match outcome {
            Outcome::Acked | Outcome::Nacked => {
                if !routes.exchanges.contains(exchange) {
                    routes.exchanges.push(exchange.clone());
                }
            }
            Outcome::Returned { .. } => {
                routes.returned.insert(outgoing.message_id.to_string(), exchange.clone());
            }
            Outcome::Unmatched | Outcome::Failed(_) => {}
        }
    }

    fn reclassify(self, batch: &[Message<'_>], reports: &mut [Report]) {
        let Routes { exchanges, returned } = self.0.into_inner();
        for (message, report) in batch.iter().zip(reports) {
            let SendResult::Refused(error) = &mut report.seen else { continue };
            match returned.get(&message.event.id.to_string()) {
                Some(exchange) if !exchanges.contains(exchange) => error.about = ErrorKind::Place,
                _ => {}
            }
        }
    }
}

/// Returns whether any message timed out. If RabbitMQ is blocking publishers because of a memory or disk
/// alarm, also replaces each timeout with an error that mentions the alarm.
fn explain_timeouts(reports: &mut [Report], blocked: bool) -> bool {
    let mut any = false;
    for report in reports.iter_mut().filter(|report| matches!(report.seen, SendResult::Silent { .. })) {
        any = true;
        if blocked {
            report.seen = SendResult::refused(ErrorKind::Sink, BLOCKED);
        }
    }
    any
}
