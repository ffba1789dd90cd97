//! Tests jobs with PostgreSQL's roles, schemas, settings, isolation levels and encodings.

use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore, migrations_sql};
use outbox_store::JobPolicy;
use outbox_store::jobs::{JobReport, JobsClaimed, LeaseRequest};
use outbox_tests::contract::{Harness, insert, row};
use outbox_tests::harness::SqlHarness;
use outbox_tests::postgres::shared;
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};
use uuid::Uuid;

use super::worker::{ACK, HOUR, REQUEUE, SNOOZE, Worker, keyless, labels, nack};
use crate::engines::on_each_postgres;
use crate::enqueue::database;

pub(crate) async fn run(db: &mut PgConnection, sql: &str) {
    raw_sql(AssertSqlSafe(sql)).execute(db).await.expect(sql);
}

/// Runs statements that must fail, and returns the SQLSTATE.
pub(super) async fn error_code(db: &mut PgConnection, sql: &str) -> String {
    let error = raw_sql(AssertSqlSafe(sql)).execute(db).await.expect_err(sql);
    error.as_database_error().unwrap().code().unwrap().into_owned()
}

pub(crate) async fn texts(db: &mut PgConnection, select: &str) -> Vec<String> {
    sqlx::query_scalar(AssertSqlSafe(select)).fetch_all(db).await.expect(select)
}

/// Creates a role with the privileges that the manual lists for a relay, and returns its name.
pub(crate) async fn create_relay_role(db: &mut PgConnection, quoted_schema: &str) -> String {
    let guide = include_str!("../../../../docs/databases/postgres.md");
    let mut blocks = guide.split("```").filter_map(|block| block.strip_prefix("sql\n"));
    let grants = blocks.find(|block| block.starts_with("GRANT USAGE ON SCHEMA")).unwrap();
    let role = format!("relay_{}", Uuid::now_v7().simple());
    let grants = grants
        .replace(" TO relay", &format!(" TO {role}"))
        .replace("'public'", &format!("'{}'", quoted_schema.replace('\'', "''")))
        .replace(" public", &format!(" {quoted_schema}"));
    run(db, &format!("CREATE ROLE {role} LOGIN; {grants}")).await;
    role
}

async fn connect_worker(url: &str, schema: &str) -> Worker {
    let mut options = PostgresOptions::from_url(url).unwrap();
    schema.clone_into(&mut options.schema);
    let store = Arc::new(PostgresStore::connect(options).await.unwrap());
    Worker::declare(store, "default", &JobPolicy::default()).await
}

/// Runs in a schema that needs quoting and is not in the search path.
#[tokio::test]
async fn enqueuing_needs_only_insert_and_acking_needs_only_execute() {
    const SCHEMA: &str = "Job's \"box\"";
    const QUOTED: &str = r#""Job's ""box""""#;
    let mut db = database(shared(), SCHEMA).await;
    let (owner, app) = (&mut db.owner, &mut db.producer);
    let role = texts(app, "SELECT current_user::text").await.remove(0);
    let enqueue = format!(
        "SELECT id::text FROM {QUOTED}.outbox_enqueue_job('default', 'mail', '1', idempotency_key => 'k') id
         WHERE id IS NOT NULL"
    );
    let ids = texts(app, &enqueue).await;
    assert_eq!(texts(app, &enqueue).await, [""; 0]);
    for arguments in ["'', 'mail'", "'default', NULL"] {
        assert_eq!(
            error_code(app, &format!("SELECT {QUOTED}.outbox_enqueue_job({arguments})")).await,
            "22023"
        );
    }
    run(
        app,
        &format!("SELECT {QUOTED}.outbox_enqueue('Order', 'A', '1', 'A' || n) FROM generate_series(1, 2) n"),
    )
    .await;

    let mut worker = connect_worker(&db.url.replacen(&role, "postgres", 1), SCHEMA).await;
    let [keyless, keyed] = worker.expect(["mail", "A1"]).await;
    assert_eq!(ids, [keyless.id.to_string()]);
    let ack = format!("SELECT {QUOTED}.outbox_ack('{keyless}'), {QUOTED}.outbox_ack('{keyed}', 'done')");
    assert_eq!(error_code(app, &ack).await, "42501", "PUBLIC can call outbox_ack");
    run(owner, &format!("REVOKE ALL ON {QUOTED}.outbox_tasks FROM {role}")).await;
    run(owner, &format!("GRANT EXECUTE ON FUNCTION {QUOTED}.outbox_ack TO {role}")).await;
    run(app, &ack).await;
    assert_eq!(error_code(app, &ack).await, "OB001");
    assert_eq!(error_code(app, &format!("SELECT {QUOTED}.outbox_ack(NULL)")).await, "22023");
    let receipts = format!("SELECT receipt FROM {QUOTED}.outbox_tasks WHERE receipt IS NOT NULL");
    assert_eq!(texts(owner, &receipts).await, ["done"]);
    worker.expect(["A2"]).await;
}

/// The store's own functions turn off `synchronous_commit`, which would put the application's writes at risk.
#[tokio::test]
async fn outbox_ack_changes_no_setting() {
    const SETTINGS: &str =
        "SELECT name || '=' || setting FROM pg_settings WHERE name NOT LIKE 'plpgsql.%' ORDER BY 1";
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let [token] = Worker::new(h).await.expect(["A1"]).await;
        let db = &mut PgConnection::connect(h.url()).await.unwrap();
        run(db, "BEGIN; SET synchronous_commit = on").await;
        let before = texts(db, SETTINGS).await;
        run(db, &format!("SELECT outbox_ack('{token}')")).await;
        assert_eq!(texts(db, SETTINGS).await, before);
    })
    .await;
}

