//! Runs random interleavings of application, relay, worker, clock and operator actions against each store,
//! and compares the results with a reference model.
//!
//! `OUTBOX_TEST_CASES` sets the number of cases per engine, and `OUTBOX_TEST_SEED` sets the first seed. A
//! failing case prints the seed that reproduces it.

mod action;
mod case;
mod jobs;
mod leases;
mod limits;
mod manual;
mod progress;
mod push;
mod reference;
mod unique;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outbox_store::Store;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::is_long_run;
use outbox_tests::postgres::shared;

/// The number of relays that serve the default queue in each case.
const RELAYS: usize = 3;
/// The number of databases per engine that run cases concurrently.
const WORKERS: u64 = 4;
/// A case uses job queues if its seed is a multiple of this number.
const JOB_SEED_DIVISOR: u64 = 3;

/// Makes even a claim of one job defer its block, because few cases have enough keys for a large claim.
const DEFER_ALL_BLOCKS: &str = "DO $$
    DECLARE source text := pg_get_functiondef('outbox_claim_fast_jobs_v1'::regproc);
    BEGIN
        ASSERT source LIKE '%constant int := 32;%';
        EXECUTE replace(source, 'constant int := 32;', 'constant int := 1;');
    END $$";

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

/// Runs one case per seed, sequentially on the same database.
async fn run_cases(db: Arc<dyn SqlHarness>, seeds: impl Iterator<Item = u64>) {
    let mut stores: Vec<Arc<dyn Store>> = Vec::new();
    for _ in 0..RELAYS {
        stores.push(db.store().await);
    }
    for seed in seeds {
        db.clear().await;
        let log = Arc::new(Mutex::new(Vec::new()));
        let harness = Arc::clone(&db);
        let (stores, steps) = (stores.clone(), Arc::clone(&log));
        let case = tokio::spawn(async move {
            let has_jobs = seed.is_multiple_of(JOB_SEED_DIVISOR);
            let case = case::Case::new(harness, &stores, seed, has_jobs, &steps).await;
            if has_jobs { jobs::run(case).await } else { push::run(case).await }
        });
        if let Err(error) = case.await {
            let log = log.lock().map_or_else(|log| log.into_inner().join("\n"), |log| log.join("\n"));
            panic!("{error}\n{log}\nReproduce with OUTBOX_TEST_SEED={seed} OUTBOX_TEST_CASES=1");
        }
    }
}

/// Distributes the cases across the databases. Returns the number of cases and the elapsed time.
async fn run(databases: Vec<Arc<dyn SqlHarness>>, default_cases: u64) -> (u64, Duration) {
    let cases = env_number("OUTBOX_TEST_CASES").unwrap_or(default_cases);
    let first = env_number("OUTBOX_TEST_SEED").unwrap_or_else(|| u64::from(rand::random::<u32>()));
    let started = Instant::now();
    let workers = databases.len();
    let running: Vec<_> = (first..)
        .zip(databases)
        .map(|(from, db)| tokio::spawn(run_cases(db, (from..first + cases).step_by(workers))))
        .collect();
    for worker in running {
        if let Err(error) = worker.await {
            std::panic::resume_unwind(error.into_panic());
        }
    }
    (cases, started.elapsed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlite_behaves_as_the_model() {
    let mut databases: Vec<Arc<dyn SqlHarness>> = Vec::new();
    for _ in 0..WORKERS {
        databases.push(Arc::new(SqliteHarness::in_memory_if_possible().await));
    }
    let (cases, elapsed) = run(databases, if is_long_run() { 1500 } else { 400 }).await;
    report("sqlite", cases, elapsed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_behaves_as_the_model() {
    // Except in a long run, the server versions share the cases.
    let cases_per_server = if is_long_run() { 700 } else { 300 / shared().len() as u64 };
    for server in shared() {
        let mut databases: Vec<Arc<dyn SqlHarness>> = Vec::new();
        for worker in 0..WORKERS {
            let database = PostgresHarness::new(server).await;
            // A single case runs on the first database.
            if worker < WORKERS - 1 {
                database.sql(DEFER_ALL_BLOCKS).await;
            }
            databases.push(Arc::new(database));
        }
        let (cases, elapsed) = run(databases, cases_per_server).await;
        report("postgres", cases, elapsed);
    }
}

#[allow(clippy::print_stderr, reason = "reports the number of cases when run with --nocapture")]
fn report(engine: &str, cases: u64, elapsed: Duration) {
    eprintln!("{engine}: {cases} cases in {elapsed:.1?}");
}
