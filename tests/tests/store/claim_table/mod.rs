//! Tests that every kind of claim does bounded work and gives every row a turn.
//!
//! Each test crosses one condition with all of [`KINDS`], and prints its table of measurements.
#![allow(clippy::print_stderr)]

pub(crate) mod database;
mod few_keys;
mod kinds;
mod queue;
mod turns;

use self::Condition::{Backlog, ChangeTo, OldSnapshot};
use self::database::Engine::{Postgres, Sqlite};
use self::database::{Database, Engine};
use self::kinds::Consumer::{AckingWorker, Relay, Worker};
use self::kinds::Policy::Ordered;
use self::kinds::{KINDS, Kind, Policy, Rows, kind};
use self::queue::{Outcome, Queue, State};

/// The work counts as flat if it grows by at most this factor, which allows for one more level in the indexes.
const MAX_GROWTH_FACTOR: f64 = 1.3;

/// The cells whose work does grow, each with its measured factor.
/// "Cost of a claim" in crates/outbox-store/PROTOCOL.md explains them.
const RECORDED_GROWTH: &[(Engine, Condition, Kind, f64)] = &[
    // The search for a key's next job reads the key's later delayed jobs.
    (Postgres, Backlog(State::Future), kind(Worker, Ordered, Rows::FewKeys), 1.6),
    (Sqlite, Backlog(State::Future), kind(Worker, Ordered, Rows::FewKeys), 3.0),
    (Postgres, Backlog(State::Future), kind(AckingWorker, Ordered, Rows::FewKeys), 1.6),
    (Sqlite, Backlog(State::Future), kind(AckingWorker, Ordered, Rows::FewKeys), 3.0),
    // Only with the larger backlog, the claim that completes the change also has the turn that searches for urgent due jobs.
    (Sqlite, ChangeTo(Ordered), kind(Worker, Policy::PerKey, Rows::FewKeys), 1.35),
    // Only with the larger backlog, the second claim also has a full window. Still larger backlogs cost no more.
    (Sqlite, ChangeTo(Policy::PerKey), kind(Worker, Policy::PerKey, Rows::ManyKeys), 1.31),
    // Counting the running rows reads the deleted claims.
    (Postgres, OldSnapshot, kind(Relay, Policy::MaxInFlight, Rows::ManyKeys), 1.3),
    (Postgres, OldSnapshot, kind(Worker, Policy::MaxInFlight, Rows::ManyKeys), 1.3),
    (Postgres, OldSnapshot, kind(Worker, Policy::PerKey, Rows::ManyKeys), 1.3),
    (Postgres, OldSnapshot, kind(Worker, Policy::PerKey, Rows::FewKeys), 1.3),
    (Postgres, OldSnapshot, kind(Worker, Policy::PerKey, Rows::OneKey), 1.3),
    // Each claim updates the token bucket.
    (Postgres, OldSnapshot, kind(Worker, Policy::RateLimited, Rows::ManyKeys), 1.4),
    // The index of priorities is not in the order of the scan cursor.
    (Postgres, OldSnapshot, kind(Relay, Policy::Unordered, Rows::Priorities), 1.2),
    (Postgres, OldSnapshot, kind(Worker, Policy::Unordered, Rows::Priorities), 1.2),
    (Postgres, OldSnapshot, kind(Worker, Ordered, Rows::UrgentKeyless(1)), 1.3),
    (Postgres, OldSnapshot, kind(AckingWorker, Ordered, Rows::UrgentKeyless(1)), 1.3),
    // The token bucket and the index of priorities add up.
    (Postgres, OldSnapshot, kind(Worker, Policy::RateLimited, Rows::UrgentKeyless(1)), 1.6),
    // Merging reads the key's earlier requests.
    (Postgres, OldSnapshot, kind(Worker, Ordered, Rows::OneUniqueKey), 1.6),
];

/// The factor by which a cell may exceed its recorded growth. Random ids change how index pages split.
const TOLERANCE_FACTOR: f64 = 1.15;

