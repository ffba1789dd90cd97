//! The outcomes of a batch's events, as far as they are known, and which of them can be settled.

use std::collections::HashSet;

use outbox_store::{Event, Ordering};

use super::decide::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The outcome may still change.
    Open,
    Final,
    Settled,
}

/// The outcome of each event of a claim, by position.
pub(super) struct Results<'a> {
    events: &'a [Event],
    is_ordered: bool,
    outcomes: Vec<Outcome>,
    stages: Vec<Stage>,
}

/// Events that can be settled before the rest of their claim.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Finished {
    pub(super) positions: Vec<usize>,
    /// Whether they include a key's last event, so that settling them lets the key be claimed again.
    pub(super) frees_key: bool,
}

impl<'a> Results<'a> {
    /// Starts with every event as open and unsent.
    pub(super) fn new(events: &'a [Event], ordering: Ordering) -> Self {
        let (outcomes, stages) = (vec![Outcome::NotSent; events.len()], vec![Stage::Open; events.len()]);
        Self { events, is_ordered: ordering == Ordering::Key, outcomes, stages }
    }

    pub(super) fn is_open(&self, position: usize) -> bool {
        self.stages[position] == Stage::Open
    }

    /// Sets an event's outcome, unless it already has one.
    pub(super) fn set(&mut self, position: usize, outcome: Outcome) {
        if self.is_open(position) {
            (self.outcomes[position], self.stages[position]) = (outcome, Stage::Final);
        }
    }

    /// Sets the outcome of an event that is not delivered, and leaves the later events of its key unsent.
    pub(super) fn stop_key(&mut self, position: usize, outcome: Outcome) {
        self.set(position, outcome);
        if self.is_ordered {
            let (events, key) = (self.events, self.events[position].key());
            let later = (position + 1..events.len()).filter(|later| events[*later].key() == key);
            later.for_each(|later| self.set(later, Outcome::NotSent));
        }
    }

    pub(super) fn outcome(&self, position: usize) -> &Outcome {
        &self.outcomes[position]
    }

    pub(super) fn unsettled(&self) -> impl Iterator<Item = usize> {
        (0..self.stages.len()).filter(|position| self.stages[*position] != Stage::Settled)
    }

    pub(super) fn mark_settled(&mut self, positions: &[usize]) {
        positions.iter().for_each(|position| self.stages[*position] = Stage::Settled);
    }

    /// Returns the events that can be settled now. Of a key that still has open events, these are only the
    /// delivered ones at its start. Any other verdict would affect the events that are still in flight.
    pub(super) fn finished(&self) -> Finished {
        let key = |position: usize| self.events[position].key();
        let open = self.unsettled().filter(|position| self.is_ordered && self.is_open(*position));
        let (open_keys, mut interrupted): (HashSet<_>, _) = (open.map(key).collect(), HashSet::new());
        let mut finished = Finished::default();
        for position in self.unsettled() {
            let is_key_open = open_keys.contains(&key(position));
            if is_key_open && !matches!(self.outcomes[position], Outcome::Accepted { .. }) {
                interrupted.insert(key(position));
            }
            if !self.is_open(position) && !interrupted.contains(&key(position)) {
                finished.positions.push(position);
                finished.frees_key |= !is_key_open;
            }
        }
        finished
    }

    /// Returns the outcome of each event, and whether it is settled.
    pub(super) fn into_outcomes(self) -> (Vec<Outcome>, Vec<bool>) {
        (self.outcomes, self.stages.into_iter().map(|stage| stage == Stage::Settled).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCEPTED: Outcome = Outcome::Accepted { receipt: None };

    fn events(keys: &str) -> Vec<Event> {
        (1..).zip(keys.chars()).map(|(seq, key)| Event::bare(seq, key)).collect()
    }

    #[test]
    fn a_key_in_flight_is_settled_only_up_to_its_first_undelivered_event() {
        let events = events("aaaab");
        let mut results = Results::new(&events, Ordering::Key);
        results.set(0, ACCEPTED);
        results.set(1, Outcome::Invalid("bad".into()));
        results.set(2, ACCEPTED);
        assert_eq!(results.finished(), Finished { positions: vec![0], frees_key: false });
        results.mark_settled(&[0]);
        results.set(3, ACCEPTED);
        assert_eq!(results.finished(), Finished { positions: vec![1, 2, 3], frees_key: true });
    }

    #[test]
    fn a_failure_finishes_its_key_only_in_an_ordered_queue() {
        let events = events("aba");
        for (ordering, positions) in [(Ordering::Key, vec![0, 2]), (Ordering::None, vec![0])] {
            let mut results = Results::new(&events, ordering);
            results.stop_key(0, Outcome::NotSent);
            assert_eq!(results.finished(), Finished { positions, frees_key: true });
        }
    }
}
