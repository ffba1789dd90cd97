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
use crate::batch::{Published, publish_with_progress};
use crate::{Answer, Cause, Message, Progress, Refusal};

/// The sink normally waits for all confirms on a channel before it reports any result. When only this much
/// time is left before the deadline, it reports the results that are already certain.
const RESOLVE_MARGIN: Duration = Duration::from_millis(50);

impl RabbitMq {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Published {
        let all = |error: &str| {
            Published::at_once(Instant::now(), vec![Answer::refused(Cause::Sink, error); batch.len()])
        };
        let deadline = progress.deadline();
        let link = match self.pool.get(deadline).await {
            Ok(link) => link,
            Err(error) => return all(&error),
        };
        if link.is_blocked() {
            link.release();
            return all(BLOCKED);
        }
        let (routed, concurrency) =
            (RoutingLog::default(), self.config.max_in_flight.min(link.channel_limit()));
        let resolve_by = deadline.checked_sub(RESOLVE_MARGIN).unwrap_or(deadline);
        let send = |message| self.send(&link, message, resolve_by, &routed);
        let mut published = publish_with_progress(batch, progress, concurrency, send).await;
        routed.reclassify(batch, &mut published.answers);
        // Discard the connection if any message timed out, because the message may still be in a send buffer.
        let any_timed_out = explain_timeouts(&mut published.answers, link.is_blocked());
        link.end(&published.answers, !any_timed_out);
        published
    }

    async fn send(
        &self,
        link: &Link,
        message: &Message<'_>,
        resolve_by: Instant,
        routed: &RoutingLog,
    ) -> Answer {
        let outgoing = match Outgoing::new(message, &self.config.exchange, link.frame_max()) {
            Ok(outgoing) => outgoing,
            Err(error) => return error.into(),
        };
        let mut outcome = link.publish(&outgoing, resolve_by).await;
        if self.config.create && is_missing(&outgoing, &outcome) {
            if let Err(error) = self.declare(link, &outgoing).await {
                let error = format!("{} cannot be created: {}", outgoing.address, errors::describe(&error));
                return Answer::refused(Cause::Destination, error);
            }
            outcome = link.publish(&outgoing, resolve_by).await;
        }
        routed.record(&outgoing, &outcome);
        answer(&outgoing, outcome)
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

fn answer(outgoing: &Outgoing, outcome: Outcome) -> Answer {
    let address = &outgoing.address;
    match outcome {
        Outcome::Acked => Answer::Acked { receipt: Some(address.to_string()) },
        // A nack reflects the state of the queue, never the content of the message.
        Outcome::Nacked => Answer::refused(
            Cause::Destination,
            format!(
                "a queue for {address} rejected the message (nack); check whether the queue is full or its \
                 nodes are down"
            ),
        ),
        Outcome::Returned { reason } if address.is_queue() => Answer::refused(
            Cause::Destination,
            format!(
                "{address} is unroutable ({reason}): the queue does not exist, or its node is down; \
                 declare a durable queue, or set `create = true`"
            ),
        ),
        // Keep the failure retryable, because messages are also unroutable during a restart of the queue's
        // node. `RoutingLog::reclassify` may later change the cause to `Destination`.
        Outcome::Returned { reason } => Answer::refused(
            Cause::Unclear,
            format!(
                "{address} is unroutable ({reason}): no queue is bound to this routing key, or the queue's \
                 node is down; bind a queue"
            ),
        ),
        Outcome::Unmatched => {
            Answer::refused(Cause::Sink, "cannot match RabbitMQ's response to the published message")
        }
        Outcome::Failed(error) => errors::answer(address, &error),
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

    fn reclassify(self, batch: &[Message<'_>], answers: &mut [Answer]) {
        let Routes { exchanges, returned } = self.0.into_inner();
        for (message, answer) in batch.iter().zip(answers) {
            let Answer::Refused(refusal) = answer else { continue };
            match returned.get(&message.event.id.to_string()) {
                Some(exchange) if !exchanges.contains(exchange) => refusal.cause = Cause::Destination,
                _ => {}
            }
        }
    }
}

/// Returns whether any message timed out. If RabbitMQ is blocking publishers because of a memory or disk
/// alarm, also replaces each timeout with an error that mentions the alarm.
fn explain_timeouts(answers: &mut [Answer], blocked: bool) -> bool {
    let mut any = false;
    for answer in answers {
        if let Answer::Refused(refusal) = answer
            && refusal.silent
        {
            any = true;
            if blocked {
                *refusal = Refusal {
                    cause: Cause::Sink,
                    error: BLOCKED.to_owned(),
                    retry_after: None,
                    silent: false,
                };
            }
        }
    }
    any
}
