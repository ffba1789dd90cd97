//! Computes the size of the next claim from the events in flight and the sink's response time.

use std::time::Duration;

use outbox_sinks::internal::SendMode;

use crate::settings::ResolvedQueue;

/// One claim takes at most as many events as the sink can send in this time.
const MAX_CLAIM_WORK: Duration = Duration::from_millis(500);

/// The same limit for a broker. It sends all keys at once, so longer claims do not make other keys wait.
const MAX_BROKER_CLAIM_WORK: Duration = Duration::from_secs(1);

/// With a short `publish_timeout`, a claim's work is limited to that timeout divided by this number. Two claims
/// must fit well within the time for starting sends.
const CLAIM_WORK_DIVISOR: u32 = 16;

/// A key gets at least this much work per claim, because it pauses while one claim is settled and the next is made.
const MIN_KEY_WORK: Duration = Duration::from_millis(50);

/// The response time that is assumed until the sink has accepted an event.
const INITIAL_LATENCY: Duration = Duration::from_millis(50);

/// The approximate number of recent responses that determine the response time.
const LATENCY_SAMPLES: u32 = 16;

/// Two batches let the relay claim one while it publishes the other. More would make claims slower, because
/// each claim scans past all rows in flight.
const BATCHES_IN_FLIGHT: usize = 2;

/// The keys in flight share this many times `batch` events among them.
const SHARED_BATCHES: usize = 4;

/// With lines, one key gets at most the unused part of those events, divided by this number.
const MIN_KEYS_PER_ROOM: usize = 4;

/// A queue never holds more than this many times `batch` events or `batch_bytes` of payload. With lines, it may
/// also hold one event per connection.
const MAX_BATCHES_IN_FLIGHT: usize = 6;

/// The number of batches, and therefore broker connections, that a queue may use for prompt destinations. Slow
/// destinations may use as many again.
const MAX_CONNECTIONS_ONE_PER_KEY: usize = 16;
const MAX_CONNECTIONS_PIPELINED: usize = 6;

/// The interval between claims that may cost more than they gain. A pipelining sink needs another connection for
/// each batch beyond two, and postponing a slow destination's backlog would keep the database busy.
const THROTTLED_CLAIM_INTERVAL: Duration = Duration::from_millis(25);

/// A summary of a queue's unsettled events. Only the fields that say so include events for slow destinations.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InFlight {
    pub(super) events: usize,
    pub(super) bytes: u64,
    /// The number of different keys, or the number of events if the sink ignores their keys.
    pub(super) keys: usize,
    pub(super) batches: usize,
    pub(super) slow_events: usize,
    pub(super) slow_batches: usize,
    /// The payload that all unfinished batches keep in memory.
    pub(super) retained_bytes: u64,
    /// The total weight of all events that may be poison messages.
    pub(super) suspect_weight: u64,
    pub(super) since_claim: Duration,
    /// Whether recent claims have found only events for slow destinations.
    pub(super) is_only_postponing: bool,
}

/// The limits on a queue's events in flight.
#[derive(Debug)]
pub(super) struct Budget {
    mode: SendMode,
    has_lines: bool,
    batch: usize,
    batch_bytes: u64,
    claim_work: Duration,
    /// The moving average of the logarithm of the response time in seconds. Unlike the plain average, it is
    /// barely affected by a few very slow responses.
    log_latency: f64,
    samples: u32,
}

impl Budget {
    pub(super) fn new(queue: &ResolvedQueue, mode: SendMode, has_lines: bool) -> Self {
        let max_work = if mode == SendMode::OnePerKey { MAX_BROKER_CLAIM_WORK } else { MAX_CLAIM_WORK };
        Self {
            mode,
            has_lines,
            batch: queue.policy.batch.max(1) as usize,
            batch_bytes: queue.policy.batch_bytes,
            claim_work: max_work.min(queue.publish_timeout / CLAIM_WORK_DIVISOR),
            log_latency: INITIAL_LATENCY.as_secs_f64().ln(),
            samples: 0,
        }
    }

