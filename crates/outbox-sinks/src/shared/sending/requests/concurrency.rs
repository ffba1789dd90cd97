//! Shares the sink's connections among all batches, so that one slow or failing destination cannot use them all.
//!
//! Requests wait in *lanes*, one for each queue and destination. A free connection goes to the lane with the
//! fewest requests in flight. Within a lane, the request with the lowest [`Rank`] goes first.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::adaptive_limit::AdaptiveLimit;
use super::overload::OverloadDetector;
use crate::interface::SLOW_RESPONSE_TIME;
use crate::interface::{ErrorKind, Message, SendResult};

/// A request that has waited this long goes before those of a lower rank, so that they cannot starve it.
const MAX_OVERTAKEN_TIME: Duration = Duration::from_millis(2500);

/// Connections stay reserved for a destination for this long after its last request.
const RESERVATION_TIME: Duration = Duration::from_secs(60);

/// In an unordered queue, connections stay reserved for quiet keys for this long after a request of one.
const QUIET_KEY_RESERVATION_TIME: Duration = Duration::from_secs(1);

/// One in this many connections is kept free for prompt destinations and quiet keys.
const RESERVE_DIVISOR: usize = 8;

/// A destination's failure counts toward an outage of the receiver only if this many lanes have failed within this time.
const SHARED_FAILURE_LANES: usize = 3;
const SHARED_FAILURE_WINDOW: Duration = Duration::from_secs(1);

/// The number of idle lanes that may accumulate before they are dropped.
const MAX_IDLE_LANES: usize = 64;

/// The queue and the destination of a lane. The destination is empty for events that have none.
pub(super) type LaneKey = Arc<(String, String)>;

pub(super) fn lane_key(message: &Message<'_>) -> LaneKey {
    Arc::new((message.queue.to_owned(), message.destination.as_deref().unwrap_or_default().to_owned()))
}

/// Determines a request's position in its lane.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rank {
    /// In an ordered queue, the event's `seq`. The oldest event goes first.
    Seq(i64),
    /// In an unordered queue, a hash of the event's key. The key with the fewest earlier requests goes first.
    Key(u64),
}

/// Limits the requests in flight to one receiver.
#[derive(Debug)]
pub(crate) struct ConcurrencyLimiter(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The configured `concurrency`.
    max: usize,
    limit: AdaptiveLimit,
    overload: OverloadDetector,
    in_flight: usize,
    lanes: HashMap<LaneKey, Lane>,
    /// The number of lanes at which the idle ones are dropped.
    max_lanes: usize,
    /// The number of requests so far. Each request gets the next number as its ticket.
    tickets: u64,
}

#[derive(Debug)]
struct Lane {
    limit: AdaptiveLimit,
    /// The waiting requests by ticket, and the same requests by position and ticket.
    waiting: BTreeMap<u64, Waiter>,
    ranked: BTreeSet<(i64, u64)>,
    /// The start time and ticket of each request in flight.
    in_flight: BTreeSet<(Instant, u64)>,
    used_at: Instant,
    /// When a request last finished within [`SLOW_RESPONSE_TIME`].
    prompt_at: Option<Instant>,
    was_last_slow: bool,
    /// The number of unfinished requests for each [`Rank::Key`].
    keys: HashMap<u64, i64>,
    /// When a request last finished that was the only one of its key throughout.
    quiet_key_at: Option<Instant>,
}

#[derive(Debug)]
struct Waiter {
    position: i64,
    since: Instant,
    waker: Waker,
}

/// A request's place in its lane, and later its connection. Dropping it frees either one.
#[derive(Debug)]
pub(super) struct Slot<'l> {
    limiter: &'l ConcurrencyLimiter,
    lane: &'l LaneKey,
    rank: Rank,
    /// Whether the request's key had no earlier requests, in an unordered queue.
    is_first_of_key: bool,
    ticket: u64,
    started: Option<Instant>,
}

impl ConcurrencyLimiter {
    pub(crate) fn new(max: usize) -> Self {
        Self(Mutex::new(State {
            max,
            limit: AdaptiveLimit::new(max),
            overload: OverloadDetector::default(),
            in_flight: 0,
            lanes: HashMap::new(),
            max_lanes: MAX_IDLE_LANES,
            tickets: 0,
        }))
    }

    /// Waits for a free connection.
    ///
    /// A freed connection is not handed over, only announced. The next event of the key that freed it can
    /// therefore compete for it, and a busy key does not wait for a full round after every event.
    pub(super) async fn slot<'l>(&'l self, lane: &'l LaneKey, rank: Rank) -> Slot<'l> {
        let (position, ticket) = self.0.lock().enqueue(lane, rank);
        let mut slot =
            Slot { limiter: self, lane, rank, is_first_of_key: position == 0, ticket, started: None };
        let started = poll_fn(|context| self.0.lock().try_start(lane, ticket, context.waker())).await;
        slot.started = Some(started);
        slot
    }