/// One cycle of turns, in which every kind of row gets a claim.
const CLAIMS_PER_CYCLE: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Backlog(State),
    OldSnapshot,
    ChangeTo(Policy),
}

/// Collects the cells that fail, so that one run shows them all.
struct Table {
    engine: Engine,
    failures: Vec<String>,
}

impl Table {
    fn new(engine: Engine) -> Self {
        Self { engine, failures: Vec::new() }
    }

    fn check(&mut self, is_right: bool, cell: String) {
        eprintln!("{cell}");
        self.failures.extend((!is_right).then_some(cell));
    }

    /// Checks that no later measurement in `work` is much higher than the first.
    fn check_growth(&mut self, condition: Condition, kind: Kind, work: &[u64]) {
        let growth = *work.iter().max().expect("measurements") as f64 / work[0] as f64;
        let recorded =
            RECORDED_GROWTH.iter().find(|cell| (cell.0, cell.1, cell.2) == (self.engine, condition, kind));
        let max_growth = recorded.map_or(MAX_GROWTH_FACTOR, |cell| cell.3 * TOLERANCE_FACTOR);
        self.check(growth <= max_growth, format!("{kind:?}, {condition:?}: {work:?} grows by {growth:.2}"));
    }

    fn finish(self) {
        assert!(self.failures.is_empty(), "{:#?}", self.failures);
    }
}

/// Runs one cycle of turns while new rows arrive, and returns the work per claim.
async fn work_per_claim(db: &Database, queue: &mut Queue<'_>) -> u64 {
    let mut work = 0;
    for _ in 0..CLAIMS_PER_CYCLE {
        queue.insert(queue.kind.rows, 1, State::New, "work").await;
        let (events, claim_work) = db.measure(queue.run(|_| Outcome::Done)).await;
        assert!(!events.is_empty(), "{:?} has nothing to claim", queue.kind);
        work += claim_work;
    }
    work / CLAIMS_PER_CYCLE as u64
}

/// The kinds that have a backlog. The requests for one unique key are merged instead.
fn kinds_with_backlog() -> impl Iterator<Item = Kind> {
    KINDS.iter().copied().filter(|kind| kind.rows != Rows::OneUniqueKey)
}

async fn a_larger_backlog_costs_no_more_per_row(engine: Engine) {
    const BACKLOGS: [usize; 2] = [200, 2000];
    /// Enough rows for the claims below, and to fill a claim's first scans after that.
    const ROWS_IN_FRONT: usize = 40;
    let (db, mut table) = (Database::new(engine).await, Table::new(engine));
    for kind in kinds_with_backlog() {
        let states = [State::New, State::Due, State::Future, State::Parked];
        for state in states.into_iter().filter(|&state| state != State::Parked || kind.policy.parks_rows()) {
            // The queues share the indexes, so all are filled first.
            let mut queues = Vec::new();
            for backlog in BACKLOGS {
                let mut queue = Queue::new(&db, kind).await;
                if state == State::Parked {
                    queue.park(backlog).await;
                }
                queue.insert(kind.rows, ROWS_IN_FRONT, State::New, "work").await;
                if state != State::Parked {
                    queue.insert(kind.rows, backlog, state, "backlog").await;
                }
                queues.push(queue);
            }
            let mut work = Vec::new();
            for queue in &mut queues {
                // The first claims may touch each row once, for example to park it.
                work_per_claim(&db, queue).await;
                work.push(work_per_claim(&db, queue).await);
            }
            table.check_growth(Backlog(state), kind, &work);
            db.clear().await;
        }
    }
    table.finish();
}

#[tokio::test]
async fn a_larger_backlog_takes_no_more_page_reads_per_row() {
    a_larger_backlog_costs_no_more_per_row(Postgres).await;
}

#[tokio::test]
async fn a_larger_backlog_takes_no_more_sqlite_steps_per_row() {
    a_larger_backlog_costs_no_more_per_row(Sqlite).await;
}

