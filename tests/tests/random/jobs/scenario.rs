//! Describes one run of the soak test for jobs: its settings and its faults.

use std::time::Duration;

use outbox_tests::clock::Direction;
use outbox_tests::fixture::Engine;
use outbox_tests::proxy::Condition;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::operator::JOB_TIME;
use crate::faults::plan::soak_duration_or;
use crate::faults::progress::Progress;
use crate::faults::settings::{Retention, Settings, pick};
use crate::faults::store::draw_refusals;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    LibraryWorker,
    HttpWorker,
    Relay,
}

pub(super) const ROLES: [Role; 3] = [Role::LibraryWorker, Role::HttpWorker, Role::Relay];

/// Each kind of worker has two processes.
const WORKERS: u32 = 4;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Kill(Role),
    /// Suspends a process for longer than a lease.
    Suspend(Role),
    /// The same, but in the middle of a statement.
    SuspendInStatement(Role),
    CrashPostgres,
    /// Crashes PostgreSQL just after a long job has started.
    CrashAfterClaim,
    /// Disrupts the connections of all processes to PostgreSQL.
    StoreLink(Condition),
    RewriteTable,
    OldSnapshot,
    StepClock(Direction),
}

#[derive(Clone, Debug)]
pub(super) struct Scenario {
    pub(super) engine: Engine,
    pub(super) settings: Settings,
    /// The number of jobs that each worker runs at once.
    pub(super) concurrency: u32,
    pub(super) faults: Vec<Fault>,
    /// The minimum duration of fault injection. A run also continues until every fault has occurred once.
    pub(super) duration: Duration,
}

impl Scenario {
    pub(super) fn draw(engine: Engine, seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let lease = Duration::from_secs(pick(rng, &[2, 2, 3]));
        // Brief retention would delete cancelled jobs before the operator restores them.
        let mut settings = Settings::draw(rng, lease, &[Retention::Keep, Retention::Delete]);
        settings.max_in_flight_per_key =
            pick(rng, &[None, Some(1), Some(1), Some(2)]).filter(|_| !settings.is_ordered);
        let frozen = pick(rng, &[Role::LibraryWorker, Role::Relay]);
        let mut faults = vec![Fault::SuspendInStatement(frozen), Fault::RewriteTable, Fault::OldSnapshot];
        faults.extend((engine == Engine::Postgres).then_some(Fault::CrashAfterClaim));
        faults.retain(|_| rng.random());
        faults.extend([ROLES.map(Fault::Kill), ROLES.map(Fault::Suspend)].concat());
        if engine == Engine::Postgres {
            faults.push(Fault::CrashPostgres);
            faults.extend(draw_refusals(seed).map(Fault::StoreLink));
        }
        if settings.has_clock_steps {
            faults.extend([Direction::Forward, Direction::Back].map(Fault::StepClock));
        }
        Self { engine, settings, concurrency: pick(rng, &[1, 3, 3]), faults, duration: soak_duration_or(12) }
    }

    pub(super) fn slots(&self) -> u32 {
        WORKERS * self.concurrency
    }

    pub(super) fn progress(&self) -> Progress {
        Progress::new(&self.settings, JOB_TIME, self.slots(), Duration::ZERO)
    }
}
