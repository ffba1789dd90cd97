//! Decides which of an endpoint's event types goes next, so that rejected types do not hold up the others.
//!
//! A type is *failing* if this relay's latest request of it has failed. The other types go first, and types of
//! the same kind take turns. No index has the types of a line, so the relay reads the line in pages, and
//! remembers the range of `seq` values in which each type waits.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use outbox_store::lines::{LineEntry, LinePage, PROBE_CANDIDATES};
use tokio::time::Instant;

use super::health::Health;

/// Further types count as one. That limits both the memory and the requests for an endpoint that is down.
const MAX_TYPES: usize = 200;

const MAX_PAGE_ROWS: u32 = 2000;

/// How often the new end of a line is read.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// How often the whole line is read. That finds the old deliveries that a relay has added before it stopped.
const FULL_READ_INTERVAL: Duration = Duration::from_mins(5);

/// A delivery that is on its way into or out of the line holds back the probes of failing types for this long.
const TRANSIT_TIME: Duration = Duration::from_secs(2);

/// The time for a busy key's next batch to arrive. The endpoint can be idle for this long after the key's last one.
const KEY_BACKLOG_TIMEOUT: Duration = Duration::from_millis(250);

/// How often the failing types of a healthy endpoint get a turn while other types wait.
const FAILING_TURN_INTERVAL: Duration = Duration::from_secs(1);

/// A hash of an event type. The default stands for all types beyond [`MAX_TYPES`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct EventType(u64);

impl EventType {
    pub(super) fn of(name: Option<&str>) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(name))
    }
}

/// The lowest and the highest of some `seq` values.
#[derive(Clone, Copy, Default)]
struct SeqRange(Option<(i64, i64)>);

impl SeqRange {
    fn add(&mut self, seq: i64) {
        let (first, last) = self.0.unwrap_or((seq, seq));
        self.0 = Some((first.min(seq), last.max(seq)));
    }

    fn keep_between(&mut self, min: i64, max: i64) {
        let kept = self.0.map(|(first, last)| (first.max(min), last.min(max)));
        self.0 = kept.filter(|(first, last)| first <= last);
    }
}

#[derive(Default)]
struct TypeState {
    is_failing: bool,
    /// Where the line may have deliveries of this type.
    waiting: SeqRange,
    /// What each of the next refreshes adds to `waiting`. A search misses a delivery that is not settled yet,
    /// and a wake skips one that is locked.
    rechecks: [SeqRange; 3],
    /// When a delivery last joined or left the line.
    moved_at: Option<Instant>,
    /// The number of the type's latest turn.
    turn: u64,
    /// Whether the latest page had no delivery of this type.
    is_sparse: bool,
}

impl TypeState {
    fn is_waiting(&self) -> bool {
        self.waiting.0.is_some()
    }

    fn note_move(&mut self, seq: i64) {
        self.rechecks.iter_mut().for_each(|range| range.add(seq));
        self.moved_at = Some(Instant::now());
    }
}

/// What this relay knows about the event types of one endpoint.
#[derive(Default)]
pub(super) struct EventTypes {
    types: HashMap<EventType, TypeState>,
    turns: u64,
    last_accepted: Option<EventType>,
    /// The type and the arrival time of the latest delivery from a key's backlog. That backlog is not in the line.
    key_backlog: Option<(EventType, Instant)>,
    /// When a request last failed, or a failing type last had its turn.
    failing_turn_at: Option<Instant>,
    /// Where the reading of the line continues, and whether deliveries are known to wait there.
    unread_seq: i64,
    has_unread: bool,
    refreshed_at: Option<Instant>,
    full_read_at: Option<Instant>,
}

/// The situation of a line, which determines the next step.
enum LineState {
    /// The endpoint is healthy, and no failing type is waiting.
    NoFailures,
    /// The line may have types that this relay has not read.
    Outdated,
    /// A type that is not failing goes next, but its deliveries are in transit or behind a key.
    AwaitingAcceptable,
    /// Every second probe goes to the type that the endpoint most likely accepts. An outage fails the accepted types
    /// too, which must not wait for a pause per rejected type.
    RecoveryProbe,
    /// A failing type goes next, if one is waiting.
    FailingTurn,
    /// A type that is not failing goes next, if one is waiting.
    AcceptableTurn,
}

/// The next step towards a wake.
pub(super) enum Step {
    /// The types make no difference, so wake the line as a whole.
    WakeLine,
    /// Read a page, and pass it to [`EventTypes::apply`].
    Read(Search),
    /// A delivery that goes first is on its way.
    Wait,
}