    /// Returns whether a queue's requests to `destination` currently take long.
    pub(crate) fn is_slow(&self, queue: &str, destination: &str) -> bool {
        let key = (queue.to_owned(), destination.to_owned());
        self.0.lock().lanes.get(&key).is_some_and(|lane| lane.is_slow(Instant::now()))
    }
}

impl State {
    /// Adds a waiting request, and returns its position and ticket. Only a key's first request has position 0.
    fn enqueue(&mut self, key: &LaneKey, rank: Rank) -> (i64, u64) {
        if self.lanes.len() > self.max_lanes {
            self.lanes.retain(|_, lane| !lane.waiting.is_empty() || !lane.in_flight.is_empty());
            self.max_lanes = 2 * self.lanes.len() + MAX_IDLE_LANES;
        }
        let (max, now) = (self.max, Instant::now());
        let lane = self.lanes.entry(Arc::clone(key)).or_insert_with(|| Lane::new(max, now));
        self.tickets += 1;
        lane.used_at = now;
        let position = match rank {
            Rank::Seq(seq) => seq.max(1),
            Rank::Key(key) => *lane.keys.entry(key).and_modify(|count| *count += 1).or_insert(1) - 1,
        };
        lane.waiting.insert(self.tickets, Waiter { position, since: now, waker: Waker::noop().clone() });
        lane.ranked.insert((position, self.tickets));
        (position, self.tickets)
    }

    fn try_start(&mut self, key: &LaneKey, ticket: u64, waker: &Waker) -> Poll<Instant> {
        let now = Instant::now();
        let is_next = self.next(now).is_some_and(|(next, _)| next == ticket);
        let lane = self.lane(key);
        if is_next {
            lane.remove_waiter(ticket);
            lane.in_flight.insert((now, ticket));
            self.in_flight += 1;
        } else if let Some(waiter) = lane.waiting.get_mut(&ticket) {
            waiter.waker.clone_from(waker);
        }
        self.wake_next(now);
        if is_next { Poll::Ready(now) } else { Poll::Pending }
    }

    fn lane(&mut self, key: &LaneKey) -> &mut Lane {
        self.lanes.get_mut(key).expect("a lane is kept while it has requests")
    }

    fn wake_next(&self, now: Instant) {
        if let Some((_, waiter)) = self.next(now) {
            waiter.waker.wake_by_ref();
        }
    }

    /// Returns the waiting request that may start now, with its ticket.
    fn next(&self, now: Instant) -> Option<(u64, &Waiter)> {
        if self.in_flight >= self.limit.get() {
            return None;
        }
        let usage = Usage::of(self, now);
        let lanes = self.lanes.iter().filter(|(key, lane)| {
            lane.in_flight.len() < lane.limit.get() && (key.1.is_empty() || self.has_share(lane, &usage, now))
        });
        let is_reserved = self.in_flight >= self.unreserved();
        let firsts = lanes.filter_map(|(_, lane)| Some((lane.in_flight.len(), lane.next(now, is_reserved)?)));
        firsts.min_by_key(|(in_flight, (ticket, _))| (*in_flight, *ticket)).map(|(_, next)| next)
    }

    fn unreserved(&self) -> usize {
        (self.max - self.max.div_ceil(RESERVE_DIVISOR)).max(1)
    }

    /// Returns whether a destination may take another connection and still leave enough for the others.
    fn has_share(&self, lane: &Lane, usage: &Usage, now: Instant) -> bool {
        let unreserved = self.unreserved();
        if lane.is_slow(now) {
            let share = if usage.has_prompt_lanes { self.max.div_ceil(2) } else { unreserved };
            return usage.slow_requests < share;
        }
        match lane.prompt_at.filter(|at| now - *at < SLOW_RESPONSE_TIME) {
            Some(_) => !usage.has_several_destinations || lane.in_flight.len() < unreserved,
            // The destination may turn out to be slow.
            None => lane.in_flight.is_empty() || self.in_flight < unreserved,
        }
    }
}

/// A summary of the lanes that were used recently.
#[derive(Default)]
struct Usage {
    slow_requests: usize,
    has_prompt_lanes: bool,
    has_several_destinations: bool,
}

impl Usage {
    fn of(state: &State, now: Instant) -> Self {
        let (mut usage, mut first) = (Self::default(), None);
        for (key, lane) in &state.lanes {
            if lane.is_slow(now) {
                usage.slow_requests += lane.in_flight.len();
            }
            if now - lane.used_at < RESERVATION_TIME {
                usage.has_prompt_lanes |= !lane.is_slow(now);
                usage.has_several_destinations |= *first.get_or_insert(&key.1) != &key.1;
            }
        }
        usage
    }
}

