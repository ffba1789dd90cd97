//! Determines the outcome of each message when several messages are published on the same channel.

use std::collections::HashMap;

use lapin::message::BasicReturnMessage;
use lapin::options::BasicPublishOptions;
use lapin::{Channel, Confirmation};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::message::Outgoing;

/// Maximum number of messages that share a channel. Each channel is a server process and sends its own
/// confirm packets, so using one channel per message halves throughput.
const MAX_MESSAGES_PER_CHANNEL: usize = 32;

/// The result of publishing one message.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The message was routed and stored.
    Acked,
    /// The message was routed, but a queue rejected it.
    Nacked,
    /// The message could not be routed to any queue.
    Returned {
        /// The server's reply code and text.
        reason: String,
        /// Whether the server then confirmed the message with an ack.
        is_acked: bool,
    },
    /// A server response could not be matched to a message.
    Unmatched,
    /// The channel or connection was closed.
    Failed(lapin::Error),
}

/// A channel and the group of messages in flight on it.
///
/// When the server returns a message as unroutable, lapin attaches the message to the next publisher confirm.
/// That confirm often belongs to a different message. Outcomes are therefore determined only when all
/// confirms have arrived or the deadline is near.
pub(super) struct SharedChannel {
    pub(super) channel: Channel,
    confirms: watch::Sender<Confirms>,
}

/// The confirms and returned messages received on a shared channel.
#[derive(Default)]
struct Confirms {
    joined: usize,
    unconfirmed: usize,
    /// Maps the ID of each unroutable message to the reason that the server gave.
    returned: HashMap<String, String>,
    /// Whether the server returned an unroutable message that has no ID and so cannot be identified.
    has_unmatched_return: bool,
    /// The error that closed the channel. After such an error, lapin may not have reported all unroutable
    /// messages, so an ack no longer proves delivery.
    failed: Option<lapin::Error>,
}

impl SharedChannel {
    /// Wraps an idle channel and reserves a slot for the first message.
    pub(super) fn new(channel: Channel) -> Self {
        let confirms = watch::Sender::new(Confirms::default());
        confirms.send_modify(Confirms::reserve_slot);
        Self { channel, confirms }
    }

    /// Tries to reserve a slot for another message, and returns whether it succeeded.
    pub(super) fn join(&self) -> bool {
        let mut joined = false;
        self.confirms.send_if_modified(|confirms| {
            // Once all confirms have arrived, the sending tasks start to read their outcomes. No new message
            // may join the channel after that.
            joined = confirms.unconfirmed > 0 && confirms.joined < MAX_MESSAGES_PER_CHANNEL;
            if joined {
                confirms.reserve_slot();
            }
            false
        });
        joined
    }

    /// Sends a message and waits for its confirm. The caller must have reserved a slot.
    pub(super) async fn send(&self, message: &Outgoing) -> lapin::Result<Confirmation> {
        let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
        let confirm = self.channel.basic_publish(
            message.address.exchange.as_str().into(),
            message.address.routing_key.as_str().into(),
            options,
            &message.body,
            message.properties.clone(),
        );
        confirm.await?.await
    }

    /// Records a confirm and returns whether it was the last one outstanding.
    pub(super) fn record_confirm(&self, confirmed: &lapin::Result<Confirmation>) -> bool {
        self.confirms.send_if_modified(|confirms| {
            confirms.record_confirm(confirmed);
            confirms.unconfirmed == 0
        })
    }

    /// Waits for all confirms on the channel and returns the outcome of `message`.
    ///
    /// If confirms are still missing at `resolve_by`, returns the outcome only if it is already certain.
    /// Otherwise the future never completes, and the message times out with the batch.
    pub(super) async fn resolve(
        &self,
        message: &Outgoing,
        confirmed: lapin::Result<Confirmation>,
        resolve_by: Instant,
    ) -> Outcome {
        let id = message.message_id.as_str();
        let mut confirms = self.confirms.subscribe();
        let all =
            timeout_at(resolve_by, confirms.wait_for(|confirms| confirms.unconfirmed == 0)).await.is_ok();
        if !all && !self.confirms.borrow().is_certain(id, &confirmed) {
            return std::future::pending().await;
        }
        self.confirms.borrow().outcome(id, confirmed)
    }
}

impl Confirms {
    fn reserve_slot(&mut self) {
        self.joined += 1;
        self.unconfirmed += 1;
    }

    fn record_confirm(&mut self, confirmed: &lapin::Result<Confirmation>) {
        self.unconfirmed -= 1;
        match confirmed {
            Ok(Confirmation::Ack(Some(returned_message)) | Confirmation::Nack(Some(returned_message))) => {
                self.record_return(returned_message);
            }
            Ok(_) => {}
            Err(error) => self.failed = Some(error.clone()),
        }
    }