    pub(super) fn record_latency(&mut self, latency: Duration) {
        self.samples = (self.samples + 1).min(LATENCY_SAMPLES);
        let sample = latency.max(Duration::from_micros(1)).as_secs_f64().ln();
        self.log_latency += (sample - self.log_latency) / f64::from(self.samples);
    }

    /// Returns how many events the sink sends concurrently.
    pub(super) fn concurrency(&self) -> usize {
        match self.mode {
            SendMode::Requests(concurrency) => concurrency.max(1),
            _ => self.batch,
        }
    }

    /// Returns the maximum number of events in the next claim, in total and per key. Returns `None` if the queue
    /// must wait.
    pub(super) fn next_claim(&self, in_flight: &InFlight) -> Option<(usize, usize)> {
        if self.is_at_hard_limit(in_flight) {
            return None;
        }
        let per_key = self.events_per_key(in_flight.keys).min(self.max_events_per_key(in_flight));
        // A claim costs about the same for two events as for one.
        let full_claim = (self.concurrency() * per_key).max(2).min(self.batch);
        let room = (BATCHES_IN_FLIGHT * full_claim).saturating_sub(in_flight.events);
        // Small claims cost more per event. The sink still has more than a full claim to send in the meantime.
        let min_claim = (full_claim / 2).max(2).min(self.batch);
        if room >= min_claim && in_flight.bytes <= self.batch_bytes {
            return Some((room.min(full_claim), per_key));
        }
        // The events in flight belong to so few keys that the sink has idle capacity.
        let is_underused = self.mode != SendMode::Pipelined && in_flight.keys < self.concurrency();
        is_underused.then_some((full_claim, per_key))
    }

    /// Returns whether another event may be sent to a slow destination.
    pub(super) fn admits_slow(&self, in_flight: &InFlight) -> bool {
        in_flight.slow_events < (BATCHES_IN_FLIGHT * self.concurrency()).min(self.batch)
            && in_flight.slow_batches < self.max_connections() / 2
    }

    fn is_at_hard_limit(&self, in_flight: &InFlight) -> bool {
        let others = MAX_BATCHES_IN_FLIGHT - 1;
        // With lines, nothing is postponed, so even a small `batch` must leave room for one event per connection.
        let max_events = others * self.batch + if self.has_lines { self.concurrency() } else { 0 };
        let is_throttled = in_flight.is_only_postponing
            || (self.mode == SendMode::Pipelined && in_flight.batches >= BATCHES_IN_FLIGHT);
        (is_throttled && in_flight.since_claim < THROTTLED_CLAIM_INTERVAL)
            || in_flight.events + in_flight.slow_events > max_events
            || in_flight.retained_bytes > self.batch_bytes.saturating_mul(others as u64)
            || in_flight.batches >= self.max_connections()
            || in_flight.batches + in_flight.slow_batches >= self.max_connections().saturating_mul(2)
            // A crash counts against every event in flight, so keep possible poison messages apart.
            || in_flight.suspect_weight > self.batch as u64
    }

    fn max_connections(&self) -> usize {
        match self.mode {
            SendMode::Requests(_) => usize::MAX,
            SendMode::OnePerKey => MAX_CONNECTIONS_ONE_PER_KEY,
            _ => MAX_CONNECTIONS_PIPELINED,
        }
    }

    /// Returns the limit that keeps a key's later events, which stay in flight behind a slow request, from filling the budget.
    /// Queues without lines postpone them instead.
    fn max_events_per_key(&self, in_flight: &InFlight) -> usize {
        let room = (SHARED_BATCHES * self.batch).saturating_sub(in_flight.events + in_flight.slow_events);
        if self.has_lines { (room / MIN_KEYS_PER_ROOM).max(1) } else { self.batch }
    }

