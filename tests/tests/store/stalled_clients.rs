//! Tests PostgreSQL clients that stop in the middle of a claim. A claim that is no longer polled reads nothing from
//! its socket, like a suspended process.

use std::fmt::Debug;
use std::pin::{Pin, pin};
use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::jobs::JobsClaimed;
use outbox_store::{Claimed, JobPolicy, Ordering, Payload, QueuePolicy, Store};
use outbox_tests::contract::{Harness, Relay, StoreExt, insert, labels, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::{shared, until_true};
use sqlx::{Connection, PgConnection, raw_sql};

use crate::engines::on_each_postgres;
use crate::jobs::worker::{ACK, Worker, keyless};

const SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()";

/// The number of rows of 1 MB in a claim that exceeds the socket buffers.
const LARGE_ROWS: usize = 12;

/// Lets the claim send its next statement, and returns when the server has finished it or cannot send more of its
/// result.
async fn run_one_statement(h: &PostgresHarness, claim: Pin<&mut impl Future<Output: Debug>>) {
    let gate = &mut PgConnection::connect(h.url()).await.unwrap();
    let observer = &mut PgConnection::connect(h.url()).await.unwrap();
    // A claim reads the sequence before it sets its short lock timeout. Renaming the sequence locks it.
    let lock = "BEGIN; LOCK outbox_tasks; ALTER SEQUENCE outbox_tasks_seq_seq RENAME TO locked";
    raw_sql(lock).execute(&mut *gate).await.unwrap();
    let is_waiting = format!("({SESSIONS} AND wait_event_type = 'Lock') > 0");
    tokio::select! {
        result = claim => panic!("the claim has ended: {:.200}", format!("{result:?}")),
        waiting = until_true(observer, &is_waiting) => waiting.unwrap(),
    }
    raw_sql("ROLLBACK").execute(gate).await.unwrap();
    let running =
        "state = 'active' AND application_name = 'outbox' AND wait_event IS DISTINCT FROM 'ClientWrite'";
    until_true(observer, &format!("({SESSIONS} AND {running}) = 0")).await.unwrap();
}

/// Asserts that other processes can recover the rows of a claim whose client stalls after each of its statements.
async fn assert_stall_holds_no_lock(
    h: &PostgresHarness,
    mut claim: Pin<&mut impl Future<Output: Debug>>,
    case: &str,
) {
    for statement in ["claim", "read"] {
        run_one_statement(h, claim.as_mut()).await;
        for (table, expected) in [("queues", 1), ("tasks", LARGE_ROWS)] {
            let unlocked = h.texts(&format!("SELECT queue FROM outbox_{table} FOR UPDATE SKIP LOCKED")).await;
            assert_eq!(unlocked.len(), expected, "{table} are locked during the {statement}: {case}");
        }
    }
    h.expire_claims().await;
    let other = Relay::new(h, 500).await;
    let recovered: u64 = other.sweep().await.iter().map(|swept| swept.recovered).sum();
    assert_eq!(recovered, LARGE_ROWS as u64, "{case}");
}

#[tokio::test]
async fn a_client_that_stops_reading_a_large_claim_holds_no_lock() {
    let server = shared();
    let pooler = Pgbouncer::start(server, "pool_mode = session").unwrap();
    let h = &PostgresHarness::new(server).await;
    let payload = Payload::Binary(vec![b'x'; 1_000_000].into());
    let rows: Vec<_> =
        (0..LARGE_ROWS).map(|n| row(&n.to_string(), "large").payload(payload.clone())).collect();
    insert(h, &rows).await;
    let socket_url = server.socket_url(h.url().rsplit('/').next().unwrap());
    let routes = [(h.url().to_owned(), false), (socket_url, false), (pooler.url(h.url()), true)];
    for ordering in [Ordering::Key, Ordering::None] {
        for (url, behind_pooler) in routes.clone() {
            let options = PostgresOptions { behind_pooler, ..PostgresOptions::from_url(&url).unwrap() };
            let store: Arc<dyn Store> = Arc::new(PostgresStore::connect(options).await.unwrap());
            let case = format!("{ordering:?} at {url}");

            h.sql("UPDATE outbox_tasks SET lost_count = 0").await;
            let mut claimer =
                store.batch_claimer(Arc::new(QueuePolicy { ordering, ..QueuePolicy::named("default") }));
            assert_stall_holds_no_lock(h, pin!(claimer.claim()), &format!("events, {case}")).await;

            h.sql("UPDATE outbox_tasks SET lost_count = 0").await;
            let mut policy = JobPolicy::default();
            policy.ordering = ordering;
            let mut worker = Worker::declare(store, "default", &policy).await;
            let claim = pin!(worker.try_claim(LARGE_ROWS, false));
            assert_stall_holds_no_lock(h, claim, &format!("jobs, {case}")).await;
            h.sql("UPDATE outbox_queues SET job_policy = NULL").await;
        }
    }
}

/// Only a worker that already has a scan cursor calls `outbox_take_jobs_v1`.
#[tokio::test]
async fn a_client_that_stops_reading_large_jobs_without_keys_holds_no_lock() {
    let h = &PostgresHarness::new(shared()).await;
    let mut worker = Worker::new(h).await;
    worker.expect([]).await;
    let payload = Payload::Binary(vec![b'x'; 1_000_000].into());
    insert(h, &Vec::from_iter((0..LARGE_ROWS).map(|n| keyless(&n.to_string()).payload(payload.clone()))))
        .await;
    assert_stall_holds_no_lock(h, pin!(worker.try_claim(LARGE_ROWS, false)), "jobs without keys").await;
}

/// Inserts more events of one key than a shortcut claims, and returns their labels.
async fn insert_events(h: &PostgresHarness) -> Vec<String> {
    let labels: Vec<_> = (1..=20).map(|n| format!("A{n}")).collect();
    insert(h, &labels.iter().map(|label| row("A", label)).collect::<Vec<_>>()).await;
    labels
}

/// Runs `change` between the two statements of a claim, and returns the claim's result.
async fn change_before_read<T: Debug>(
    h: &PostgresHarness,
    claim: impl Future<Output = T>,
    change: &str,
) -> T {
    let mut claim = pin!(claim);
    run_one_statement(h, claim.as_mut()).await;
    h.sql(change).await;
    claim.await
}

#[tokio::test]
async fn events_that_move_before_they_are_read_stay_in_their_claim() {
    on_each_postgres(async |h| {
        let mut relay = Relay::new(h, 500).await;
        for change in ["VACUUM FULL outbox_tasks", "UPDATE outbox_tasks SET priority = seq WHERE seq % 2 = 0"]
        {
            let expected = insert_events(h).await;
            relay.crash();
            let claimed = change_before_read(h, relay.try_claim(), change).await;
            let Ok(Claimed::Rows(claim)) = claimed else { panic!("expected rows, got {claimed:?}") };
            assert_eq!(labels(&claim.events), expected);
            relay.publish(&claim).await;
        }
    })
    .await;
}

#[tokio::test]
async fn an_event_that_leaves_its_claim_before_the_read_is_not_overtaken() {
    on_each_postgres(async |h| {
        let (mut relay, expected) = (Relay::new(h, 500).await, insert_events(h).await);
        let change = "UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type = 'A1'";
        let claimed = change_before_read(h, relay.try_claim(), change).await;
        assert!(matches!(claimed, Ok(Claimed::Busy)), "{claimed:?}");
        assert!(h.rows().await.iter().all(|row| row.status == "PENDING" && row.lost_count == 0));
        assert_eq!(relay.drain().await, expected);
    })
    .await;
}

#[tokio::test]
async fn a_job_that_is_deleted_before_the_read_does_not_start_or_block_others() {
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let change = "DELETE FROM outbox_tasks WHERE event_type = 'A1'";
        let claimed = change_before_read(h, worker.try_claim(2, false), change).await;
        assert!(matches!(claimed, JobsClaimed::Nothing(Claimed::Busy)), "{claimed:?}");
        for token in worker.expect(["A2", "B1"]).await {
            worker.report(token, ACK).await;
        }
    })
    .await;
}

/// The claim does not return the locations of this many rows.
#[tokio::test]
async fn a_huge_claim_is_read_whole_and_unblocks_its_keys() {
    let h = &PostgresHarness::new(shared()).await;
    let mut relay = Relay::new(h, 6000).await;
    insert(h, &[row("A", "A1")]).await;
    let first = relay.expect(&["A1"]).await;
    relay.settle_all(&first, retry()).await;
    h.make_due(&[]).await;
    h.sql("SELECT outbox_enqueue('Order', 'B', '1') FROM generate_series(1, 5001)").await;
    let claim = relay.rows().await;
    assert_eq!(claim.events.len(), 5002);
    assert!(claim.events.iter().all(|event| event.is_hold == (event.aggregate_id == "A")));
}
