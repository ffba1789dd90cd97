//! Tests that PostgreSQL has flushed a lease before a worker relies on it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::jobs::{JobReport, LeaseRequest};
use outbox_store::{AdminStore, JobPolicy, Ordering, Store, StoreError};
use outbox_tests::postgres::{Options, Postgres, until_true};
use rustix::process::{Pid, Signal, kill_process};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use super::worker::{HOUR, Worker};

/// A private server on which commits are asynchronous by default.
struct Database {
    server: Postgres,
    admin: PgConnection,
}

impl Database {
    async fn start() -> Self {
        let settings = ["synchronous_commit=off", "autovacuum=off"].map(str::to_owned).into();
        let server =
            Postgres::start(Options { fsync: false, settings, ..Options::installed().unwrap() }).unwrap();
        let admin = PgConnection::connect(&server.url("postgres")).await.unwrap();
        let database = Self { server, admin };
        database.store().await.migrate().await.unwrap();
        database
    }

    async fn store(&self) -> Arc<dyn Store> {
        let options = PostgresOptions::from_url(&self.server.url("postgres")).unwrap();
        Arc::new(PostgresStore::connect(options).await.unwrap())
    }

    async fn run(&mut self, sql: &str) {
        raw_sql(AssertSqlSafe(sql)).execute(&mut self.admin).await.expect(sql);
    }

    async fn number(&mut self, select: &'static str) -> i32 {
        sqlx::query_scalar(select).fetch_one(&mut self.admin).await.expect(select)
    }

    /// Flushes all commits so far, and suspends the WAL writer. A crash then undoes every later asynchronous commit.
    async fn stop_background_flushes(&mut self) {
        self.run("CHECKPOINT").await;
        let wal_writer = "FROM pg_stat_activity WHERE backend_type = 'walwriter'";
        until_true(&mut self.admin, &format!("SELECT wait_event = 'WalWriterMain' {wal_writer}"))
            .await
            .unwrap();
        let pid = self.number("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'").await;
        kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
    }

    /// Crashes and restarts the server, and returns the number of unexpired leases.
    async fn leases_after_crash(&mut self) -> i32 {
        self.server.kill().unwrap();
        self.server.launch().unwrap();
        self.admin = PgConnection::connect(&self.server.url("postgres")).await.unwrap();
        self.number("SELECT count(*)::int FROM outbox_claims WHERE lease_until > now()").await
    }
}

#[tokio::test]
async fn claims_and_heartbeats_survive_a_crash() {
    let mut db = Database::start().await;
    db.run("SELECT outbox_enqueue('Order', n::text, '1', 'job') FROM generate_series(1, 2) n").await;

    let mut worker = Worker::declare(db.store().await, "default", &JobPolicy::default()).await;
    db.stop_background_flushes().await;
    let token = worker.claim(1).await[0].token;
    assert_eq!(db.leases_after_crash().await, 1, "the claim was undone");

    let worker = Worker::declare(db.store().await, "default", &JobPolicy::default()).await;
    db.run("UPDATE outbox_claims SET lease_until = now()").await;
    db.stop_background_flushes().await;
    worker.report(token, JobReport::Heartbeat).await;
    assert_eq!(db.leases_after_crash().await, 1, "the heartbeat was undone");
}

/// These are the three ways in which `outbox_take_jobs_v1` becomes durable. After that function has leased a single small
/// job, `outbox_take_one_job_v1` leases the next.
#[tokio::test]
async fn a_job_that_was_claimed_with_an_ack_survives_a_crash() {
    let mut db = Database::start().await;
    for (queue, key_type, payload_bytes, jobs) in [
        ("small", "outbox-job", 1, 2),
        ("large", "outbox-job", 9000, 2),
        ("keyed", "Order", 1, 2),
        ("single", "outbox-job", 1, 3),
    ] {
        db.run(&format!(
            "DELETE FROM outbox_claims; INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
             SELECT '{queue}', '{key_type}', n, to_json(repeat('x', {payload_bytes})) FROM generate_series(1, {jobs}) n"
        ))
        .await;
        let mut worker = Worker::declare(db.store().await, queue, &JobPolicy::default()).await;
        let mut token = worker.claim(1).await[0].token;
        for _ in 2..jobs {
            token = worker.ack_and_claim(&[token]).await.1[0].token;
        }
        db.stop_background_flushes().await;
        assert_eq!(worker.ack_and_claim(&[token]).await.1.len(), 1, "{queue}");
        assert_eq!(db.leases_after_crash().await, 1, "{queue}");
        assert_eq!(
            db.number("SELECT aggregate_id::int FROM outbox_claims JOIN outbox_tasks ON id = job_id").await,
            jobs,
            "{queue}"
        );
    }
}

#[tokio::test]
async fn a_claim_waits_for_the_synchronous_standby_without_holding_a_lock() {
    let mut db = Database::start().await;
    for (queue, ordering) in [("ordered", Ordering::Key), ("unordered", Ordering::None)] {
        let mut policy = JobPolicy::default();
        policy.ordering = ordering;
        let mut worker = Worker::declare(db.store().await, queue, &policy).await;
        db.run(&format!("SELECT outbox_enqueue_job('{queue}', 'job')")).await;
        db.server.require_absent_standby(true).await.unwrap();

        let mut claim = pin!(worker.claim(1));
        tokio::select! {
            _ = &mut claim => panic!("the {queue} claim did not wait for the standby"),
            waiting = until_true(&mut db.admin, Postgres::WAITS_FOR_STANDBY) => waiting.unwrap(),
        }
        db.run("SELECT FROM outbox_queues, outbox_claims, outbox_tasks FOR UPDATE NOWAIT").await;
        db.server.require_absent_standby(false).await.unwrap();
        assert_eq!(claim.await.len(), 1);
    }
}