    fn events_per_key(&self, keys_in_flight: usize) -> usize {
        if self.mode == SendMode::Pipelined {
            return self.batch;
        }
        let sent_within = |work: Duration| (work.as_secs_f64() / self.log_latency.exp()).round() as usize;
        // Leave room for as many keys as the sink can serve.
        let fair_share = SHARED_BATCHES * self.batch / (keys_in_flight.min(self.concurrency()) + 1);
        fair_share.max(sent_within(MIN_KEY_WORK)).min(sent_within(self.claim_work)).clamp(1, self.batch)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use outbox_store::QueuePolicy;

    use super::*;
    use crate::settings::Backoff;

    const HTTP: SendMode = SendMode::Requests(16);

    fn budget(mode: SendMode, latency_ms: u64) -> Budget {
        let queue = ResolvedQueue {
            policy: Arc::new(QueuePolicy::named("default")),
            store_name: None,
            sink: "sink".to_owned(),
            destination: None,
            claim_interval: Duration::ZERO,
            publish_timeout: Duration::from_secs(20),
            retry: Backoff::default(),
            limits: None,
            alert_after_waiting: None,
        };
        let mut budget = Budget::new(&queue, mode, false);
        budget.record_latency(Duration::from_millis(latency_ms));
        budget
    }

    fn in_flight(events: usize, keys: usize) -> InFlight {
        InFlight { events, keys, batches: 1, ..InFlight::default() }
    }

    #[test]
    fn a_claim_takes_what_the_sink_can_send_soon() {
        let first = |mode, latency_ms| budget(mode, latency_ms).next_claim(&InFlight::default());
        assert_eq!(first(HTTP, 10_000), Some((16, 1)));
        assert_eq!(first(HTTP, 100), Some((80, 5)));
        assert_eq!(first(HTTP, 0), Some((500, 500)));
        assert_eq!(first(SendMode::OnePerKey, 5), Some((500, 200)));
        assert_eq!(first(SendMode::Pipelined, 10_000), Some((500, 500)));
    }

    #[test]
    fn a_few_slow_responses_barely_change_the_claim() {
        let mut budget = budget(HTTP, 50);
        for response in 0..200 {
            budget.record_latency(Duration::from_millis(if response % 20 == 7 { 8000 } else { 50 }));
        }
        assert!(matches!(budget.next_claim(&InFlight::default()), Some((_, 7..=10))));
    }

    #[test]
    fn a_queue_claims_while_the_sink_has_free_capacity() {
        let budget = budget(HTTP, 100);
        assert_eq!(budget.next_claim(&in_flight(120, 120)), Some((40, 5)));
        assert_eq!(budget.next_claim(&in_flight(121, 121)), None, "a smaller claim is not worth its cost");
        assert_eq!(budget.next_claim(&in_flight(1000, 2)), Some((80, 5)), "two keys leave connections idle");
        assert_eq!(budget.next_claim(&InFlight { slow_events: 160, ..in_flight(0, 0) }), Some((80, 5)));
    }

    #[test]
    fn a_pipelining_sink_gets_two_full_batches() {
        let budget = budget(SendMode::Pipelined, 1);
        assert_eq!(budget.next_claim(&in_flight(500, 500)), Some((500, 500)));
        assert_eq!(budget.next_claim(&in_flight(1000, 1000)), None);
        assert_eq!(budget.next_claim(&InFlight { bytes: 30 << 20, ..in_flight(6, 6) }), None);
    }

    #[test]
    fn events_bytes_and_connections_are_bounded() {
        let (budget, idle) = (budget(SendMode::OnePerKey, 100), in_flight(1, 1));
        assert!(budget.next_claim(&InFlight { events: 2500, retained_bytes: 80 << 20, ..idle }).is_some());
        for full in [
            InFlight { events: 2501, ..idle },
            InFlight { slow_events: 2500, ..idle },
            InFlight { retained_bytes: 81 << 20, ..idle },
            InFlight { batches: 16, ..idle },
            InFlight { is_only_postponing: true, ..idle },
            InFlight { slow_batches: 31, ..idle },
            InFlight { suspect_weight: 1000, ..idle },
        ] {
            assert_eq!(budget.next_claim(&full), None, "{full:?}");
        }
    }
}
