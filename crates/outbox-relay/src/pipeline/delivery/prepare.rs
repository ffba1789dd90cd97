//! Converts claimed events to messages, and removes any messages that are blocked by an open circuit breaker.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use outbox_sinks::{Message, Scope};
use outbox_store::{Claim, Event, Ordering};
use tokio::time::Instant;

use super::decide::Outcome;
use super::encode::{Unsendable, encode};
use crate::pipeline::availability::destination_breaker::Availability;
use crate::pipeline::state::Queue;

/// The maximum number of events in a probe of a sink or destination.
const PROBE_SIZE: usize = 2;

/// The messages to send for a claim, and the provisional outcome of each claimed event.
pub(super) struct Prepared<'a> {
    pub(super) messages: Vec<Message<'a>>,
    /// For each message, the index of its event in the claim.
    pub(super) positions: Vec<usize>,
    pub(super) outcomes: Vec<Outcome>,
}

/// An event that is not sent because its destination is unavailable.
pub(super) struct Waiting {
    pub(super) position: usize,
    pub(super) scope: Scope,
    pub(super) destination: String,
}

/// Routes and encodes each event. Events that cannot be converted get [`Outcome::Invalid`].
pub(super) fn prepare<'a>(queue: &'a Queue, claim: &'a Claim) -> Prepared<'a> {
    let events = &claim.events;
    let blocks = queue.settings.policy.failed_blocks_key();
    let mut blocked: HashSet<(&str, &str)> = HashSet::new();
    let mut prepared = Prepared {
        messages: Vec::with_capacity(events.len()),
        positions: Vec::with_capacity(events.len()),
        outcomes: vec![Outcome::NotSent; events.len()],
    };
    for (position, event) in events.iter().enumerate() {
        if blocks && blocked.contains(&event.key()) {
            continue;
        }
        match message(queue, claim, event) {
            Ok(message) => {
                prepared.messages.push(message);
                prepared.positions.push(position);
            }
            Err(error) => {
                blocked.insert(event.key());
                prepared.outcomes[position] = Outcome::Invalid(error.0);
            }
        }
    }
    prepared
}

impl Prepared<'_> {
    fn keep(&mut self, which: &[bool]) {
        let mut index = 0;
        self.messages.retain(|_| {
            index += 1;
            which[index - 1]
        });
        let mut kept = which.iter();
        self.positions.retain(|_| kept.next().is_some_and(|keep| *keep));
    }

    /// Removes the messages for unavailable destinations, and returns the events to postpone.
    ///
    /// If it is time to probe a destination, up to two of its messages are kept as the probe. No other batch
    /// may send to that destination until the probe ends or `deadline` passes.
    pub(super) fn remove_unavailable(&mut self, queue: &Queue, deadline: Instant) -> Vec<Waiting> {
        let mut failures = queue.sink.failures.lock();
        if failures.destinations.is_empty() {
            return Vec::new();
        }
        let ordering = queue.settings.policy.ordering;
        let targets =
            self.messages.iter().map(|message| (queue.sink.sink.place(message), destination_of(message)));
        let targets: Vec<(Scope, &str)> = targets.collect();
        let mut heads: HashMap<(Scope, &str), Vec<usize>> = HashMap::new();
        self.heads(ordering)
            .into_iter()
            .for_each(|index| heads.entry(targets[index]).or_default().push(index));
        let probes: HashMap<(Scope, &str), [usize; PROBE_SIZE]> =
            heads.into_iter().map(|(target, heads)| (target, choose_probe(&heads))).collect();
        let mut blocked: HashSet<(&str, &str)> = HashSet::new();
        let mut waiting = Vec::new();
        let mut keep = Vec::with_capacity(self.messages.len());
        for (index, (message, &position)) in self.messages.iter().zip(&self.positions).enumerate() {
            let (scope, destination) = targets[index];
            if ordering == Ordering::Key && blocked.contains(&message.event.key()) {
                keep.push(false);
                continue;
            }
            let may_send = match failures.destinations.availability(scope, destination) {
                Availability::Available => true,
                Availability::ProbeDue { .. } => {
                    probes.get(&targets[index]).is_some_and(|probe| probe.contains(&index))
                }
                Availability::Unavailable { .. } => false,
            };
            if !may_send {
                blocked.insert(message.event.key());
                waiting.push(Waiting { position, scope, destination: destination.to_owned() });
            }
            keep.push(may_send);
        }
        for ((scope, destination), probe) in probes {
            let is_probed = probe.iter().any(|index| keep[*index]);
            if is_probed
                && matches!(
                    failures.destinations.availability(scope, destination),
                    Availability::ProbeDue { .. }
                )
            {
                failures.destinations.begin_probe(scope, destination, deadline);
            }
        }
        drop(failures);
        self.keep(&keep);
        waiting
    }

    /// Removes all messages except those chosen to probe the sink.
    pub(super) fn keep_probe(&mut self, ordering: Ordering) {
        let heads = self.heads(ordering);
        if heads.is_empty() {
            return;
        }
        let probe = choose_probe(&heads);
        let keep: Vec<bool> = (0..self.messages.len()).map(|index| probe.contains(&index)).collect();
        self.keep(&keep);
    }

    /// Returns the index of the first message of each key, or all indexes if the queue is unordered.
    fn heads(&self, ordering: Ordering) -> Vec<usize> {
        let mut seen = HashSet::new();
        let all = 0..self.messages.len();
        all.filter(|index| seen.insert(self.messages[*index].event.key()) || ordering == Ordering::None)
            .collect()
    }
}

/// Picks two messages to send as a probe. One is the last candidate, which is the least likely to resemble
/// the messages that already failed. The other is random, so that every message is eventually tried.
fn choose_probe(heads: &[usize]) -> [usize; PROBE_SIZE] {
    [heads[heads.len() - 1], heads[rand::random_range(0..heads.len())]]
}

pub(super) fn destination_of<'m>(message: &'m Message<'_>) -> &'m str {
    message.destination.as_deref().unwrap_or_default()
}

fn message<'a>(queue: &'a Queue, claim: &Claim, event: &'a Event) -> Result<Message<'a>, Unsendable> {
    if let Some(column) = event.unreadable_column() {
        return Err(Unsendable(format!(
            "{column}: contains bytes that cannot be converted from the database's encoding to UTF-8; correct the column with \
             an UPDATE and retry the event, or discard it"
        )));
    }
    let destination = queue.destination(event)?;
    let encoded = encode(queue.sink.envelope, queue.name(), event)?;
    Ok(Message {
        event,
        queue: queue.name(),
        destination,
        headers: encoded.headers,
        body: encoded.body,
        claimed_at: claim.claimed_at,
    })
}

impl Queue {
    /// Returns the event's own destination if it has one. Otherwise renders the queue's template.
    fn destination<'a>(&self, event: &'a Event) -> Result<Option<Cow<'a, str>>, Unsendable> {
        let needed = self.sink.sink.needs_destination();
        if let Some(own) = event.destination.as_deref().filter(|own| !own.is_empty()) {
            return Ok(Some(own.into()));
        }
        let rendered = self.template.as_ref().map(|template| template.render(self.name(), event));
        match rendered {
            Some(Ok(destination)) => Ok(Some(destination.into())),
            Some(Err(error)) if needed => Err(Unsendable(format!("destination: {error}"))),
            None if needed => Err(Unsendable(format!(
                "no destination: set `destination` under [queues.{}], or the row's destination column",
                self.name()
            ))),
            _ => Ok(None),
        }
    }
}
