//! Tests that claims and statistics queries do not keep rereading dead rows. Dead rows accumulate when a
//! long-running transaction prevents vacuum from removing them.
#![allow(clippy::print_stderr)] // The test prints its measurements.

use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::jobs::JobReport;
use outbox_store::{Claimed, Event, JobPolicy, Published, QueuePolicy, Settled, Store, Verdict};
use outbox_tests::contract::{BatchClaimer, StoreExt};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::Postgres;
use sqlx::{Connection, PgConnection};

use super::jobs::worker::{ACK, Worker, nack};
use super::pages::{PageCounter, exclusive_server};

const BATCH_SIZE: i64 = 50;

const MEASURED_BATCHES: i64 = 20;

/// The maximum factor by which page accesses per row may grow.
const MAX_GROWTH_FACTOR: f64 = 1.1;

const TABLES: &[&str] = &["outbox_tasks", "outbox_claims", "outbox_queues", "outbox_blocked_keys"];

/// Page accesses per row stay constant even when a long-running transaction retains ten times as many dead
/// rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pinned_snapshot_does_not_make_claims_read_more() {
    let (server, _guard) = exclusive_server().await;
    let early = pages_per_row(server, 20).await;
    let late = pages_per_row(server, 200).await;
    eprintln!("pages per row: {early:.1} after 20 batches, {late:.1} after 200");
    assert!(
        late < early * MAX_GROWTH_FACTOR,
        "pages per row: {early:.1} after 20 batches, {late:.1} after 200"
    );
}

/// The statistics query skips delivered rows. It reads only the few dead index entries of retried rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pinned_snapshot_does_not_make_statistics_read_everything() {
    let (server, _guard) = exclusive_server().await;
    const BATCHES: i64 = 200;
    const STATS_CALLS: u32 = 10;
    let all = pages(server, BATCHES, STATS_CALLS).await - pages(server, BATCHES, 0).await;
    let (per_call, rows) = (all / i64::from(STATS_CALLS), BATCHES * BATCH_SIZE);
    eprintln!("{per_call} pages per statistics query after {rows} rows");
    assert!(per_call < rows / 5, "{per_call} pages per statistics query after {rows} rows");
}

/// Each job leaves dead versions of its key's claim and block, which later jobs of that key must not read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pinned_snapshot_does_not_make_jobs_with_a_key_read_more() {
    /// Within one measurement, the indexes gain a level.
    const MAX_JOB_GROWTH_FACTOR: f64 = 1.3;
    let (server, _guard) = exclusive_server().await;
    let h = PostgresHarness::new(server).await;
    let _pin = pin_snapshot(&h).await;
    let mut pages = PageCounter::start(&h, TABLES).await;
    let mut counts = Vec::new();
    for jobs in [200, 200, 1000, 200] {
        run_jobs(h.url(), jobs).await;
        counts.push(pages.take_count().await as f64 / f64::from(jobs));
    }
    eprintln!("pages per job: {counts:.1?}");
    assert!(counts[3] < counts[1] * MAX_JOB_GROWTH_FACTOR, "pages per job: {counts:.1?}");
}

/// The job statistics must not read a key's dead claims and blocks again for each job that waits behind a running job or a retry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pinned_snapshot_does_not_make_job_statistics_read_more_per_waiting_job() {
    const WAITING_JOBS: i64 = 1000;
    /// Each job needs at most one index lookup, which takes three pages.
    const MAX_PAGES_PER_JOB: i64 = 4;
    let (server, _guard) = exclusive_server().await;
    for are_parked in [false, true] {
        let h = PostgresHarness::new(server).await;
        let _pin = pin_snapshot(&h).await;
        let mut pages = PageCounter::start(&h, &["outbox_claims", "outbox_blocked_keys"]).await;
        run_jobs(h.url(), 1000).await;
        let mut worker =
            Worker::declare(Arc::new(connect(h.url()).await), "default", &JobPolicy::default()).await;
        let mut producer = PgConnection::connect(h.url()).await.expect("connect");
        insert_jobs(&mut producer, 5).await;
        for token in &worker.expect([""; 5]).await[..3] {
            worker.report(*token, nack(false)).await;
        }
        insert_jobs(&mut producer, WAITING_JOBS).await;
        if are_parked {
            worker.expect([]).await;
        }
        disconnect(worker, producer).await;
        pages.take_count().await;

        let store = connect(h.url()).await;
        let admin = store.admin();
        admin.outstanding("default", &[]).await.expect("outstanding work");
        assert_eq!(admin.job_stats().await.expect("statistics").len(), 1);
        store.close().await;
        let count = pages.take_count().await;
        eprintln!("{count} pages for {WAITING_JOBS} waiting jobs");
        assert!(count < WAITING_JOBS * MAX_PAGES_PER_JOB, "{count} pages");
    }
}