/// The ack of a job with a key locks the queue, even if the next job has no key.
#[tokio::test]
async fn an_ack_that_claims_waits_for_the_synchronous_standby_without_the_queue_lock() {
    let mut db = Database::start().await;
    for (queue, key_types) in
        [("keyless", "outbox-job,outbox-job"), ("keyed", "A,B"), ("mixed", "A,outbox-job")]
    {
        db.run(&format!(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id)
             SELECT '{queue}', unnest('{{{key_types}}}'::text[]), gen_random_uuid()"
        ))
        .await;
        let mut worker = Worker::declare(db.store().await, queue, &JobPolicy::default()).await;
        let tokens = [worker.claim(1).await[0].token];
        db.server.require_absent_standby(true).await.unwrap();

        let mut claim = pin!(worker.ack_and_claim(&tokens));
        tokio::select! {
            _ = &mut claim => panic!("the {queue} claim did not wait for the standby"),
            waiting = until_true(&mut db.admin, Postgres::WAITS_FOR_STANDBY) => waiting.unwrap(),
        }
        db.run("SELECT FROM outbox_queues FOR UPDATE NOWAIT").await;
        db.server.require_absent_standby(false).await.unwrap();
        assert_eq!(claim.await.1.len(), 1);
    }
}

/// Makes `call` time out while its commit waits for the standby, and returns its result.
async fn time_out<T>(db: &mut Database, statement: &str, call: impl Future<Output = T>) -> T {
    let now: String = sqlx::query_scalar("SELECT now()::text").fetch_one(&mut db.admin).await.unwrap();
    let waits = format!(
        "EXISTS (SELECT FROM pg_stat_activity
         WHERE wait_event = 'SyncRep' AND query LIKE '%{statement}%' AND query_start > '{now}')"
    );
    let mut call = pin!(call);
    tokio::select! {
        _ = &mut call => panic!("{statement} did not wait for the standby"),
        waiting = until_true(&mut db.admin, &waits) => waiting.unwrap(),
    }
    tokio::time::pause();
    // Idle connections expire too. After a slow login, the next call would borrow one with a longer timeout.
    tokio::time::advance(Duration::from_secs(31)).await;
    tokio::time::resume();
    call.await
}

#[tokio::test]
async fn a_missing_standby_starts_no_job_and_costs_no_attempt() {
    const STANDBY_WAIT: &str = "Commits nothing";
    let mut db = Database::start().await;
    db.run("SELECT outbox_enqueue_job('default', 'job') FROM generate_series(1, 2)").await;
    let mut worker = Worker::declare(db.store().await, "default", &JobPolicy::default()).await;
    assert_eq!(worker.claim(1).await.len(), 1);
    db.server.require_absent_standby(true).await.unwrap();

    let requests = [LeaseRequest::new("worker".into(), HOUR)];
    for statement in ["leases the next ones", STANDBY_WAIT, STANDBY_WAIT] {
        let claimed = time_out(&mut db, statement, worker.claimer.claim_jobs(&requests, false)).await;
        assert!(matches!(claimed, Err(StoreError::Unavailable(_))), "{claimed:?}");
    }
    db.run("UPDATE outbox_claims SET lease_until = now()").await;
    // Log in before the sweep opens a connection that could be borrowed.
    worker.store.ping().await.unwrap();
    assert!(time_out(&mut db, STANDBY_WAIT, worker.store.sweep(&worker.policy)).await.is_err());
    // A terminated session stays active until its commit is visible.
    let one_waits = "SELECT array_agg(wait_event) = '{SyncRep}' FROM pg_stat_activity
                     WHERE state = 'active' AND application_name = 'outbox'";
    until_true(&mut db.admin, one_waits).await.unwrap();

    db.server.require_absent_standby(false).await.unwrap();
    assert_eq!(worker.claim(2).await.len(), 1, "the failed claim should have been released");
    assert_eq!(db.number("SELECT sum(lost_count + retry_count)::int FROM outbox_tasks").await, 0);
    assert!(worker.store.sweep(&worker.policy).await.unwrap().is_some());
}

#[tokio::test]
async fn a_missing_standby_is_reported_unless_no_commit_waits_for_it() {
    let mut db = Database::start().await;
    db.run("CREATE ROLE watcher LOGIN; ALTER ROLE watcher SET synchronous_commit = on").await;
    let url = db.server.url("postgres").replacen("//postgres", "//watcher", 1);
    let watcher = PostgresStore::new(PostgresOptions::from_url(&url).unwrap()).unwrap();
    assert_eq!(watcher.missing_standby().await.unwrap(), None);
    db.server.require_absent_standby(true).await.unwrap();
    assert_eq!(watcher.missing_standby().await.unwrap().as_deref(), Some("absent"));

    // With `local`, the standby must not hold up the sweep either.
    db.run("ALTER ROLE postgres SET synchronous_commit = local; SELECT outbox_enqueue_job('default', 'job')")
        .await;
    let mut worker = Worker::declare(db.store().await, "default", &JobPolicy::default()).await;
    assert_eq!(worker.store.admin().missing_standby().await.unwrap(), None);
    worker.claim(1).await;
    db.run("UPDATE outbox_claims SET lease_until = now()").await;
    assert!(worker.store.sweep(&worker.policy).await.unwrap().is_some());
}