#[tokio::test]
async fn outbox_ack_fails_if_the_lease_changed_since_the_snapshot() {
    for isolation in ["REPEATABLE READ", "SERIALIZABLE"] {
        let begin = &format!("BEGIN ISOLATION LEVEL {isolation}; SELECT 1");
        on_each_postgres(async |h| {
            insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
            let mut worker = Worker::new(h).await;
            let [a, b] = worker.expect(["A1", "B1"]).await;
            let db = &mut PgConnection::connect(h.url()).await.unwrap();
            for (token, report) in [(a, JobReport::Heartbeat), (b, SNOOZE)] {
                run(db, begin).await;
                worker.report(token, report).await;
                assert_eq!(error_code(db, &format!("SELECT outbox_ack('{token}')")).await, "40001");
                run(db, "ROLLBACK").await;
            }
            run(db, begin).await;
            worker.expect([]).await;
            run(db, &format!("SELECT outbox_ack('{a}'); COMMIT")).await;
            worker.expect(["A2"]).await;
        })
        .await;
    }
}

#[tokio::test]
async fn the_documented_relay_role_can_run_jobs() {
    on_each_postgres(async |h| {
        let db = &mut PgConnection::connect(h.url()).await.unwrap();
        let role = create_relay_role(db, "public").await;
        run(db, &format!("SET ROLE {role}")).await;
        let mut worker = connect_worker(&h.url().replace("postgres@", &format!("{role}@")), "public").await;
        assert_eq!(worker.jobs().job_queues().await.unwrap().len(), 1);

        insert(h, &["A1", "A2", "A3"].map(|label| row("A", label))).await;
        for report in [JobReport::Heartbeat, nack(false), SNOOZE, REQUEUE, ACK] {
            let [token] = worker.expect(["A1"]).await;
            worker.report(token, report).await;
            h.expire_claims().await;
            worker.sweep().await;
            h.make_due(&[]).await;
        }
        let [token] = worker.expect(["A2"]).await;
        run(db, &format!("SELECT outbox_ack('{token}')")).await;
        assert_eq!(worker.jobs().take_sql_acks("default", 10).await.unwrap().len(), 1);
        let [token] = worker.expect(["A3"]).await;
        worker.report(token, nack(true)).await;
        assert_eq!(
            h.texts("SELECT error || ' on ' || worker FROM outbox_tries").await,
            ["nack on worker"; 2]
        );

        // A new worker has no reason to avoid `outbox_take_jobs_v1`.
        let mut worker = Worker::declare(worker.store, "default", &JobPolicy::default()).await;
        worker.expect([]).await;
        insert(h, &[row("B", "B1"), row("C", "C1"), keyless("1")]).await;
        let mut jobs = worker.claim(1).await;
        for label in ["C1", "1"] {
            jobs = worker.ack_and_claim(&[jobs[0].token]).await.1;
            assert_eq!(labels(&jobs), [label]);
        }
    })
    .await;
}

/// LATIN1 has `é`, but no `€`.
#[tokio::test]
async fn a_latin1_database_stores_other_characters_escaped() {
    let url = shared().create_database_with_encoding("LATIN1").await.unwrap();
    let db = &mut PgConnection::connect(&url).await.unwrap();
    run(db, &migrations_sql("public").unwrap()).await;
    run(db, "SELECT outbox_enqueue('Café', 'é', '1', 'résumé') FROM generate_series(1, 3)").await;
    let mut worker = connect_worker(&url, "public").await;
    for report in [
        JobReport::Ack { result: Some("é".to_owned()) },
        JobReport::Ack { result: Some("1 €".to_owned()) },
        JobReport::Nack { error: "2 €".to_owned(), permanent: false, delay: None },
    ] {
        let claimed = worker.claimer.claim_jobs(&[LeaseRequest::new("€".into(), HOUR)], false).await;
        let Ok(JobsClaimed::Jobs(jobs)) = claimed else { panic!("expected a job, got {claimed:?}") };
        assert_eq!(jobs[0].event.aggregate_type, "Café");
        let reply = worker.jobs().report(&[(jobs[0].token, report)]).await.unwrap().remove(0);
        assert_eq!(reply.finished.unwrap().job_type.as_deref(), Some("résumé"));
    }
    let stored = texts(db, "SELECT coalesce(receipt, last_error) FROM outbox_tasks ORDER BY seq").await;
    assert_eq!(stored, ["é", r"1 \u20ac", r"2 \u20ac"]);
}

/// Logical replication copies the blocked keys, but not the sequence that numbers them.
#[tokio::test]
async fn a_key_runs_one_job_at_a_time_if_the_sequence_of_blocks_is_behind() {
    on_each_postgres(async |h| {
        h.sql("SELECT setval('outbox_blocked_keys_no_seq', 1000)").await;
        insert(h, &[row("A", "A1")]).await;
        Worker::new(h).await.expect(["A1"]).await;
        h.sql("SELECT setval('outbox_blocked_keys_no_seq', 1)").await;

        let mut worker = Worker::new(h).await;
        insert(h, &[row("B", "B1"), row("B", "B2")]).await;
        let [token] = worker.expect(["B1"]).await;
        worker.report(token, ACK).await;
        worker.expect(["B2"]).await;
    })
    .await;
}
