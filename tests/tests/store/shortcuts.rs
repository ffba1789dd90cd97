//! Tests PostgreSQL's claims of a few events and of one job. The model test checks what they claim. These tests check that
//! they do claim, wherever the outbox is installed, and that they leave the other cases to the general claim.

use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore, migrations_sql};
use outbox_store::jobs::poison::SUSPECT_LOST_COUNT;
use outbox_store::jobs::{JobsClaimed, LeaseRequest};
use outbox_store::limits::QueueLimits;
use outbox_store::{Claimed, JobPolicy, Payload, QueuePolicy, Store};
use outbox_tests::contract::{Harness, Relay, insert, labels, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::{Options, Postgres, shared};
use sqlx::{Connection, PgConnection};

use crate::engines::on_each_postgres;
use crate::jobs::postgres::{create_relay_role, run, texts};
use crate::jobs::worker::{self, ACK, HOUR, Worker, keyless};

const SCHEMA: &str = "Relay's \"box\"";
const QUOTED_SCHEMA: &str = r#""Relay's ""box""""#;

/// Runs as the documented role, in a schema that needs quoting. The other claim functions are dropped once the claimers have
/// their cursors.
async fn the_shortcuts_suffice(encoding: &str, behind_pooler: bool) {
    // The transactions of other tests could make the watch list too long for a shortcut.
    let server = Postgres::start(Options { fsync: false, ..Options::installed().unwrap() }).unwrap();
    let pooler = behind_pooler.then(|| Pgbouncer::start(&server, "pool_mode = session").unwrap());
    let url = server.create_database_with_encoding(encoding).await.unwrap();
    let db = &mut PgConnection::connect(&url).await.unwrap();
    let migrations = migrations_sql(SCHEMA).unwrap();
    run(db, &format!("CREATE SCHEMA {QUOTED_SCHEMA}; {migrations}; SET search_path = {QUOTED_SCHEMA}")).await;
    let role = create_relay_role(db, QUOTED_SCHEMA).await;
    let url = pooler.as_ref().map_or(url.clone(), |pooler| pooler.url(&url));
    let mut options = PostgresOptions::from_url(&url.replace("postgres@", &format!("{role}@"))).unwrap();
    (options.schema, options.behind_pooler, options.safety_scan) = (SCHEMA.to_owned(), behind_pooler, HOUR);
    let store: Arc<dyn Store> = Arc::new(PostgresStore::connect(options).await.unwrap());

    store.register_queues(&["default"]).await.unwrap();
    let mut relay = Relay::on(Arc::clone(&store), Arc::new(QueuePolicy::named("default")));
    let mut worker = Worker::declare(store, "jobs", &JobPolicy::default()).await;
    let enqueue_job = "SELECT outbox_enqueue_job('jobs', 'résumé');";
    relay.expect_empty().await;
    worker.expect([]).await;
    run(db, enqueue_job).await;
    let [token] = worker.expect(["résumé"]).await;
    worker.report(token, ACK).await;
    run(db, "DROP FUNCTION outbox_claim_v4, outbox_read_claim_v1, outbox_take_jobs_v1, outbox_read_jobs_v1")
        .await;

    run(db, "SELECT outbox_enqueue('Café', 'é', '1', 'é' || n) FROM generate_series(1, 3) n").await;
    let claim = relay.expect(&["é1", "é2", "é3"]).await;
    assert_eq!(claim.events[0].aggregate_type, "Café");
    relay.expect_held().await;
    relay.publish(&claim).await;
    run(db, "SELECT outbox_enqueue('Order', 'A', '1', 'failing')").await;
    let claim = relay.expect(&["failing"]).await;
    relay.settle_all(&claim, retry()).await;
    run(db, "SELECT outbox_enqueue('Order', 'B', '1', 'beside a block')").await;
    assert_eq!(relay.drain().await, ["beside a block"]);
    assert!(relay.expect_empty().await.is_some(), "the time of the retry is missing");

    run(db, &enqueue_job.repeat(2)).await;
    let first = worker.claim(1).await;
    let (replies, mut second) = worker.ack_and_claim(&[first[0].token]).await;
    assert_eq!(replies[0].finished.as_ref().unwrap().job_type.as_deref(), Some("résumé"));
    if encoding != "UTF8" {
        // An ack claims nothing in other encodings.
        second = worker.claim(1).await;
    }
    assert_eq!(worker::labels(&second), ["résumé"]);
    worker.report(second[0].token, ACK).await;
    worker.expect([]).await;
    assert_eq!(
        texts(db, "SELECT event_type FROM outbox_tasks WHERE status <> 'PUBLISHED'").await,
        ["failing"]
    );
}

#[tokio::test]
async fn the_shortcuts_work_with_the_documented_role_in_another_schema() {
    the_shortcuts_suffice("UTF8", false).await;
}

#[tokio::test]
async fn the_shortcuts_work_in_a_latin1_database() {
    the_shortcuts_suffice("LATIN1", false).await;
}

#[tokio::test]
async fn the_shortcuts_work_behind_a_session_pooler() {
    the_shortcuts_suffice("UTF8", true).await;
}

/// Returns a relay whose next claim tries the shortcut.
async fn idle_relay(h: &PostgresHarness, change: impl FnOnce(&mut QueuePolicy)) -> Relay {
    let mut relay = Relay::with(h, change).await;
    relay.expect_empty().await;
    relay
}

#[tokio::test]
async fn a_few_events_keep_to_the_limits_of_their_claim() {
    let payload = Payload::Binary(vec![b'x'; 100].into());
    for (rows, rows_per_key, bytes, expected) in
        [(2, 2, 1000, "A1 B1"), (3, 1, 1000, "A1 B1"), (3, 3, 250, "A1 B1"), (3, 2, 1000, "A1 B1 A2")]
    {
        on_each_postgres(async |h| {
            let mut relay = idle_relay(h, |policy| policy.batch_bytes = bytes).await;
            relay.limit_claims(rows, rows_per_key);
            insert(h, &["A1", "B1", "A2"].map(|label| row(&label[..1], label).payload(payload.clone())))
                .await;
            assert_eq!(labels(&relay.rows().await.events).join(" "), expected);
        })
        .await;
    }
}

#[tokio::test]
async fn a_suspected_poison_message_among_a_few_events_is_claimed_alone() {
    on_each_postgres(async |h| {
        let mut relay = idle_relay(h, |_| {}).await;
        let seqs = insert(h, &[row("A", "suspect"), row("B", "B1")]).await;
        h.set_counts(seqs[0], 0, 3).await;
        // An update can leave a sign of a lock, for which the shortcut would decline too.
        h.sql("VACUUM FREEZE outbox_tasks").await;
        relay.expect(&["suspect"]).await;
    })
    .await;
}

#[tokio::test]
async fn an_event_behind_a_full_window_of_events_in_flight_is_claimed() {
    on_each_postgres(async |h| {
        let mut relay = idle_relay(h, |_| {}).await;
        insert(h, &Vec::from_iter((0..100).map(|n| row(&n.to_string(), "in flight")))).await;
        relay.rows().await;
        insert(h, &[row("A", "A1")]).await;
        relay.expect(&["A1"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_relay_backs_off_from_a_shortcut_that_declines() {
    on_each_postgres(async |h| {
        h.sql("CREATE SEQUENCE calls").await;
        h.sql(
            "CREATE OR REPLACE FUNCTION outbox_is_cursor_valid_v1(p_epoch text, p_from bigint, p_due_from timestamptz,
               p_last_seq bigint) RETURNS boolean LANGUAGE sql AS $$ SELECT nextval('public.calls') < 0 $$",
        )
        .await;
        let mut relay = idle_relay(h, |_| {}).await;
        for _ in 0..1 + 2 + 4 + 8 + 16 + 16 {
            relay.expect_empty().await;
        }
        assert_eq!(h.texts("SELECT last_value::text FROM calls").await, ["6"]);
    })
    .await;
}

/// The shortcuts return their rows before they commit, so a client that stops reading a large result would keep their locks.
#[tokio::test]
async fn a_large_row_that_follows_small_ones_is_read_after_its_claim() {
    let h = &PostgresHarness::new(shared()).await;
    let payload = Payload::Binary(vec![b'x'; 9000].into());
    h.sql("DROP FUNCTION outbox_read_jobs_v1").await;
    let mut worker = worker_after_single_job(h).await;
    insert(h, &[keyless("large").payload(payload.clone())]).await;
    let claimed = worker.claimer.claim_jobs(&[LeaseRequest::new("worker".into(), HOUR)], false).await;
    assert!(claimed.unwrap_err().to_string().contains("outbox_read_jobs_v1"));

    h.clear().await;
    let mut relay = idle_relay(h, |_| {}).await;
    h.sql("DROP FUNCTION outbox_read_claim_v1").await;
    insert(h, &[row("A", "large").payload(payload)]).await;
    let claimed = relay.try_claim().await;
    assert!(claimed.unwrap_err().to_string().contains("outbox_read_claim_v1"));
}

/// Returns a worker whose next claim tries the shortcut for one job.
async fn worker_after_single_job(h: &PostgresHarness) -> Worker {
    let mut worker = Worker::new(h).await;
    worker.expect([]).await;
    insert(h, &[keyless("first")]).await;
    assert_eq!(worker.claim(1).await.len(), 1);
    worker
}

#[tokio::test]
async fn a_single_suspect_is_deferred() {
    on_each_postgres(async |h| {
        let mut worker = worker_after_single_job(h).await;
        let seqs = insert(h, &[keyless("suspect")]).await;
        h.set_counts(seqs[0], 0, SUSPECT_LOST_COUNT.into()).await;
        let claimed = worker.try_claim(1, true).await;
        assert!(matches!(claimed, JobsClaimed::Nothing(_)), "{claimed:?}");
    })
    .await;
}

#[tokio::test]
async fn a_single_job_waits_for_a_pause_and_for_a_limit() {
    on_each_postgres(async |h| {
        let mut worker = worker_after_single_job(h).await;
        worker.store.set_paused("default", true).await.unwrap();
        insert(h, &[keyless("next")]).await;
        worker.expect([]).await;
    })
    .await;
    on_each_postgres(async |h| {
        let mut worker = worker_after_single_job(h).await;
        worker.store.set_limits("default", QueueLimits::new(Some(1), None)).await.unwrap();
        insert(h, &[keyless("next")]).await;
        worker.expect([]).await;
    })
    .await;
}

#[tokio::test]
async fn a_single_job_that_plain_sql_has_requeued_is_claimed() {
    on_each_postgres(async |h| {
        let mut worker = worker_after_single_job(h).await;
        insert(h, &[keyless("again")]).await;
        let [token] = worker.expect(["again"]).await;
        worker.report(token, ACK).await;
        h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE status = 'PUBLISHED'").await;
        worker.expect(["again"]).await;
    })
    .await;
}

#[tokio::test]
async fn the_claim_of_one_job_does_not_wait_for_a_locked_table() {
    on_each_postgres(async |h| {
        let mut worker = worker_after_single_job(h).await;
        insert(h, &[keyless("next")]).await;
        let db = &mut PgConnection::connect(h.url()).await.unwrap();
        run(db, "BEGIN; LOCK outbox_claims IN SHARE MODE").await;
        let claimed = worker.try_claim(1, false).await;
        assert!(matches!(claimed, JobsClaimed::Nothing(Claimed::Busy)), "{claimed:?}");
        run(db, "ROLLBACK").await;
        worker.expect(["next"]).await;
    })
    .await;
}

#[tokio::test]
async fn ready_jobs_start_beside_jobs_that_have_been_due_for_ever() {
    on_each_postgres(async |h| {
        insert(h, &Vec::from_iter((0..40).map(|n| keyless(&n.to_string())))).await;
        h.sql("UPDATE outbox_tasks SET available_at = '-infinity' WHERE seq <= 20").await;
        let mut worker = Worker::new(h).await;
        for _ in 0..40 {
            assert_eq!(worker.claim(1).await.len(), 1);
        }
    })
    .await;
}
