//! Computes the waits and delivery errors of a run, and whether it meets the target.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use serde::Serialize;

use super::Ordering;
use super::workloads::Event;
use crate::workload::percentile;

/// The p95 wait may be this multiple of the ideal one, plus [`ALLOWED_OVERHEAD_MS`].
const ALLOWED_FACTOR: f64 = 1.25;

const ALLOWED_OVERHEAD_MS: f64 = 50.0;

/// What happened during a run. All times count from the first commit.
pub(super) struct Recording {
    pub(super) events: Vec<Event>,
    pub(super) ordering: Ordering,
    /// The commit time of each event.
    pub(super) commits: Vec<Duration>,
    /// When each event would have arrived with the ideal scheduler.
    pub(super) ideal_arrivals: Vec<Duration>,
    /// The waits of the same events without a relay or database, if those were measured.
    pub(super) sink_alone: Option<Vec<Duration>>,
    /// The event number and time of every arrival, in order.
    pub(super) arrivals: Vec<(usize, Duration)>,
    /// The events that were still pending or in flight at the end.
    pub(super) unsettled: HashSet<usize>,
    pub(super) end: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Wait {
    pub(super) p50_ms: f64,
    pub(super) p95_ms: f64,
}

/// The result of one workload. `bench/README.md` defines each value.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    pub(super) wait: Wait,
    pub(super) ideal_wait: Wait,
    pub(super) sink_alone_wait: Option<Wait>,
    pub(super) limit_ms: f64,
    pub(super) duplicates: usize,
    pub(super) lost: usize,
    pub(super) out_of_order: usize,
    pub(super) overdue: usize,
    pub(super) passed: bool,
}

impl Outcome {
    pub(super) fn of(run: &Recording) -> Self {
        // The position in `run.arrivals` of each event's first arrival.
        let mut first = vec![None; run.events.len()];
        for (position, &(number, _)) in run.arrivals.iter().enumerate() {
            first[number].get_or_insert(position);
        }
        let missing = || (0..first.len()).filter(|&number| first[number].is_none());
        let wait = run.wait(|number| first[number].map_or(run.end, |position| run.arrivals[position].1));
        let ideal_wait = run.wait(|number| run.ideal_arrivals[number]);
        let sink_alone_wait = run.sink_alone.as_ref().map(|waits| Wait::of(waits.iter().copied()));
        let limit_ms = ALLOWED_FACTOR * sink_alone_wait.unwrap_or(ideal_wait).p95_ms + ALLOWED_OVERHEAD_MS;
        let duplicates = run.arrivals.len() - first.iter().flatten().count();
        let lost = missing().filter(|number| !run.unsettled.contains(number)).count();
        let overdue = missing().filter(|&n| run.events[n].is_measured && run.unsettled.contains(&n)).count();
        let out_of_order =
            if run.ordering == Ordering::Key { count_overtaking(&run.events, &first) } else { 0 };
        let passed = wait.p95_ms <= limit_ms && duplicates + lost + out_of_order + overdue == 0;
        Self { wait, ideal_wait, sink_alone_wait, limit_ms, duplicates, lost, out_of_order, overdue, passed }
    }
}

impl Recording {
    /// Returns the wait of the measured events, given each event's arrival time.
    fn wait(&self, arrival: impl Fn(usize) -> Duration) -> Wait {
        let measured = (0..self.events.len()).filter(|&number| self.events[number].is_measured);
        // An event can arrive before the writer learns that its commit succeeded.
        Wait::of(measured.map(|number| arrival(number).saturating_sub(self.commits[number])))
    }
}

impl Wait {
    fn of(waits: impl Iterator<Item = Duration>) -> Self {
        let mut waits: Vec<_> = waits.map(|wait| wait.as_micros() as f64 / 1000.0).collect();
        waits.sort_by(f64::total_cmp);
        Self { p50_ms: percentile(&waits, 0.5), p95_ms: percentile(&waits, 0.95) }
    }
}

/// Counts the events that arrived while an earlier event with the same key had not.
fn count_overtaking(events: &[Event], first_arrivals: &[Option<usize>]) -> usize {
    let mut latest_by_key: HashMap<u32, usize> = HashMap::new();
    let mut count = 0;
    for (event, position) in events.iter().zip(first_arrivals) {
        let (latest, position) =
            (latest_by_key.entry(event.key).or_default(), position.unwrap_or(usize::MAX));
        count += usize::from(position < *latest);
        *latest = position.max(*latest);
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::workloads::ms;

    /// Three events with one key, which are committed at 0 ms and ideally arrive at 40 ms.
    fn recording(arrivals: &[(usize, u64)]) -> Recording {
        Recording {
            events: vec![Event::new(1, ms(1)); 3],
            ordering: Ordering::Key,
            commits: vec![ms(0); 3],
            ideal_arrivals: vec![ms(40); 3],
            sink_alone: None,
            arrivals: arrivals.iter().map(|&(number, at)| (number, ms(at))).collect(),
            unsettled: HashSet::new(),
            end: ms(90),
        }
    }

    #[test]
    fn the_limit_applies_to_the_p95_of_measured_events() {
        let outcome = Outcome::of(&recording(&[(0, 10), (1, 20), (2, 100)]));
        assert_eq!((outcome.wait, outcome.limit_ms), (Wait { p50_ms: 20.0, p95_ms: 100.0 }, 100.0));
        assert!(outcome.passed);
        let mut late = recording(&[(0, 10), (1, 20), (2, 101)]);
        assert!(!Outcome::of(&late).passed);
        late.events[2].is_measured = false;
        assert!(Outcome::of(&late).passed);
    }

    #[test]
    fn a_measured_baseline_replaces_the_simulated_one() {
        let run = Recording { sink_alone: Some(vec![ms(80); 3]), ..recording(&[(0, 10), (1, 20), (2, 30)]) };
        assert_eq!(Outcome::of(&run).limit_ms, 150.0);
    }

    #[test]
    fn a_duplicate_affects_neither_wait_nor_order() {
        let outcome = Outcome::of(&recording(&[(0, 1), (1, 2), (2, 3), (0, 80)]));
        assert_eq!((outcome.duplicates, outcome.out_of_order, outcome.wait.p95_ms), (1, 0, 3.0));
        assert!(!outcome.passed);
    }

    #[test]
    fn order_is_checked_only_in_an_ordered_queue() {
        let mut run = recording(&[(2, 1), (0, 2), (1, 3)]);
        assert_eq!(Outcome::of(&run).out_of_order, 1);
        run.ordering = Ordering::None;
        assert!(Outcome::of(&run).passed);
    }

    #[test]
    fn a_missing_event_is_lost_unless_the_database_still_has_it() {
        let mut run = recording(&[(0, 1), (2, 2)]);
        let outcome = Outcome::of(&run);
        assert_eq!((outcome.lost, outcome.overdue, outcome.out_of_order), (1, 0, 1));
        run.unsettled.insert(1);
        let outcome = Outcome::of(&run);
        assert_eq!((outcome.lost, outcome.overdue, outcome.wait.p95_ms), (0, 1, 90.0));
    }
}