#[derive(Clone, Copy)]
pub(super) struct Search {
    pub(super) page: LinePage,
    /// The type to wake, and the number of its deliveries. Without it, the search only learns the line's types.
    wanted: Option<(EventType, u32)>,
}

fn has_elapsed(since: Option<Instant>, time: Duration) -> bool {
    since.is_none_or(|since| since.elapsed() >= time)
}

impl EventTypes {
    fn key(&self, event_type: EventType) -> EventType {
        let fits = self.types.len() < MAX_TYPES || self.types.contains_key(&event_type);
        if fits { event_type } else { EventType::default() }
    }

    fn state(&mut self, event_type: EventType) -> &mut TypeState {
        self.types.entry(self.key(event_type)).or_default()
    }

    pub(super) fn is_failing(&self, event_type: EventType) -> bool {
        self.types.get(&self.key(event_type)).is_some_and(|state| state.is_failing)
    }

    pub(super) fn succeed(&mut self, event_type: EventType) {
        self.last_accepted = Some(event_type);
        if self.is_failing(event_type) {
            self.state(event_type).is_failing = false;
        }
    }

    pub(super) fn fail(&mut self, event_type: EventType) {
        self.state(event_type).is_failing = true;
        self.failing_turn_at = Some(Instant::now());
    }

    /// Notes that a delivery is about to join the line.
    pub(super) fn join(&mut self, event_type: EventType, seq: i64) {
        let state = self.state(event_type);
        state.waiting.add(seq);
        state.note_move(seq);
    }

    /// Notes that a delivery has arrived from its key's backlog, so that more will follow unless its type is failing.
    pub(super) fn note_key_backlog(&mut self, event_type: EventType) {
        self.key_backlog = Some((event_type, Instant::now()));
    }

    /// Notes where the line starts in the database.
    pub(super) fn found_line(&mut self, first_seq: i64) {
        self.has_unread |= self.types.is_empty();
        self.types.values_mut().for_each(|state| state.waiting.keep_between(first_seq, i64::MAX));
    }

    /// Notes that the line is empty.
    pub(super) fn forget_line(&mut self) {
        let failing = self.types.drain().filter(|(_, state)| state.is_failing);
        let types =
            failing.map(|(key, _)| (key, TypeState { is_failing: true, ..TypeState::default() })).collect();
        *self = Self { types, last_accepted: self.last_accepted, ..Self::default() };
    }

    fn has_waiting(&self, is_failing: bool) -> bool {
        self.types.values().any(|state| state.is_failing == is_failing && state.is_waiting())
    }

    /// Returns whether a type that is not failing has a backlog, in the line or behind a key.
    fn has_acceptable_backlog(&self) -> bool {
        self.has_waiting(false)
            || self
                .key_backlog
                .is_some_and(|(key, at)| !self.is_failing(key) && at.elapsed() < KEY_BACKLOG_TIMEOUT)
    }

    /// Returns whether all types in the line are failing, so that the others need not join it.
    pub(super) fn has_only_failing_in_line(&self) -> bool {
        self.has_waiting(true) && !self.has_waiting(false)
    }

    /// Returns whether a type that has not failed may be waiting. Failures then say too little about the endpoint
    /// to pause or disable it.
    pub(super) fn may_have_acceptable(&self) -> bool {
        let is_expected = |state: &TypeState| !state.is_failing && !has_elapsed(state.moved_at, TRANSIT_TIME);
        self.has_unread || self.has_acceptable_backlog() || self.types.values().any(is_expected)
    }

    /// Returns whether failing types must leave the endpoint to the others. They need turns while it is healthy,
    /// or one failure would put a type behind the whole backlog.
    pub(super) fn holds_back_failing(&self, health: &Health) -> bool {
        match health.needs_probe() {
            true => self.may_have_acceptable(),
            false => health.is_failing() && self.has_acceptable_backlog(),
        }
    }

    fn line_state(&self, health: &Health) -> LineState {
        let (has_acceptable, is_held_back) = (self.has_acceptable_backlog(), self.holds_back_failing(health));
        let is_failing_turn = !is_held_back && has_elapsed(self.failing_turn_at, FAILING_TURN_INTERVAL);
        if !health.is_failing() && !self.has_waiting(true) {
            LineState::NoFailures
        } else if self.has_unread || has_elapsed(self.refreshed_at, REFRESH_INTERVAL) {
            LineState::Outdated
        } else if (has_acceptable || is_held_back) && !self.has_waiting(false) && !is_failing_turn {
            LineState::AwaitingAcceptable
        } else if health.needs_probe() && !has_acceptable && self.turns.is_multiple_of(2) {
            LineState::RecoveryProbe
        } else if is_failing_turn {
            LineState::FailingTurn
        } else {
            LineState::AcceptableTurn
        }
    }

