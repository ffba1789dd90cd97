//! Tracks a queue's events in flight, and decides when to claim more and how many.
//!
//! A queue claims whenever its sink has free capacity, regardless of how many batches are unfinished. Events
//! stop counting once they are settled, and events for slow destinations are counted separately. A few slow
//! sends therefore cannot keep the queue from claiming other events.

mod budget;
mod slow_targets;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::Scope;
use outbox_sinks::internal::{SLOW_RESPONSE_TIME, SendMode};
use outbox_store::jobs::poison::SUSPECT_LOST_COUNT;
use outbox_store::{ClaimLimits, Event, Ordering, weight};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use self::budget::{Budget, InFlight};
pub(super) use self::slow_targets::Target;
use self::slow_targets::{SlowTargets, Volume};
use crate::pipeline::state::Queue;

/// In an unordered queue, a key with this many events in one batch is busy.
const BUSY_KEY_EVENTS: usize = 8;

/// The events in flight of one queue.
pub(super) struct Capacity {
    queue: Arc<Queue>,
    mode: SendMode,
    /// Whether the sink sets aside what its destinations cannot take, so that the queue need not postpone anything.
    has_lines: bool,
    state: Mutex<State>,
    /// Signals that events were settled, which frees both capacity and keys.
    freed: watch::Sender<()>,
    /// Signals a settle that has requeued events or unblocked a key.
    requeued: watch::Sender<()>,
}

struct State {
    budget: Budget,
    /// The unfinished batches, by claim token.
    batches: HashMap<i64, Usage>,
    targets: SlowTargets,
    claimed_at: Instant,
}

/// The unsettled events of one batch.
#[derive(Default)]
struct Usage {
    volume: Volume,
    keys: usize,
    suspect_weight: u64,
    /// The payload size of the whole batch, which stays in memory until its last send ends.
    retained_bytes: u64,
    by_target: HashMap<Target, Volume>,
}

/// A batch's share of its queue's capacity, which is freed on drop.
pub(super) struct Reservation {
    capacity: Arc<Capacity>,
    token: i64,
}

impl Capacity {
    pub(super) fn new(queue: Arc<Queue>, has_lines: bool) -> Arc<Self> {
        let mode = queue.sink.sink.send_mode();
        let state = State {
            budget: Budget::new(&queue.settings, mode, has_lines),
            batches: HashMap::new(),
            targets: SlowTargets::default(),
            claimed_at: Instant::now(),
        };
        let (freed, requeued) = (watch::Sender::new(()), watch::Sender::new(()));
        Arc::new(Self { queue, mode, has_lines, state: Mutex::new(state), freed, requeued })
    }

    pub(super) fn watch_requeued(&self) -> watch::Receiver<()> {
        self.requeued.subscribe()
    }

    pub(super) fn watch_settled(&self) -> watch::Receiver<()> {
        self.freed.subscribe()
    }

    /// Returns the limits of the next claim, or `None` if enough events are in flight.
    pub(super) fn claim_limits(&self) -> Option<ClaimLimits> {
        let state = self.state.lock();
        let in_flight = self.in_flight(&state);
        let (rows, rows_per_key) = state.budget.next_claim(&in_flight)?;
        let mut limits = ClaimLimits::of(&self.queue.settings.policy).at_most(rows, rows_per_key);
        limits.concurrency = u32::try_from(state.budget.concurrency()).unwrap_or(u32::MAX);
        limits.is_saturated = in_flight.is_only_postponing
            || in_flight.keys + in_flight.slow_events >= state.budget.concurrency();
        Some(limits)
    }

    pub(super) fn reserve(self: &Arc<Self>, token: i64, events: &[Event]) -> Reservation {
        let mut usage = self.usage(events.iter().map(|event| (event, None)));
        usage.retained_bytes = usage.volume.bytes;
        let mut state = self.state.lock();
        state.batches.insert(token, usage);
        state.claimed_at = Instant::now();
        state.targets.refresh();
        Reservation { capacity: Arc::clone(self), token }
    }

