//! Converts claimed events to messages, and removes the messages for unavailable or slow destinations.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::{Message, Scope};
use outbox_store::sources::placeholder_error;
use outbox_store::{Claim, Event, Ordering};
use tokio::time::Instant;

use super::capacity::Target;
use super::decide::Outcome;
use super::misconfiguration::Misconfiguration;
use super::results::Results;
use crate::encode::{Unsendable, encode};
use crate::pipeline::availability::destination_breaker::{Availability, PROBE_WAIT_DELAY};
use crate::pipeline::state::Queue;

/// The maximum number of events in a probe of a sink or destination.
const PROBE_SIZE: usize = 2;

/// The messages to send for a claim, and the outcomes of its events so far.
pub(super) struct Prepared<'a> {
    pub(super) messages: Vec<Message<'a>>,
    /// For each message, the position of its event in the claim.
    pub(super) positions: Vec<usize>,
    pub(super) results: Results<'a>,
    is_ordered: bool,
    /// For each event, the part of the sink that it is sent to, if that can be slow independently of the others.
    targets: Vec<Option<Target>>,
}

/// The reason that an event cannot be converted to a message.
pub(super) enum Obstacle {
    /// The event's own values are invalid.
    Event(String),
    /// The queue's or sink's configuration is invalid.
    Configuration(String),
}

impl From<Unsendable> for Obstacle {
    fn from(Unsendable(error): Unsendable) -> Self {
        Self::Event(error)
    }
}

/// Routes and encodes each event. Events that cannot be converted get [`Outcome::Invalid`], or are snoozed if the
/// configuration is the cause.
pub(super) fn prepare<'a>(
    queue: &'a Queue,
    misconfiguration: &Misconfiguration,
    claim: &'a Claim,
) -> Prepared<'a> {
    let (events, policy) = (&claim.events, &queue.settings.policy);
    let mut prepared = Prepared {
        messages: Vec::with_capacity(events.len()),
        positions: Vec::with_capacity(events.len()),
        results: Results::new(events, policy.ordering),
        is_ordered: policy.ordering == Ordering::Key,
        targets: vec![None; events.len()],
    };
    for (position, event) in events.iter().enumerate() {
        if !prepared.results.is_open(position) {
            continue;
        }
        let header_error = misconfiguration.header_error.clone().map(Obstacle::Configuration);
        match header_error.map_or_else(|| message(queue, claim, event), Err) {
            Ok(message) => {
                prepared.messages.push(message);
                prepared.positions.push(position);
            }
            Err(Obstacle::Configuration(error)) => {
                prepared.results.stop_key(position, misconfiguration.snooze(&error));
            }
            Err(Obstacle::Event(error)) if policy.failed_blocks(&event.aggregate_type) => {
                prepared.results.stop_key(position, Outcome::Invalid(error));
            }
            Err(Obstacle::Event(error)) => prepared.results.set(position, Outcome::Invalid(error)),
        }
    }
    prepared
}

