//! Defines the events of each workload. `bench/README.md` describes them.

use std::iter::repeat_n;
use std::time::Duration;

use clap::ValueEnum;
use rand::SeedableRng;
use rand::distr::Distribution;
use rand::distr::weighted::WeightedIndex;
use rand::rngs::StdRng;

use super::Ordering;

/// The name of the destination that takes 10 s per request.
pub(super) const SLOW_DESTINATION: &str = "slow";

/// The keys of backlogs are below this number, and the keys of [`quiet_keys`] start at it.
const FIRST_QUIET_KEY: u32 = 1_000_000;

const ZIPF_KEYS: u32 = 1000;

/// Workloads scale with the service time only down to this value, so that they do not measure CPU speed.
const MIN_SCALED_SERVICE_TIME: Duration = ms(5);

/// One event of a workload. Its position in the workload is its number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    /// When to commit the event. Events with the same time share a transaction.
    pub(super) at: Duration,
    pub(super) key: u32,
    pub(super) destination: Option<&'static str>,
    /// How long the HTTP receiver takes to respond, or the broker's round trip.
    pub(super) service_time: Duration,
    /// Whether the event's wait counts toward the percentiles.
    pub(super) is_measured: bool,
}

impl Event {
    /// Returns a measured event that is committed at the start.
    pub(super) fn new(key: u32, service_time: Duration) -> Self {
        Self { at: Duration::ZERO, key, destination: None, service_time, is_measured: true }
    }

    /// Returns an unmeasured event, whose purpose is to get in the way of others.
    fn obstacle(at: Duration, key: u32, service_time: Duration) -> Self {
        Self { at, is_measured: false, ..Self::new(key, service_time) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Scenario {
    /// The receiver responds immediately.
    Control,
    /// Every request takes 400 ms.
    Steady,
    /// One request in 20 takes 8 s.
    SlowTail,
    /// A few keys get many events at once, while other keys are measured.
    BusyKeys,
    /// A backlog that was written key after key.
    GroupedBacklog,
    /// One key has a very large backlog, while other keys are measured.
    HugeKey,
    /// Steady arrivals below capacity, with Zipf-distributed keys.
    ZipfSteady,
    /// A backlog with Zipf-distributed keys.
    ZipfBacklog,
    /// One destination takes 10 s per request, while another is measured.
    SlowDestination,
}

impl Scenario {
    /// Returns whether the workload depends on response times that only the HTTP receiver can simulate.
    pub(super) fn needs_http(self) -> bool {
        matches!(self, Self::Steady | Self::SlowTail | Self::SlowDestination)
    }

    /// Returns the events in commit order. For a broker, `round_trip` is the service time of every event.
    pub(super) fn events(self, ordering: Ordering, round_trip: Option<Duration>) -> Vec<Event> {
        let service_time = |http_ms| round_trip.unwrap_or(ms(http_ms));
        let mut events = match self {
            Self::Control => quiet_keys(200, ms(50), service_time(1)).collect(),
            Self::Steady => quiet_keys(300, ms(50), ms(400)).collect(),
            Self::SlowTail => slow_tail(),
            Self::BusyKeys if round_trip.is_some() => busy_keys(3, 2000, service_time(100)),
            Self::BusyKeys => busy_keys(2, 200, service_time(100)),
            Self::GroupedBacklog => grouped_backlog(service_time(20)),
            // Without ordering, even the ideal scheduler sends the whole backlog before the measured events.
            Self::HugeKey if ordering == Ordering::None => huge_key(4000, service_time(50)),
            Self::HugeKey => huge_key(40_000, service_time(50)),
            Self::ZipfSteady => zipf_steady(service_time(50)),
            Self::ZipfBacklog => zipf_backlog(service_time(20)),
            Self::SlowDestination => slow_destination(),
        };
        events.sort_by_key(|event| event.at);
        events
    }
}

pub(super) const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Returns evenly spaced events that each have their own key.
fn quiet_keys(count: u32, interval: Duration, service_time: Duration) -> impl Iterator<Item = Event> {
    (0..count).map(move |n| Event { at: interval * n, ..Event::new(FIRST_QUIET_KEY + n, service_time) })
}

/// Returns how many events take `total` when they are sent one after another.
fn events_in(total: Duration, service_time: Duration) -> usize {
    (total.as_micros() / service_time.max(MIN_SCALED_SERVICE_TIME).as_micros()).max(1) as usize
}

fn slow_tail() -> Vec<Event> {
    let mut events: Vec<_> = quiet_keys(300, ms(50), ms(50)).collect();
    for event in events.iter_mut().step_by(20) {
        event.service_time = ms(8000);
    }
    events
}

fn busy_keys(keys: u32, events_per_key: usize, service_time: Duration) -> Vec<Event> {
    // The bursts are one second apart, and each falls between two quiet events.
    let burst = |key| repeat_n(Event::obstacle(ms(1050) + ms(1000) * key, key, service_time), events_per_key);
    (0..keys).flat_map(burst).chain(quiet_keys(200, ms(100), service_time)).collect()
}

fn grouped_backlog(service_time: Duration) -> Vec<Event> {
    let events_per_key = events_in(ms(5000), service_time);
    (0..32).flat_map(|key| repeat_n(Event::new(key, service_time), events_per_key)).collect()
}

fn huge_key(backlog: usize, service_time: Duration) -> Vec<Event> {
    let quiet =
        quiet_keys(120, ms(100), service_time).map(|event| Event { at: event.at + ms(2000), ..event });
    repeat_n(Event::obstacle(Duration::ZERO, 0, service_time), backlog).chain(quiet).collect()
}

/// Returns events whose keys are the same in every run. The key of rank `r` has a weight of `1 / r`.
fn zipf_keys(service_time: Duration) -> impl Iterator<Item = Event> {
    let weights = (1..=ZIPF_KEYS).map(|rank| 1.0 / f64::from(rank));
    let ranks = WeightedIndex::new(weights).expect("the weights are positive");
    ranks.sample_iter(StdRng::seed_from_u64(1)).map(move |rank| Event::new(rank as u32, service_time))
}

fn zipf_steady(service_time: Duration) -> Vec<Event> {
    // The busiest key gets 13% of the events. With four events in flight on average, it is busy half the time.
    let interval = (service_time / 4).max(MIN_SCALED_SERVICE_TIME);
    let events = zipf_keys(service_time).zip(0..).map(|(event, n)| Event { at: interval * n, ..event });
    events.take_while(|event| event.at < ms(15_000)).collect()
}

fn zipf_backlog(service_time: Duration) -> Vec<Event> {
    // The busiest key's share of these events takes about 11 s.
    zipf_keys(service_time).take(events_in(ms(80_000), service_time)).collect()
}

fn slow_destination() -> Vec<Event> {
    let slow =
        |key| Event { destination: Some(SLOW_DESTINATION), ..Event::obstacle(ms(1050), key, ms(10_000)) };
    let fast = quiet_keys(200, ms(100), ms(20)).map(|event| Event { destination: Some("fast"), ..event });
    (0..400).map(slow).chain(fast).collect()
}