impl Lane {
    fn new(max: usize, now: Instant) -> Self {
        Self {
            limit: AdaptiveLimit::new(max),
            waiting: BTreeMap::new(),
            ranked: BTreeSet::new(),
            in_flight: BTreeSet::new(),
            used_at: now,
            prompt_at: None,
            was_last_slow: false,
            keys: HashMap::new(),
            quiet_key_at: None,
        }
    }

    /// Returns the lane's next request. `is_reserved` means that only reserved connections are free.
    fn next(&self, now: Instant, is_reserved: bool) -> Option<(u64, &Waiter)> {
        let (&(position, lowest), (&first, longest)) =
            (self.ranked.first()?, self.waiting.first_key_value()?);
        let has_quiet_keys = self.quiet_key_at.is_some_and(|at| now - at < QUIET_KEY_RESERVATION_TIME);
        let ticket = match position {
            0 => lowest,
            _ if is_reserved && has_quiet_keys => return None,
            _ if now - longest.since >= MAX_OVERTAKEN_TIME => first,
            _ => lowest,
        };
        Some((ticket, &self.waiting[&ticket]))
    }

    fn remove_waiter(&mut self, ticket: u64) {
        if let Some(waiter) = self.waiting.remove(&ticket) {
            self.ranked.remove(&(waiter.position, ticket));
        }
    }

    /// A few slow requests among prompt ones do not make a lane slow.
    fn is_slow(&self, now: Instant) -> bool {
        let is_old = |at: Instant| now - at >= SLOW_RESPONSE_TIME;
        let has_slow_request =
            self.was_last_slow || self.in_flight.first().is_some_and(|(at, _)| is_old(*at));
        has_slow_request && self.prompt_at.is_none_or(is_old)
    }
}

impl Slot<'_> {
    /// Adapts the concurrency limits to the request's result.
    pub(super) fn record(&self, result: &SendResult) {
        let (mut state, destination) = (self.limiter.0.lock(), &self.lane.1);
        let is_overload = match result {
            SendResult::Accepted { .. } => {
                state.lane(self.lane).limit.record_success();
                state.overload.record_success(destination);
                return state.limit.record_success();
            }
            SendResult::Refused(error) => match error.about {
                ErrorKind::Sink | ErrorKind::Authentication => return state.limit.record_unreachable(),
                ErrorKind::Load | ErrorKind::Throttled => true,
                ErrorKind::Server => false,
                _ => return,
            },
            SendResult::Silent { .. } => false,
            SendResult::Unsent => return,
        };
        state.lane(self.lane).limit.record_failure(is_overload);
        if destination.is_empty() {
            return state.limit.record_failure(is_overload);
        }
        let is_receiver_overloaded = is_overload && state.overload.record_rejection(destination);
        let failing = state.lanes.values().filter(|lane| lane.limit.has_failed_within(SHARED_FAILURE_WINDOW));
        if is_receiver_overloaded || failing.count() >= SHARED_FAILURE_LANES {
            state.limit.record_failure(is_receiver_overloaded);
        }
    }

    /// Returns whether the receiver or this destination has been failing every request, even since `began`.
    pub(super) fn is_unavailable(&self, began: Instant) -> bool {
        let mut state = self.limiter.0.lock();
        state.limit.is_unavailable(began) || state.lane(self.lane).limit.is_unavailable(began)
    }

    /// Returns whether the receiver and this destination may still accept some of the concurrent requests.
    pub(super) fn is_partly_available(&self) -> bool {
        let mut state = self.limiter.0.lock();
        state.limit.is_partly_available() && state.lane(self.lane).limit.is_partly_available()
    }

    /// Records how long the request took, which shows whether its destination is slow.
    pub(super) fn finish(self) {
        let (mut state, now) = (self.limiter.0.lock(), Instant::now());
        let lane = state.lane(self.lane);
        lane.used_at = now;
        if self.is_first_of_key && matches!(self.rank, Rank::Key(key) if lane.keys[&key] == 1) {
            lane.quiet_key_at = Some(now);
        }
        lane.was_last_slow = self.started.is_some_and(|started| now - started >= SLOW_RESPONSE_TIME);
        if !lane.was_last_slow {
            lane.prompt_at = Some(now);
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.limiter.0.lock();
        if let Rank::Key(key) = self.rank {
            let keys = &mut state.lane(self.lane).keys;
            match keys.get_mut(&key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(keys.remove(&key)),
            }
        }
        match self.started {
            Some(started) => {
                state.lane(self.lane).in_flight.remove(&(started, self.ticket));
                state.in_flight -= 1;
            }
            None => state.lane(self.lane).remove_waiter(self.ticket),
        }
        state.wake_next(Instant::now());
    }
}

#[cfg(test)]
#[path = "concurrency_tests.rs"]
mod tests;
