//! Runs random interleavings of application, relay, worker, clock and operator actions against each store,
//! and compares the results with a reference model.
//!
//! `OUTBOX_TEST_CASES` sets the number of cases per engine, and `OUTBOX_TEST_SEED` sets the first seed. A
//! failing case prints the seed that reproduces it.

mod action;
mod ages;
mod application;
mod case;
mod jobs;
mod leases;
mod limits;
mod locks;
mod manual;
mod progress;
mod push;
mod reference;
mod unique;

use std::sync::{Arc, Mutex};

use outbox_store::Store;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::shared;

/// The number of relays that serve the default queue in each case.
const RELAYS: usize = 3;
/// The number of databases per engine that run cases concurrently.
const DATABASES: u64 = 4;
const DEFAULT_CASES: u64 = 100;
/// The seeds that have found a fault. Add each new one.
const REGRESSION_SEEDS: &[u64] = &[665_126_378, 3_648_907_074];
/// A case uses job queues if its seed is a multiple of this number.
const JOB_SEED_DIVISOR: u64 = 3;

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

/// Runs the cases from the first seed on, and the regression cases, spread over the databases.
async fn run(databases: Vec<Arc<dyn SqlHarness>>) {
    let cases = std::env::var("OUTBOX_TEST_CASES")
        .map_or(DEFAULT_CASES, |cases| cases.parse().expect("OUTBOX_TEST_CASES is not a number"));
    let first = outbox_tests::seed();
    // A seed always gets the same database, so that a single case repeats a failure.
    let running: Vec<_> = (0..)
        .zip(databases)
        .map(|(index, db)| {
            let seeds = (first..first + cases).chain(REGRESSION_SEEDS.iter().copied());
            tokio::spawn(run_cases(db, seeds.filter(move |seed| seed % DATABASES == index)))
        })
        .collect();
    for worker in running {
        if let Err(error) = worker.await {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlite_behaves_as_the_model() {
    let mut databases: Vec<Arc<dyn SqlHarness>> = Vec::new();
    for _ in 0..DATABASES {
        databases.push(Arc::new(SqliteHarness::new().await));
    }
    run(databases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_behaves_as_the_model() {
    let mut databases: Vec<Arc<dyn SqlHarness>> = Vec::new();
    for _ in 0..DATABASES {
        databases.push(Arc::new(PostgresHarness::new(shared()).await));
    }
    run(databases).await;
}