/// Runs `count` jobs on five keys, and disconnects. Every tenth job is retried once.
async fn run_jobs(url: &str, count: i32) {
    let store = connect(url).await;
    let mut producer = PgConnection::connect(url).await.expect("connect");
    let mut worker = Worker::declare(Arc::new(store), "default", &JobPolicy::default()).await;
    // Small groups let the keys run out of jobs, which deletes their blocks.
    for _ in 0..count / 20 {
        insert_jobs(&mut producer, 20).await;
        while let jobs @ [_, ..] = &worker.claim(5).await[..] {
            let retry = || JobReport::Nack {
                error: "nack".to_owned(),
                permanent: false,
                delay: Some(Duration::ZERO),
            };
            let fails = |event: &Event| event.seq % 10 == 0 && event.retry_count == 0;
            let reports = jobs.iter().map(|job| (job.token, if fails(&job.event) { retry() } else { ACK }));
            worker.jobs().report(&reports.collect::<Vec<_>>()).await.expect("report");
        }
    }
    disconnect(worker, producer).await;
}

async fn insert_jobs(producer: &mut PgConnection, count: i64) {
    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) \
        SELECT 'Account', (i % 5)::text FROM generate_series(1, $1) i";
    sqlx::query(insert).bind(count).execute(producer).await.expect("insert");
}

async fn connect(url: &str) -> PostgresStore {
    PostgresStore::connect(PostgresOptions::from_url(url).expect("url")).await.expect("connect")
}

async fn disconnect(worker: Worker, producer: PgConnection) {
    let Worker { store, claimer, .. } = worker;
    drop(claimer);
    store.close().await;
    producer.close().await.expect("close");
}

/// Returns a connection that holds a snapshot until it is dropped.
async fn pin_snapshot(h: &PostgresHarness) -> PgConnection {
    let mut pin = PgConnection::connect(h.url()).await.expect("connect");
    let begin =
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id(), count(*) FROM outbox_tasks";
    sqlx::raw_sql(begin).execute(&mut pin).await.expect("pin");
    pin
}

/// Returns the page accesses per row, measured after `batches` batches have already been delivered.
async fn pages_per_row(server: &'static Postgres, batches: i64) -> f64 {
    let before = pages(server, batches, 0).await;
    let after = pages(server, batches + MEASURED_BATCHES, 0).await;
    (after - before) as f64 / (MEASURED_BATCHES * BATCH_SIZE) as f64
}

/// Returns the page accesses needed to run the workload on an empty table. Another transaction holds a
/// snapshot throughout, so dead rows accumulate.
async fn pages(server: &'static Postgres, batches: i64, stats_calls: u32) -> i64 {
    let h = PostgresHarness::new(server).await;
    let _pin = pin_snapshot(&h).await;
    let mut pages = PageCounter::start(&h, TABLES).await;
    run_workload(h.url(), batches, stats_calls).await;
    pages.take_count().await
}

/// Inserts, claims and settles `batches` batches, queries the statistics `stats_calls` times, and
/// disconnects.
async fn run_workload(url: &str, batches: i64, stats_calls: u32) {
    let store = connect(url).await;
    let mut producer = PgConnection::connect(url).await.expect("connect");
    let mut policy = QueuePolicy::named("default");
    policy.published = Published::Delete;
    let policy = Arc::new(policy);
    let mut claimer = store.batch_claimer(Arc::clone(&policy));
    for _ in 0..batches {
        let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) \
            SELECT 'Order', i::text, '{}' FROM generate_series(1, $1) i";
        sqlx::query(insert).bind(BATCH_SIZE).execute(&mut producer).await.expect("insert");
        drain(&mut claimer, &store, &policy).await;
    }
    for _ in 0..stats_calls {
        let stats = store.stats().await.expect("stats");
        assert_eq!((stats.len(), stats[0].pending), (1, 0), "{stats:?}");
    }
    drop(claimer);
    store.close().await;
    producer.close().await.expect("close");
}

async fn drain(claimer: &mut BatchClaimer, store: &PostgresStore, policy: &QueuePolicy) {
    while let Claimed::Rows(claim) = claimer.claim().await.expect("claim") {
        let verdicts: Vec<_> = claim.events.iter().map(verdict).collect();
        assert_eq!(store.settle(policy, &claim, &verdicts, 0).await.expect("settle"), Settled::Done);
    }
}

/// Retries every thirtieth row once and publishes the rest.
fn verdict(event: &Event) -> Verdict {
    if event.seq % 30 == 0 && event.retry_count == 0 {
        Verdict::Retry { after: Duration::ZERO, error: "unclear".to_owned() }
    } else {
        Verdict::Published { receipt: None }
    }
}