impl<'a> Prepared<'a> {
    pub(super) fn into_results(self) -> Results<'a> {
        self.results
    }

    pub(super) fn target(&self, position: usize) -> Option<&Target> {
        self.targets[position].as_ref()
    }

    /// Keeps the messages for which `may_send` returns true, unless an earlier message of their key is removed.
    /// `may_send` gets the message's index.
    fn retain(&mut self, mut may_send: impl FnMut(&mut Self, usize) -> bool) {
        let mut blocked = HashSet::new();
        let mut keep = Vec::with_capacity(self.messages.len());
        for index in 0..self.messages.len() {
            let key = self.messages[index].event.key();
            let is_kept = !blocked.contains(&key) && may_send(self, index);
            if !is_kept && self.is_ordered {
                blocked.insert(key);
            }
            keep.push(is_kept);
        }
        let (mut for_messages, mut for_positions) = (keep.iter(), keep.iter());
        self.messages.retain(|_| for_messages.next() == Some(&true));
        self.positions.retain(|_| for_positions.next() == Some(&true));
    }

    /// Returns whether the destination of any message has requested a pause.
    pub(super) fn has_paused_destination(&self, queue: &Queue) -> bool {
        let destinations = &queue.sink.failures.lock().destinations;
        let is_paused =
            |message| destinations.is_paused(queue.sink.sink.place(message), destination_of(message));
        !destinations.is_empty() && self.messages.iter().any(is_paused)
    }

    /// Postpones the events for unavailable destinations.
    ///
    /// If it is time to probe a destination, up to two of its messages are kept as the probe. No other batch
    /// may send to that destination until the probe ends or `deadline` passes. Returns the probed targets.
    pub(super) fn remove_unavailable(&mut self, queue: &Queue, deadline: Instant) -> Vec<(Scope, String)> {
        let mut probed = Vec::new();
        let destinations = &mut queue.sink.failures.lock().destinations;
        if destinations.is_empty() {
            return probed;
        }
        let target = |message| (queue.sink.sink.place(message), destination_of(message).to_owned());
        let targets: Vec<(Scope, String)> = self.messages.iter().map(target).collect();
        let mut heads: HashMap<&(Scope, String), Vec<usize>> = HashMap::new();
        self.heads().into_iter().for_each(|index| heads.entry(&targets[index]).or_default().push(index));
        let chosen: HashSet<usize> = heads.values().flat_map(|heads| choose_probe(heads)).collect();
        self.retain(|batch, index| {
            let (after, error) = match destinations.availability(targets[index].0, &targets[index].1) {
                Availability::Available => return true,
                Availability::ProbeDue { .. } if chosen.contains(&index) => {
                    probed.push(targets[index].clone());
                    return true;
                }
                Availability::ProbeDue { error } => (PROBE_WAIT_DELAY, error),
                Availability::Unavailable { after, error } => (after, error),
            };
            batch.results.stop_key(batch.positions[index], Outcome::DestinationUnavailable { after, error });
            false
        });
        probed
            .iter()
            .for_each(|(scope, destination)| destinations.begin_probe(*scope, destination, deadline));
        probed
    }

    /// Determines the target of each message that goes to a partition, or to one of several destinations.
    pub(super) fn find_targets(&mut self, queue: &Queue) {
        let mut known: HashMap<(Scope, &str), Target> = HashMap::new();
        for (message, &position) in self.messages.iter().zip(&self.positions) {
            let (scope, destination) = (queue.sink.sink.place(message), destination_of(message));
            let varies = queue.has_varying_destination() || message.event.destination.is_some();
            if varies {
                queue.sink.record_many_destinations();
            }
            if varies || matches!(scope, Scope::Partition(_)) {
                let target = known
                    .entry((scope, destination))
                    .or_insert_with(|| Arc::new((scope, destination.to_owned())));
                self.targets[position] = Some(Arc::clone(target));
            }
        }
    }

    /// Postpones the events for which `delay` returns a time.
    pub(super) fn postpone_slow(&mut self, mut delay: impl FnMut(&Target) -> Option<Duration>) {
        if self.targets.iter().all(Option::is_none) {
            return;
        }
        self.retain(|batch, index| {
            let position = batch.positions[index];
            let Some(after) = batch.target(position).and_then(&mut delay) else { return true };
            let error = format!(
                "destination {:?} is slow to respond; the event was postponed so that other destinations are not delayed",
                destination_of(&batch.messages[index])
            );
            batch.results.stop_key(position, Outcome::DestinationUnavailable { after, error });
            false
        });
    }

    /// Removes all messages except those chosen to probe the sink.
    pub(super) fn keep_probe(&mut self) {
        let heads = self.heads();
        if !heads.is_empty() {
            let probe = choose_probe(&heads);
            self.retain(|_, index| probe.contains(&index));
        }
    }

    /// Returns the index of the first message of each key, or all indexes if the queue is unordered.
    fn heads(&self) -> Vec<usize> {
        let mut seen = HashSet::new();
        let all = 0..self.messages.len();
        all.filter(|index| seen.insert(self.messages[*index].event.key()) || !self.is_ordered).collect()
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

fn message<'a>(queue: &'a Queue, claim: &Claim, event: &'a Event) -> Result<Message<'a>, Obstacle> {
    if let Some(column) = event.unreadable_column() {
        return Err(Obstacle::Event(format!(
            "{column}: contains bytes that cannot be converted from the database's encoding to UTF-8; correct the column with \
             an UPDATE and retry the event, or discard it"
        )));
    }
    if let Some(error) = placeholder_error(event) {
        return Err(Obstacle::Event(error));
    }
    let destination = queue.destination(event)?;
    let encoded =
        encode(queue.sink.envelope.clone(), queue.settings.store_name.as_deref(), queue.name(), event)?;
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
    fn has_varying_destination(&self) -> bool {
        self.template.as_ref().is_some_and(|template| !template.is_fixed())
    }

    /// Returns the event's own destination if it has one. Otherwise renders the queue's template. If the event's own
    /// values make the destination invalid, it is returned anyway, and the sink rejects it.
    pub(super) fn destination<'a>(&self, event: &'a Event) -> Result<Option<Cow<'a, str>>, Obstacle> {
        if let Some(own) = event.destination.as_deref().filter(|own| !own.is_empty()) {
            return Ok(Some(own.into()));
        }
        let (name, sink) = (self.name(), &*self.sink.sink);
        let needed = sink.needs_destination();
        let template = match &self.template {
            Some(template) => template,
            None if needed => {
                return Err(Obstacle::Configuration(format!(
                    "no destination: set `destination` under [queues.{name}], or the row's destination column"
                )));
            }
            None => return Ok(None),
        };
        let (result, error) = match template.render(name, event) {
            Ok(destination) => {
                let error = sink.validate_destination(&destination).err();
                (Ok(Some(destination.into())), error)
            }
            Err(error) if needed => (Err(Obstacle::Event(format!("destination: {error}"))), Some(error)),
            Err(_) => (Ok(None), None),
        };
        match error.filter(|_| !template.is_event_at_fault(name, event, sink)) {
            Some(error) => Err(Obstacle::Configuration(format!("queues.{name}.destination: {error}"))),
            None => result,
        }
    }
}
