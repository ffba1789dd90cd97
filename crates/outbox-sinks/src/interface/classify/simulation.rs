//! Tests the classifier in a randomised simulation where the true cause of each failure is known.
//!
//! The simulated receiver always rejects some events, and rejects all events during outages. The test
//! measures how often valid events use up an attempt, and how long they are delayed.

use std::collections::BTreeMap;

use outbox_store::Event;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const EVENTS: usize = 600;
const BATCH: usize = 50;
const MAX_RETRIES: u32 = 5;

/// A simulated event. If `bad` is set, every send of the event fails with that error. `Some(None)` stands for
/// a timeout.
struct Row {
    event: Event,
    bad: Option<Option<ErrorKind>>,
    /// When the event was enqueued, in seconds since the start.
    written: f64,
    first_sent: Option<f64>,
    settled: Option<f64>,
    due: f64,
    attempts: u32,
    failed: bool,
}

/// A period during which every send fails.
struct Outage {
    begin: f64,
    end: f64,
    error: Option<ErrorKind>,
}

struct Simulation {
    rows: Vec<Row>,
    outages: Vec<Outage>,
    classifier: Classifier,
    rng: StdRng,
    epoch: Instant,
    now: f64,
    /// While the circuit breaker is open: the time of the next probe and the number of failures so far.
    down: Option<(f64, u32)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let reasons = [
            Some(ErrorKind::Content),
            Some(ErrorKind::Access),
            Some(ErrorKind::Load),
            Some(ErrorKind::Unclear),
            None,
        ];
        let bad_share = [0.0, 0.01, 0.1, 0.5][rng.random_range(0..4)];
        let row = |number: usize| {
            let written = number as f64 * 0.5;
            let bad = rng.random_bool(bad_share).then(|| reasons[rng.random_range(0..reasons.len())]);
            let event = Event {
                id: Uuid::from_u128(number as u128 + 1),
                ..Event::bare(number as i64, number.to_string())
            };
            Row {
                event,
                bad,
                written,
                first_sent: None,
                settled: None,
                due: written,
                attempts: 0,
                failed: false,
            }
        };
        let rows = (0..EVENTS).map(row).collect();
        let mut rng = StdRng::seed_from_u64(seed + 1_000_000);
        let mut outage = |begin: f64| {
            let error = [
                Some(ErrorKind::Content),
                Some(ErrorKind::Access),
                Some(ErrorKind::Load),
                Some(ErrorKind::Sink),
                None,
            ][rng.random_range(0..5)];
            Outage { begin, end: begin + rng.random_range(1.0..80.0), error }
        };
        let outages = vec![outage(-1.0), outage(100.0), outage(200.0)];
        let epoch = Instant::now() - Duration::from_secs(100_000);
        Self { rows, outages, classifier: Classifier::default(), rng, epoch, now: 0.0, down: None }
    }

    fn outage_at(&self, at: f64) -> Option<Option<ErrorKind>> {
        self.outages.iter().find(|outage| outage.begin <= at && at < outage.end).map(|outage| outage.error)
    }

    fn step(&mut self) {
        let is_probe = self.down.is_some_and(|(until, _)| until <= self.now);
        if self.down.is_some() && !is_probe {
            return;
        }
        let due =
            (0..EVENTS).filter(|row| self.rows[*row].settled.is_none() && self.rows[*row].due <= self.now);
        // Take the most overdue events first, as the real relay does.
        let mut batch: Vec<usize> = due.collect();
        batch.sort_by(|one, other| self.rows[*one].due.total_cmp(&self.rows[*other].due));
        batch.truncate(BATCH);
        let mut rest = Vec::new();
        if is_probe && batch.len() > 2 {
            let chosen = self.rng.random_range(0..batch.len() - 1);
            batch.swap(0, chosen);
            rest = batch.drain(1..batch.len() - 1).collect();
        }
        if batch.is_empty() {
            return;
        }
        let events: Vec<Event> = batch.iter().map(|row| self.rows[*row].event.clone()).collect();
        let messages: Vec<Message<'_>> = events.iter().map(Message::bare).collect();
        let reports = batch.iter().enumerate().map(|(position, row)| self.report(*row, position)).collect();
        let findings = self.classifier.judge(&messages, reports);
        let sink_is_down = findings.iter().any(|finding| finding.fault() == Some(FailureClass::Sink));
        self.down = sink_is_down.then(|| {
            let failures = self.down.map_or(0, |(_, failures)| failures);
            (self.now + (0.1 * 2_f64.powi(failures.min(10) as i32)).min(15.0), failures + 1)
        });
        let snooze_until = self.down.map_or(self.now, |(until, _)| until + 0.1);
        for row in rest {
            self.rows[row].due = snooze_until;
        }
        for (row, finding) in batch.into_iter().zip(findings) {
            self.settle(row, &finding, snooze_until);
        }
    }

    fn report(&self, row: usize, position: usize) -> Report {
        let at = self.now + position as f64 * 0.001;
        let refused = self.outage_at(at).or(self.rows[row].bad);
        let seen = match refused {
            None => SendResult::Accepted { receipt: None },
            Some(None) => SendResult::Silent { error: String::new() },
            Some(Some(about)) => SendResult::refused(about, ""),
        };
        Report::new(seen, self.epoch + Duration::from_secs_f64(at)).at(Scope::Sink)
    }

    fn settle(&mut self, row: usize, finding: &Finding, snooze_until: f64) {
        let now = self.now;
        let row = &mut self.rows[row];
        row.first_sent.get_or_insert(now);
        match finding {
            Finding::Accepted { .. } => row.settled = Some(now),
            Finding::Refused(failure) => match failure.fault {
                FailureClass::Message => (row.settled, row.failed) = (Some(now), true),
                FailureClass::Attempt if row.attempts == MAX_RETRIES => {
                    (row.settled, row.failed) = (Some(now), true);
                }
                FailureClass::Attempt => {
                    row.attempts += 1;
                    row.event.retry_count = row.attempts;
                    row.due = now + 10.0 * f64::from(row.attempts);
                }
                FailureClass::Sink => row.due = snooze_until,
                _ => row.due = now + (0.25 * 2_f64.powi(failure.doubts.min(8) as i32)).min(60.0),
            },
            Finding::Unsent => row.due = snooze_until,
        }
    }

    fn run(mut self) -> Self {
        while self.now < 1000.0 && self.rows.iter().any(|row| row.settled.is_none()) {
            self.step();
            self.now += 0.1;
        }
        self
    }
}