    fn record_return(&mut self, returned_message: &BasicReturnMessage) {
        match returned_message.properties.message_id() {
            Some(id) => {
                self.returned.insert(
                    id.to_string(),
                    format!("{} {}", returned_message.reply_code, returned_message.reply_text),
                );
            }
            None => self.has_unmatched_return = true,
        }
    }

    /// Returns whether this message's outcome is known without waiting for other confirms.
    ///
    /// If a confirm has no unroutable message attached, all earlier unroutable messages are already in
    /// `returned`. This relies on two orderings. The server sends `basic.return` before the message's
    /// confirm, and lapin wakes tasks in the order of their confirms.
    fn is_certain(&self, id: &str, confirmed: &lapin::Result<Confirmation>) -> bool {
        let has_no_return =
            !matches!(confirmed, Ok(Confirmation::Ack(Some(_)) | Confirmation::Nack(Some(_))));
        has_no_return || self.returned.contains_key(id)
    }

    /// Returns the message's outcome. Call this only when all confirms have arrived or [`Self::is_certain`]
    /// is true.
    fn outcome(&self, id: &str, confirmed: lapin::Result<Confirmation>) -> Outcome {
        match (confirmed, self.returned.get(id), &self.failed) {
            (Err(error), ..) => Outcome::Failed(error),
            (Ok(confirm), Some(reason), _) => {
                Outcome::Returned { reason: reason.clone(), is_acked: confirm.is_ack() }
            }
            (_, _, Some(error)) => Outcome::Failed(error.clone()),
            _ if self.has_unmatched_return => Outcome::Unmatched,
            (Ok(Confirmation::Ack(_)), ..) => Outcome::Acked,
            (Ok(Confirmation::Nack(_)), ..) => Outcome::Nacked,
            (Ok(Confirmation::NotRequested), ..) => Outcome::Unmatched,
        }
    }
}

#[cfg(test)]
mod tests {
    use lapin::message::Delivery;
    use lapin::{BasicProperties, ErrorKind};

    use super::*;

    /// Builds a lapin ack. If `returned` is set, attaches an unroutable message with that ID.
    fn acked(returned: Option<&str>) -> lapin::Result<Confirmation> {
        let returned_message = returned.map(|id| {
            let mut delivery = Delivery::mock(0, "".into(), "nowhere".into(), false, Vec::new());
            delivery.properties = BasicProperties::default().with_message_id(id.into());
            BasicReturnMessage { delivery, reply_code: 312, reply_text: "NO_ROUTE".into() }
        });
        Ok(Confirmation::Ack(returned_message))
    }

    fn confirms(results: &[lapin::Result<Confirmation>]) -> Confirms {
        let mut confirms = Confirms::default();
        for confirmed in results {
            confirms.reserve_slot();
            confirms.record_confirm(confirmed);
        }
        confirms
    }

    #[test]
    fn returned_messages_are_matched_by_id() {
        let confirms = confirms(&[acked(Some("b")), acked(Some("c")), acked(None)]);
        assert!(matches!(confirms.outcome("a", acked(Some("b"))), Outcome::Acked));
        assert!(matches!(confirms.outcome("b", acked(Some("c"))), Outcome::Returned { .. }));
        assert!(matches!(confirms.outcome("c", acked(None)), Outcome::Returned { is_acked: true, .. }));
        let nacked = confirms.outcome("c", Ok(Confirmation::Nack(None)));
        assert!(matches!(nacked, Outcome::Returned { is_acked: false, .. }));
    }

    /// One message on the channel is never confirmed. The outcomes of the others can still be certain.
    #[test]
    fn a_confirm_without_a_return_is_final_while_others_are_pending() {
        let mut confirms = confirms(&[acked(Some("b")), acked(None), acked(Some("d"))]);
        confirms.reserve_slot();
        assert!(confirms.is_certain("b", &acked(None)), "message b is known to be unroutable");
        assert!(confirms.is_certain("c", &acked(None)));
        assert!(!confirms.is_certain("a", &acked(Some("b"))), "message a may still be unroutable");
        assert!(matches!(confirms.outcome("c", acked(None)), Outcome::Acked));
    }

    #[test]
    fn acks_are_not_trusted_after_a_channel_error() {
        let gone = || Err(ErrorKind::FutureCompleted.into());
        let confirms = confirms(&[acked(Some("b")), acked(None), gone()]);
        assert!(
            matches!(confirms.outcome("a", acked(Some("b"))), Outcome::Failed(_)),
            "the channel error may hide that this message was unroutable"
        );
        assert!(matches!(confirms.outcome("b", acked(None)), Outcome::Returned { .. }));
        assert!(matches!(confirms.outcome("c", gone()), Outcome::Failed(_)));
    }
}
