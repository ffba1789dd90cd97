//! Messages that share a channel.

use std::collections::HashMap;

use lapin::message::BasicReturnMessage;
use lapin::options::BasicPublishOptions;
use lapin::{Channel, Confirmation};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::message::Outgoing;

/// Most messages on a channel at a time. Each channel is a process of the server, and each of its answers a packet, so a
/// channel for every message halves what the server can take.
const MAX_MESSAGES_PER_CHANNEL: usize = 32;

/// What became of one message.
#[derive(Debug)]
pub(super) enum Outcome {
    /// Routed and stored.
    Acked,
    /// Routed, and refused by a queue.
    Nacked,
    /// No queue wanted it.
    Returned {
        /// The server's words.
        reason: String,
    },
    /// Something came back of which nobody knows whose it is.
    Unmatched,
    /// The channel or the connection is gone.
    Failed(lapin::Error),
}

/// Messages that are on a channel together. None of them is judged before all are answered, or nobody can wait any longer:
/// lapin hands a returned message to whichever confirm is resolved next, and that is often another one's.
pub(super) struct SharedChannel {
    pub(super) channel: Channel,
    confirms: watch::Sender<Confirms>,
}

/// What is known of the messages of a volley.
#[derive(Default)]
struct Confirms {
    joined: usize,
    unconfirmed: usize,
    /// Why, by message id.
    returned: HashMap<String, String>,
    /// A message came back without an id.
    has_unmatched_return: bool,
    /// The channel is gone, and with it returns that nobody was told of.
    failed: Option<lapin::Error>,
}

impl SharedChannel {
    /// On a channel with nothing in flight, with a place for one message taken.
    pub(super) fn new(channel: Channel) -> Self {
        let confirms = watch::Sender::new(Confirms::default());
        confirms.send_modify(Confirms::reserve_slot);
        Self { channel, confirms }
    }

    /// Takes a place for one more message, if there is one.
    pub(super) fn join(&self) -> bool {
        let mut joined = false;
        self.confirms.send_if_modified(|confirms| {
            // Once all are answered they are being judged.
            joined = confirms.unconfirmed > 0 && confirms.joined < MAX_MESSAGES_PER_CHANNEL;
            if joined {
                confirms.reserve_slot();
            }
            false
        });
        joined
    }

    /// Sends a message that has a place, and waits for its confirm.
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

    /// Notes an answer; true when it was the last.
    pub(super) fn record_confirm(&self, confirmed: &lapin::Result<Confirmation>) -> bool {
        self.confirms.send_if_modified(|confirms| {
            confirms.record_confirm(confirmed);
            confirms.unconfirmed == 0
        })
    }

    /// What became of a message, once all are answered. After `resolve_by` it counts by itself, where that is certain, and is
    /// otherwise as silent as those that have no answer.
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
                self.record_return(returned_message)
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

    /// Whether the message with this id needs no other one's answer. A return comes before its confirm, and lapin wakes those
    /// whose confirms it resolves in that order: a confirm without a return finds all that came before it in `returned`.
    fn is_certain(&self, id: &str, confirmed: &lapin::Result<Confirmation>) -> bool {
        let has_no_return =
            !matches!(confirmed, Ok(Confirmation::Ack(Some(_)) | Confirmation::Nack(Some(_))));
        has_no_return || self.returned.contains_key(id)
    }

    /// Of the message with this id, once all have landed or it is certain.
    fn outcome(&self, id: &str, confirmed: lapin::Result<Confirmation>) -> Outcome {
        match (confirmed, self.returned.get(id), &self.failed) {
            (Err(error), ..) => Outcome::Failed(error),
            (_, Some(reason), _) => Outcome::Returned { reason: reason.clone() },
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

    /// What lapin says when it resolves a confirm and hands it the return of the message with this id.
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
    fn a_return_is_about_the_message_that_it_names() {
        let confirms = confirms(&[acked(Some("b")), acked(Some("c")), acked(None)]);
        assert!(matches!(confirms.outcome("a", acked(Some("b"))), Outcome::Acked));
        assert!(matches!(confirms.outcome("b", acked(Some("c"))), Outcome::Returned { .. }));
        assert!(matches!(confirms.outcome("c", acked(None)), Outcome::Returned { .. }));
    }

    /// Others are still without an answer, and will stay so.
    #[test]
    fn a_confirm_without_a_return_is_final_while_others_are_pending() {
        let mut confirms = confirms(&[acked(Some("b")), acked(None), acked(Some("d"))]);
        confirms.reserve_slot();
        assert!(confirms.is_certain("b", &acked(None)), "the return of b was already recorded");
        assert!(confirms.is_certain("c", &acked(None)));
        assert!(!confirms.is_certain("a", &acked(Some("b"))), "a return for a may still be queued");
        assert!(matches!(confirms.outcome("c", acked(None)), Outcome::Acked));
    }

    #[test]
    fn after_a_failure_nothing_counts_as_taken() {
        let gone = || Err(ErrorKind::FutureCompleted.into());
        let confirms = confirms(&[acked(Some("b")), acked(None), gone()]);
        assert!(
            matches!(confirms.outcome("a", acked(Some("b"))), Outcome::Failed(_)),
            "a return for this message may have been lost"
        );
        assert!(matches!(confirms.outcome("b", acked(None)), Outcome::Returned { .. }));
        assert!(matches!(confirms.outcome("c", gone()), Outcome::Failed(_)));
    }
}