/// Returns the work per claim of `kind` beside a small and a large backlog of jobs that have a key and a priority.
async fn work_beside_ignored_priorities(db: &Database, kind: Kind) -> Vec<u64> {
    let (mut queues, mut work) = (Vec::new(), Vec::new());
    for backlog in [200, 2000] {
        let mut queue = Queue::new(db, kind).await;
        queue.insert(Rows::Urgent(2), backlog, State::New, "backlog").await;
        // The first claims add a level to the indexes that the queues share, so they come before all measurements.
        for _ in 0..3 {
            work_per_claim(db, &mut queue).await;
        }
        queues.push(queue);
    }
    for queue in &mut queues {
        work.push(work_per_claim(db, queue).await);
    }
    db.clear().await;
    work
}

fn kinds_with_urgent_jobs() -> impl Iterator<Item = Kind> {
    KINDS.iter().copied().filter(|kind| matches!(kind.rows, Rows::UrgentKeyless(_)))
}

#[tokio::test]
async fn urgent_jobs_cost_no_more_beside_a_larger_backlog_with_keys_and_priorities() {
    for engine in [Postgres, Sqlite] {
        let (db, mut table) = (Database::new(engine).await, Table::new(engine));
        for kind in kinds_with_urgent_jobs() {
            table.check_growth(Backlog(State::New), kind, &work_beside_ignored_priorities(&db, kind).await);
        }
        table.finish();
    }
}

/// A migration installs the functions before it builds the index.
#[tokio::test]
async fn claims_read_no_backlog_while_the_index_of_urgent_jobs_is_missing() {
    let (db, mut table) = (Database::new(Postgres).await, Table::new(Postgres));
    db.h.sql("DROP INDEX outbox_urgent_jobs").await;
    for kind in kinds_with_urgent_jobs() {
        table.check_growth(Backlog(State::New), kind, &work_beside_ignored_priorities(&db, kind).await);
    }
    table.finish();
}

/// The search for the rows of an expired claim uses the same index as a claim.
#[tokio::test]
async fn future_rows_take_no_more_sqlite_steps_in_a_sweep() {
    let (db, mut table) = (Database::new(Sqlite).await, Table::new(Sqlite));
    let (kind, mut work) = (kind(Relay, Ordered, Rows::ManyKeys), Vec::new());
    for backlog in [200, 2000] {
        let mut queue = Queue::new(&db, kind).await;
        queue.park(1).await;
        queue.insert(kind.rows, backlog, State::Future, "backlog").await;
        db.h.sql("UPDATE outbox_tasks SET status = 'PUBLISHED' WHERE last_error IS NOT NULL").await;
        let relay = queue.relay();
        relay.rows().await;
        db.h.expire_claims().await;
        work.push(db.measure(relay.sweep()).await.1);
        db.clear().await;
    }
    table.check_growth(Backlog(State::Future), kind, &work);
    table.finish();
}

/// The consumer keeps up with its queue, so each round ends with an empty claim.
#[tokio::test]
async fn an_old_snapshot_takes_no_more_page_reads_per_row() {
    const ROUNDS: usize = 30;
    const ROWS_PER_ROUND: usize = CLAIMS_PER_CYCLE;
    let (db, mut table) = (Database::new(Postgres).await, Table::new(Postgres));
    for &kind in KINDS {
        db.clear().await;
        let snapshot = db.open_snapshot().await;
        let (mut queue, mut work) = (Queue::new(&db, kind).await, Vec::new());
        for _ in 0..ROUNDS {
            queue.insert(kind.rows, ROWS_PER_ROUND, State::New, "work").await;
            let drain = async { while !queue.run(|_| Outcome::Done).await.is_empty() {} };
            work.push(db.measure(drain).await.1 / ROWS_PER_ROUND as u64);
        }
        table.check_growth(OldSnapshot, kind, &[work[ROUNDS / 10 - 1], work[ROUNDS - 1]]);
        snapshot.rollback().await.expect("rollback");
    }
    table.finish();
}

/// The kinds whose isolated rows PostgreSQL claims with a shortcut of their own.
const KINDS_WITH_SHORTCUT: [Kind; 2] =
    [kind(Relay, Ordered, Rows::ManyKeys), kind(Worker, Ordered, Rows::Keyless)];

