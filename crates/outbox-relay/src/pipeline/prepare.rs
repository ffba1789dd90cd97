//! What of a claim can be sent: each event finds its destination and its envelope; those whose place takes nothing stay here.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use outbox_sinks::{Message, Scope};
use outbox_store::{Claim, Event, Ordering};
use tokio::time::Instant;

use super::Queue;
use super::closures::Access;
use super::decide::Outcome;
use super::encode::{Unsendable, encode};

/// So many events ask whether a sink or a place takes any again.
const FEW: usize = 2;

/// What of a claim can be sent, and what became of the rest.
pub(super) struct Prepared<'a> {
    pub(super) messages: Vec<Message<'a>>,
    /// Where each message stands in the claim.
    pub(super) positions: Vec<usize>,
    pub(super) outcomes: Vec<Outcome>,
}

/// An event that is not sent because its place takes nothing.
pub(super) struct Waiting {
    pub(super) position: usize,
    pub(super) place: Scope,
    pub(super) destination: String,
}

/// Makes each event a message, where that can be done.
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

    /// Takes out what would go to places that take nothing, but for a few where it is time to ask. They have an answer by `deadline`.
    pub(super) fn leave_out_closed(&mut self, queue: &Queue, deadline: Instant) -> Vec<Waiting> {
        let mut learned = queue.sink.learned.lock();
        if learned.closures.is_empty() {
            return Vec::new();
        }
        let ordering = queue.settings.policy.ordering;
        let places =
            self.messages.iter().map(|message| (queue.sink.sink.place(message), destination_of(message)));
        let places: Vec<(Scope, &str)> = places.collect();
        let mut heads: HashMap<(Scope, &str), Vec<usize>> = HashMap::new();
        self.heads(ordering)
            .into_iter()
            .for_each(|index| heads.entry(places[index]).or_default().push(index));
        let asked: HashMap<(Scope, &str), [usize; FEW]> =
            heads.into_iter().map(|(place, heads)| (place, few(&heads))).collect();
        let mut behind: HashSet<(&str, &str)> = HashSet::new();
        let mut waiting = Vec::new();
        let mut keep = Vec::with_capacity(self.messages.len());
        for (index, (message, &position)) in self.messages.iter().zip(&self.positions).enumerate() {
            let (place, destination) = places[index];
            if ordering == Ordering::Key && behind.contains(&message.event.key()) {
                keep.push(false);
                continue;
            }
            let may_go = match learned.closures.access(place, destination) {
                Access::Open => true,
                Access::Ask { .. } => asked.get(&places[index]).is_some_and(|few| few.contains(&index)),
                Access::Closed { .. } => false,
            };
            if !may_go {
                behind.insert(message.event.key());
                waiting.push(Waiting { position, place, destination: destination.to_owned() });
            }
            keep.push(may_go);
        }
        for (place, few) in asked {
            let is_asked = few.iter().any(|index| keep[*index]);
            if is_asked && matches!(learned.closures.access(place.0, place.1), Access::Ask { .. }) {
                learned.closures.ask(place.0, place.1, deadline);
            }
        }
        drop(learned);
        self.keep(&keep);
        waiting
    }

    /// Keeps a few messages that can ask for all.
    pub(super) fn keep_few(&mut self, ordering: Ordering) {
        let heads = self.heads(ordering);
        if heads.is_empty() {
            return;
        }
        let few = few(&heads);
        let keep: Vec<bool> = (0..self.messages.len()).map(|index| few.contains(&index)).collect();
        self.keep(&keep);
    }

    /// Messages that stand behind none of their keys.
    fn heads(&self, ordering: Ordering) -> Vec<usize> {
        let mut seen = HashSet::new();
        let all = 0..self.messages.len();
        all.filter(|index| seen.insert(self.messages[*index].event.key()) || ordering == Ordering::None)
            .collect()
    }
}

/// The last, which is the least like those that were refused, and another one by chance, so that each has its turn.
fn few(heads: &[usize]) -> [usize; FEW] {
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
    /// The row's own destination, else the queue's template.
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