#[test]
fn valid_events_rarely_use_up_attempts_or_wait_long() {
    // In `good` and `penalized`, index 0 is for simulations with few invalid events. Index 1 is for
    // simulations where half of the events are invalid.
    let (mut good, mut penalized, mut waits) = ([0; 2], [0; 2], BTreeMap::<u64, usize>::new());
    for seed in 0..50 {
        let simulation = Simulation::new(seed).run();
        let kind = usize::from(simulation.rows.iter().filter(|row| row.bad.is_some()).count() > EVENTS / 4);
        for row in simulation.rows.iter().filter(|row| row.bad.is_none()) {
            assert!(!row.failed, "seed {seed}: valid event {} became a dead letter", row.event.seq);
            let settled = row
                .settled
                .unwrap_or_else(|| panic!("seed {seed}: event {} was never settled", row.event.seq));
            let outage =
                simulation.outages.iter().filter(|one| one.begin <= settled && one.end >= row.written);
            let recovered_at = outage.map(|one| one.end).fold(row.written, f64::max);
            if kind == 0 {
                *waits.entry((settled - recovered_at).max(0.0) as u64).or_default() += 1;
            }
            good[kind] += 1;
            penalized[kind] += usize::from(row.attempts > 0);
        }
        // Every invalid event must use up an attempt or become a dead letter. Skip events that have no later
        // success to be compared with. Also skip timeouts and load errors, which can look like an outage.
        let delivered = simulation.rows.iter().filter(|row| row.bad.is_none()).filter_map(|row| row.settled);
        let last_success = delivered.fold(0.0, f64::max);
        let is_detectable = |row: &Row| {
            matches!(row.bad, Some(Some(about)) if about != ErrorKind::Load)
                && row.first_sent.is_some_and(|at| at < last_success)
        };
        let undetected = |row: &&Row| is_detectable(row) && row.attempts == 0 && !row.failed;
        let undetected: Vec<_> =
            simulation.rows.iter().filter(undetected).map(|row| (row.event.seq, row.bad.flatten())).collect();
        assert!(undetected.is_empty(), "seed {seed}: invalid events used no attempt: {undetected:?}");
    }
    let late = waits.range(60..).map(|(_, count)| count).sum::<usize>();
    assert!(penalized[0] * 100 <= good[0], "{penalized:?} of {good:?} valid events used an attempt");
    assert!(penalized[1] * 6 <= good[1], "{penalized:?} of {good:?} valid events used an attempt");
    assert!(late * 1000 <= good[0], "{late} of {good:?} valid events waited at least a minute: {waits:?}");
}
