//! Generates a seeded sequence of faults. Each round contains every configured fault, in random order.

use std::time::{Duration, Instant};

use outbox_tests::clock::Direction;
use outbox_tests::proxy::Condition;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// Returns the duration that the environment sets for soak tests, or else `default_secs`.
pub(crate) fn soak_duration_or(default_secs: u64) -> Duration {
    let usual = if outbox_tests::is_long_run() { 75 } else { default_secs };
    let secs = std::env::var("OUTBOX_TEST_SOAK").ok().and_then(|secs| secs.parse().ok());
    Duration::from_secs(secs.unwrap_or(usual))
}

/// A fault that the soak test can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A relay is killed and restarted.
    KillRelay,
    /// A relay is suspended until its claims have expired and been swept.
    StopRelay,
    /// The same, but in the middle of a statement.
    StopRelayInStatement,
    /// A relay is killed and restarted with its clock offset by this many seconds.
    WrongClock(i32),
    /// Redis is killed and restarted, or the HTTP receiver responds with 503.
    BrokerOutage,
    /// A network fault between the relays and the broker.
    BrokerLink(Condition),
    /// A network fault between the relays and the database.
    StoreLink(Condition),
    /// The database server is shut down in immediate mode (like `pg_ctl stop -m immediate`), then restarted.
    StopStore,
    /// All processes of the database server are killed, and the server is restarted.
    KillStore,
    /// A long read transaction prevents vacuuming, or prevents SQLite checkpoints from completing.
    OldSnapshot,
    /// The table is rewritten while a claim is settled in parts.
    RewriteTable,
    /// The database's clock steps.
    StepClock(Direction),
    /// The disk that holds the SQLite file is full.
    FullDisk,
    /// One long transaction moves all pending events out of their queue and back again, using plain SQL.
    PlainSql,
    /// An operator lowers the queue's limits, and then raises them.
    OverrideLimits,
}

/// A fault and its timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step<F> {
    /// The time to wait before injecting the fault.
    pub(crate) delay: Duration,
    pub(crate) fault: F,
    /// How long the fault lasts.
    pub(crate) duration: Duration,
}

/// An endless, seeded sequence of faults.
pub(crate) struct Plan<F = Fault> {
    faults: Vec<F>,
    left: Vec<F>,
    rng: StdRng,
}

impl<F: Clone> Plan<F> {
    /// Creates a plan. The same seed and faults always produce the same sequence.
    pub(crate) fn new(seed: u64, faults: Vec<F>) -> Self {
        Self { faults, left: Vec::new(), rng: StdRng::seed_from_u64(seed) }
    }

    /// Returns whether a run that has taken `steps` steps needs another, to reach `end` or to include every fault.
    pub(crate) fn continues(&self, steps: usize, end: Instant) -> bool {
        !self.faults.is_empty() && (steps < self.faults.len() || Instant::now() < end)
    }

    pub(crate) fn next_step(&mut self) -> Step<F> {
        if self.left.is_empty() {
            self.left.clone_from(&self.faults);
            self.left.shuffle(&mut self.rng);
        }
        let fault = self.left.pop().expect("a plan needs at least one fault");
        let mut between = |range: std::ops::Range<u64>| Duration::from_millis(self.rng.random_range(range));
        Step { delay: between(300..1200), fault, duration: between(300..2000) }
    }
}

#[test]
fn plans_are_deterministic_and_include_every_fault() {
    let faults = vec![Fault::KillRelay, Fault::StopRelay, Fault::BrokerOutage];
    let steps = |seed| {
        let mut plan = Plan::new(seed, faults.clone());
        (0..30).map(|_| plan.next_step()).collect::<Vec<_>>()
    };
    assert_eq!(steps(1), steps(1));
    assert_ne!(steps(1), steps(2));
    for round in steps(1).chunks(faults.len()) {
        assert!(faults.iter().all(|fault| round.iter().any(|step| step.fault == *fault)), "{round:?}");
    }
}