    /// Returns the next step towards waking up to `limit` deliveries.
    pub(super) fn next_step(&mut self, health: &Health, limit: u32) -> Step {
        let waiting = self.types.iter().filter_map(|(key, state)| Some((*key, state, state.waiting.0?)));
        let has_several = waiting.clone().count() > 1;
        let next = match self.line_state(health) {
            LineState::NoFailures => return Step::WakeLine,
            LineState::Outdated => return Step::Read(self.refresh()),
            LineState::AwaitingAcceptable => return Step::Wait,
            LineState::RecoveryProbe => {
                waiting.max_by_key(|&(key, _, (_, last_seq))| (Some(key) == self.last_accepted, last_seq))
            }
            LineState::FailingTurn => waiting.min_by_key(|(_, state, _)| (!state.is_failing, state.turn)),
            LineState::AcceptableTurn => waiting.min_by_key(|(_, state, _)| (state.is_failing, state.turn)),
        };
        let Some((key, state, (first_seq, last_seq))) = next else { return Step::WakeLine };
        let yields_to_others = state.is_failing && self.has_acceptable_backlog();
        if !has_several && !yields_to_others {
            return Step::WakeLine;
        }
        let page = LinePage {
            first_seq,
            last_seq,
            limit: if state.is_sparse { MAX_PAGE_ROWS } else { limit.max(PROBE_CANDIDATES) },
            // The endpoint may be rejecting only the type's old deliveries.
            is_newest_first: state.is_failing && health.needs_probe(),
        };
        Step::Read(Search { page, wanted: Some((key, if yields_to_others { 1 } else { limit })) })
    }

    /// Returns the search that reads the unknown part of the line, or all of it from time to time.
    fn refresh(&mut self) -> Search {
        if self.full_read_at.is_none()
            || !self.has_unread && has_elapsed(self.full_read_at, FULL_READ_INTERVAL)
        {
            (self.unread_seq, self.full_read_at) = (0, Some(Instant::now()));
        }
        let page = LinePage {
            first_seq: self.unread_seq,
            last_seq: i64::MAX,
            limit: MAX_PAGE_ROWS,
            is_newest_first: false,
        };
        Search { page, wanted: None }
    }

    /// Applies a page of the line, and returns the `seq` of each delivery to wake.
    pub(super) fn apply(&mut self, Search { page, wanted }: Search, entries: &[LineEntry]) -> Vec<i64> {
        let is_full = entries.len() == page.limit as usize;
        let Some((key, count)) = wanted else {
            self.learn(entries, is_full);
            return Vec::new();
        };
        let is_wanted = |entry: &&LineEntry| self.key(EventType::of(entry.event_type.as_deref())) == key;
        let mut found: Vec<_> = entries.iter().filter(is_wanted).collect();
        // The next search starts at the first delivery that this one may leave behind.
        let left = match page.is_newest_first {
            true => found.first(),
            false => found.get(count as usize),
        };
        let step = if page.is_newest_first { -1 } else { 1 };
        let next =
            left.map(|entry| entry.seq).or(entries.last().filter(|_| is_full).map(|entry| entry.seq + step));
        let state = self.types.entry(key).or_default();
        if page.is_newest_first {
            found.sort_by_key(|entry| entry.retry_count);
            state.waiting.keep_between(0, next.unwrap_or(page.first_seq - 1));
        } else {
            state.waiting.keep_between(next.unwrap_or(page.last_seq + 1), i64::MAX);
        }
        let seqs: Vec<_> = found.iter().take(count as usize).map(|entry| entry.seq).collect();
        seqs.iter().for_each(|seq| state.note_move(*seq));
        state.is_sparse = seqs.is_empty();
        if !seqs.is_empty() {
            self.turns += 1;
            state.turn = self.turns;
            if state.is_failing {
                self.failing_turn_at = Some(Instant::now());
            }
        }
        seqs
    }

    fn learn(&mut self, entries: &[LineEntry], has_more: bool) {
        for entry in entries {
            self.state(EventType::of(entry.event_type.as_deref())).waiting.add(entry.seq);
            self.unread_seq = entry.seq + 1;
        }
        self.has_unread = has_more;
        if has_more {
            return;
        }
        self.refreshed_at = Some(Instant::now());
        for state in self.types.values_mut() {
            if let Some((first, last)) = state.rechecks[0].0.take() {
                state.waiting.add(first);
                state.waiting.add(last);
            }
            state.rechecks.rotate_left(1);
        }
    }
}

#[cfg(test)]
#[path = "event_types_tests.rs"]
mod tests;