    fn usage<'e>(&self, events: impl Iterator<Item = (&'e Event, Option<&'e Target>)>) -> Usage {
        let policy = &self.queue.settings.policy;
        let counts_keys = match self.mode {
            SendMode::Requests(_) => true,
            SendMode::OnePerKey => policy.ordering == Ordering::Key,
            _ => false,
        };
        let (mut usage, mut keys) = (Usage::default(), HashMap::new());
        for (event, target) in events {
            usage.volume.add(event);
            if counts_keys {
                *keys.entry(event.key()).or_insert(0) += 1;
            }
            if event.lost_count >= SUSPECT_LOST_COUNT {
                usage.suspect_weight += weight(event.lost_count);
            }
            if let Some(target) = target {
                usage.by_target.entry(Arc::clone(target)).or_default().add(event);
            }
        }
        usage.keys = match policy.ordering {
            _ if !counts_keys => usage.volume.events,
            Ordering::Key => keys.len(),
            // The sink lets other keys go ahead of a busy one, so keep looking for them.
            Ordering::None => keys.values().filter(|events| **events < BUSY_KEY_EVENTS).count(),
        };
        // An event that exceeds a limit is claimed on its own, and counts as one full batch.
        usage.volume.bytes = usage.volume.bytes.min(policy.batch_bytes);
        usage.suspect_weight = usage.suspect_weight.min(policy.batch.into());
        usage
    }

    fn in_flight(&self, state: &State) -> InFlight {
        let slow: HashSet<&Target> =
            state.targets.waiting().filter(|target| self.is_slow(state, target)).collect();
        let mut total = InFlight {
            since_claim: state.claimed_at.elapsed(),
            is_only_postponing: state.targets.is_only_postponing(),
            ..InFlight::default()
        };
        for usage in state.batches.values() {
            let mut slow_part = Volume::default();
            for (_, volume) in usage.by_target.iter().filter(|(target, _)| slow.contains(target)) {
                slow_part.events += volume.events;
                slow_part.bytes += volume.bytes;
            }
            total.events += usage.volume.events - slow_part.events;
            total.bytes += usage.volume.bytes.saturating_sub(slow_part.bytes);
            total.keys += usage.keys.saturating_sub(slow_part.events);
            total.slow_events += slow_part.events;
            total.slow_batches += usize::from(slow_part.events > 0);
            total.batches += usize::from(slow_part.events == 0);
            total.suspect_weight += usage.suspect_weight;
            total.retained_bytes += usage.retained_bytes;
        }
        total
    }

    /// Returns whether a target is slow although other targets could be served promptly.
    fn is_slow(&self, state: &State, target: &Target) -> bool {
        state.targets.is_overdue(target)
            && match self.mode {
                SendMode::Requests(_) => self.queue.sink.sink.is_slow(self.queue.name(), &target.1),
                // If the whole broker is slow, the queue must wait instead of claiming more.
                _ => state.targets.was_overtaken(target),
            }
    }

    /// Replaces or removes a batch's usage.
    fn set_usage(&self, token: i64, usage: Option<Usage>) {
        let mut state = self.state.lock();
        let old = state.batches.remove(&token).unwrap_or_default();
        if let Some(usage) = usage {
            usage.by_target.keys().for_each(|target| state.targets.add_batch(target));
            state.batches.insert(token, Usage { retained_bytes: old.retained_bytes, ..usage });
        }
        old.by_target.keys().for_each(|target| state.targets.remove_batch(target));
    }
}

impl Reservation {
    /// Records the batch's unsettled events, each with its target if that can be slow independently of others.
    pub(super) fn set_events<'e>(&self, events: impl Iterator<Item = (&'e Event, Option<&'e Target>)>) {
        self.capacity.set_usage(self.token, Some(self.capacity.usage(events)));
    }

    /// Wakes the claim loop after some of the batch's events were settled.
    pub(super) fn announce_settled(&self) {
        self.capacity.freed.send_replace(());
    }

    /// Wakes the claim loop even if its last claim has emptied the queue.
    pub(super) fn announce_requeued(&self) {
        self.capacity.requeued.send_replace(());
    }

    /// Records the response times of accepted messages.
    pub(super) fn record_latencies<'t>(
        &self,
        latencies: impl Iterator<Item = (Option<&'t Target>, Duration)>,
    ) {
        let (mut state, now) = (self.capacity.state.lock(), Instant::now());
        for (target, latency) in latencies {
            let is_prompt = latency < SLOW_RESPONSE_TIME;
            if is_prompt {
                state.targets.record_prompt(target, now, latency);
            } else {
                state.targets.record_slow(target, now);
            }
            // A slow destination must not shrink the claims for the other destinations.
            if is_prompt || target.is_none_or(|target| target.0 != Scope::Destination) {
                state.budget.record_latency(latency);
            }
        }
    }

    /// Returns a function that decides whether to send an event to `target`. It returns a delay instead if the
    /// target is slow, and slow targets already have their share of the events in flight.
    ///
    /// Every target may have one event in flight. Otherwise the backlogs of other slow targets could keep the relay
    /// from noticing that it has recovered.
    pub(super) fn admission(&self) -> impl FnMut(&Target) -> Option<Duration> + '_ {
        let capacity = &self.capacity;
        let mut in_flight = capacity.in_flight(&capacity.state.lock());
        let mut seen = HashSet::new();
        move |target| {
            let mut state = capacity.state.lock();
            if capacity.has_lines || !capacity.is_slow(&state, target) {
                return None;
            }
            let is_first = seen.insert(Arc::clone(target)) && !state.targets.has_events_in_flight(target);
            if is_first || state.budget.admits_slow(&in_flight) {
                in_flight.slow_events += 1;
                return None;
            }
            let concurrency = state.budget.concurrency();
            Some(state.targets.postpone(target, concurrency, rand::random()))
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.capacity.set_usage(self.token, None);
        self.announce_settled();
    }
}
