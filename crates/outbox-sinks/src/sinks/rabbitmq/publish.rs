//! Publishes a batch to RabbitMQ and converts the server's responses to one result per message.

use std::time::Duration;

use lapin::ExchangeKind;
use tokio::time::Instant;

use super::config::OnUnroutable;
use super::connection::Link;
use super::message::Outgoing;
use super::shared_channel::Outcome;
use super::{BLOCKED, RabbitMq, errors};
use crate::interface::report::SharedCheck;
use crate::interface::{ErrorKind, Message, Progress, Report, SendResult};
use crate::shared::error::Unreachable;
use crate::shared::sending::batch::{BatchReports, destination, send_keyed};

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
        let concurrency = self.config.max_in_flight.min(link.channel_limit());
        let resolve_by = deadline.checked_sub(RESOLVE_MARGIN).unwrap_or(deadline);
        let targets: Vec<_> = batch.iter().map(destination).collect();
        let send = |index: usize| self.send(&link, &batch[index], resolve_by);
        let mut sent = send_keyed(batch, &targets, progress, concurrency, send).await;
        // Discard the connection if any message timed out, because the message may still be in a send buffer.
        let any_timed_out = explain_timeouts(&mut sent.reports, link.is_blocked());
        link.end(&sent.reports, !any_timed_out);
        sent
    }

    async fn send(&self, link: &Link, message: &Message<'_>, resolve_by: Instant) -> Report {
        let sent = Instant::now();
        let (exchange, property_headers) = (&self.config.exchange, &self.config.property_headers);
        let outgoing = match Outgoing::new(message, exchange, property_headers, link.frame_max()) {
            Ok(outgoing) => outgoing,
            Err(error) => return Report::new(error.into(), sent),
        };
        let mut outcome = link.publish(&outgoing, resolve_by).await;
        if self.config.create && is_missing(&outgoing, &outcome) {
            if let Err(error) = self.declare(link, &outgoing).await {
                let error = format!("{} cannot be created: {}", outgoing.address, errors::describe(&error));
                return Report::new(SendResult::refused(ErrorKind::Place, error), sent);
            }
            outcome = link.publish(&outgoing, resolve_by).await;
        }
        let check = routing_check(&outgoing, &outcome);
        Report { check, ..Report::new(send_result(&outgoing, outcome, self.config.on_unroutable), sent) }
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

fn send_result(outgoing: &Outgoing, outcome: Outcome, on_unroutable: OnUnroutable) -> SendResult {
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
        // This is a missing destination, and not an event without a subscriber, so it is never discarded.
        Outcome::Returned { reason, .. } if address.is_queue() => SendResult::refused(
            ErrorKind::Place,
            format!(
                "{address} is unroutable ({reason}): the queue does not exist, or its node is down; \
                 declare a durable queue, or set `create = true`"
            ),
        ),
        Outcome::Returned { is_acked: true, .. } if on_unroutable == OnUnroutable::Discard => {
            SendResult::Accepted { receipt: Some(format!("discarded as unroutable: {address}")) }
        }
        // Keep the failure retryable, because messages are also unroutable during a restart of the queue's
        // node.
        Outcome::Returned { reason, .. } => SendResult::refused(
            ErrorKind::Unclear,
            format!(
                "{address} is unroutable ({reason}): no queue is bound to this routing key, or the queue's \
                 node is down; bind a queue, or set `on_unroutable = \"discard\"` on the sink"
            ),
        ),
        Outcome::Unmatched => {
            SendResult::refused(ErrorKind::Sink, "cannot match RabbitMQ's response to the published message")
        }
        Outcome::Failed(error) => errors::send_result(address, &error),
    }
}

/// Returns whether the exchange routed the message, if the outcome shows that.
fn routing_check(outgoing: &Outgoing, outcome: &Outcome) -> Option<SharedCheck> {
    let is_routed = match outcome {
        _ if outgoing.address.is_queue() => return None,
        Outcome::Acked | Outcome::Nacked => true,
        Outcome::Returned { .. } => false,
        Outcome::Unmatched | Outcome::Failed(_) => return None,
    };
    Some(SharedCheck::new(&outgoing.address.exchange, is_routed))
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