/// The other tests have rows in front of each claim, and a relay then does not try its shortcut.
#[tokio::test]
async fn an_isolated_row_takes_no_more_page_reads_beside_rows_that_wait_or_have_finished() {
    const ROUNDS: usize = 30;
    let (db, mut table) = (Database::new(Postgres).await, Table::new(Postgres));
    for kind in KINDS_WITH_SHORTCUT {
        for state in [State::Future, State::Retried, State::Parked] {
            let mut queues = Vec::new();
            for backlog in [200, 2000] {
                let mut queue = Queue::new(&db, kind).await;
                match state {
                    State::Parked => queue.park(backlog).await,
                    _ => queue.insert(kind.rows, backlog, state, "backlog").await,
                }
                if state == State::Retried {
                    queue.add_blocks().await;
                }
                queues.push(queue);
            }
            let mut work = Vec::new();
            for queue in &mut queues {
                work_per_claim(&db, queue).await;
                work.push(db.without_other_claims(work_per_claim(&db, queue)).await);
            }
            table.check_growth(Backlog(state), kind, &work);
            db.clear().await;
        }

        let snapshot = db.open_snapshot().await;
        let (mut queue, mut work) = (Queue::new(&db, kind).await, Vec::new());
        work_per_claim(&db, &mut queue).await;
        for _ in 0..ROUNDS {
            work.push(db.without_other_claims(work_per_claim(&db, &mut queue)).await);
        }
        table.check_growth(OldSnapshot, kind, &[work[ROUNDS / 10 - 1], work[ROUNDS - 1]]);
        snapshot.rollback().await.expect("rollback");
        db.clear().await;
    }
    table.finish();
}

async fn no_claim_after_a_policy_change_grows_with_the_backlog(engine: Engine) {
    /// Both sizes exceed what one claim parks, or checks for a change of the ordering.
    const BACKLOGS: [usize; 2] = [2100, 4200];
    let (mut db, mut table) = (Database::new(engine).await, Table::new(engine));
    // These claims write thousands of index entries, whose cost must not depend on which queue goes first.
    db.queue_name_length = 0;
    for kind in kinds_with_backlog() {
        let others = [Ordered, Policy::Unordered, Policy::PerKey]
            .into_iter()
            .filter(|&policy| policy != kind.policy && (policy != Policy::PerKey || kind.consumer != Relay));
        let changes: Vec<_> = others.chain([kind.policy]).collect();
        let mut queues = Vec::new();
        for backlog in BACKLOGS {
            let mut queue = Queue::new(&db, kind).await;
            if kind.policy.parks_rows() {
                queue.park(backlog).await;
            }
            queue.insert(kind.rows, backlog, State::New, "work").await;
            queue.insert(Rows::ManyKeys, backlog, State::Retried, "backlog").await;
            queues.push(queue);
        }
        for policy in changes {
            db.vacuum().await;
            let mut work = Vec::new();
            for queue in &mut queues {
                queue.change_policy(policy).await;
                let (mut started, mut most_work) = (0, 0);
                while started < CLAIMS_PER_CYCLE {
                    let (events, claim_work) = db.measure(queue.try_run(|_| Outcome::Done)).await;
                    assert!(events.as_ref().is_none_or(|events| !events.is_empty()), "{kind:?} has stopped");
                    (started, most_work) =
                        (started + usize::from(events.is_some()), most_work.max(claim_work));
                }
                work.push(most_work);
            }
            table.check_growth(ChangeTo(policy), kind, &work);
        }
        db.clear().await;
    }
    table.finish();
}

#[tokio::test]
async fn a_policy_change_takes_bounded_page_reads_per_claim() {
    no_claim_after_a_policy_change_grows_with_the_backlog(Postgres).await;
}

#[tokio::test]
async fn a_policy_change_takes_bounded_sqlite_steps_per_claim() {
    no_claim_after_a_policy_change_grows_with_the_backlog(Sqlite).await;
}
