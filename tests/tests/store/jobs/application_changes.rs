//! Tests an application's transaction that cancels or reschedules a waiting job. The model test has the other interleavings.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use outbox_schema::{EnqueueError, MAX_DELAY, NewEvent, Outbox, RunAt, cancel_job, reschedule_job};
use outbox_store::Change;
use outbox_store::jobs::JobReport;
use outbox_tests::contract::{Available, Harness, When, insert, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection, SqliteConnection};
use uuid::Uuid;

use super::postgres::{error_code, run};
use super::transactions::until_a_session_waits;
use super::worker::{ACK, HOUR, Worker, keyless, labels, nack};
use crate::engines::{on_each_engine, on_each_postgres};
use crate::enqueue::database;
use crate::guide::sql_blocks;

const REFERENCE: &str = include_str!("../../../../docs/jobs.md");
const SQLITE_SOURCE: &str = include_str!("../../../../migrations/sqlite-source/0002_source.sql");

fn documented(start: &str) -> &'static str {
    sql_blocks(REFERENCE).find(|block| block.starts_with(start)).expect(start)
}

async fn reschedule(h: &dyn SqlHarness, id: Uuid, delay: Duration) -> bool {
    let mut transaction = h.begin().await;
    let is_changed = transaction.reschedule_job(id, delay.into()).await;
    transaction.commit().await;
    is_changed
}

#[tokio::test]
async fn a_postponed_retry_lets_later_jobs_pass_and_waits_for_them_when_it_is_brought_forward() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        let mut worker = Worker::new(h).await;
        let [first] = worker.expect(["A1"]).await;
        assert!(!reschedule(h, first.id, HOUR).await, "the job is running");
        worker.report(first, nack(false)).await;
        worker.expect([]).await;
        assert!(reschedule(h, first.id, HOUR).await);
        let [second] = worker.expect(["A2"]).await;
        assert!(reschedule(h, first.id, Duration::ZERO).await);
        worker.expect([]).await;
        worker.report(second, ACK).await;
        let jobs = worker.claim(2).await;
        assert_eq!((labels(&jobs), jobs[0].event.retry_count), (vec!["A1"], 1));
    })
    .await;
}

#[tokio::test]
async fn a_job_that_is_brought_forward_waits_for_the_retry_that_holds_its_key() {
    on_each_engine(async |h| {
        let later = row("A", "A2").when(When::In(HOUR));
        insert(h, &[row("A", "A1"), later.clone()]).await;
        let mut worker = Worker::new(h).await;
        let [first] = worker.expect(["A1"]).await;
        worker.report(first, nack(false)).await;
        assert!(reschedule(h, later.id, Duration::ZERO).await);
        worker.expect([]).await;
        h.make_due(&[]).await;
        let [first] = worker.expect(["A1"]).await;
        worker.report(first, ACK).await;
        worker.expect(["A2"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_job_that_is_brought_forward_counts_as_waiting_before_any_claim() {
    on_each_engine(async |h| {
        let job = row("A", "A1").when(When::In(HOUR));
        insert(h, std::slice::from_ref(&job)).await;
        let worker = Worker::new(h).await;
        assert!(reschedule(h, job.id, Duration::ZERO).await);
        let work = worker.store.admin().outstanding("default", &[]).await.unwrap();
        assert_eq!((work.unblocked.and_then(|row| row.id), work.stranded), (Some(job.id), None));
    })
    .await;
}

#[tokio::test]
async fn an_urgent_job_that_is_brought_forward_passes_the_backlog() {
    on_each_engine(async |h| {
        let mut jobs: Vec<_> = (0..100).map(|n| keyless(&n.to_string())).collect();
        jobs.push(keyless("urgent").priority(1).when(When::In(HOUR)));
        insert(h, &jobs).await;
        assert!(reschedule(h, jobs[100].id, Duration::ZERO).await);
        let (mut worker, mut started) = (Worker::new(h).await, Vec::new());
        for _ in 0..6 {
            started.extend(worker.claim(1).await);
        }
        assert!(labels(&started).contains(&"urgent"), "{:?}", labels(&started));
    })
    .await;
}

/// Its next snooze would otherwise be reported as a stall.
#[tokio::test]
async fn a_postponed_job_loses_the_age_of_its_snoozes() {
    on_each_engine(async |h| {
        insert(h, &[keyless("poll")]).await;
        let mut worker = Worker::new(h).await;
        let [job] = worker.expect(["poll"]).await;
        worker.report(job, JobReport::RequestedSnooze { delay: Some(HOUR) }).await;
        assert_eq!(h.texts("SELECT kind FROM outbox_ages").await, ["snoozed"]);
        assert!(reschedule(h, job.id, HOUR).await);
        assert_eq!(h.texts("SELECT kind FROM outbox_ages").await, [""; 0]);
    })
    .await;
}

#[tokio::test]
async fn an_open_transaction_holds_up_only_its_own_keys_and_a_rollback_undoes_it() {
    on_each_postgres(async |h| {
        let jobs = [row("A", "A1"), row("A", "A2"), keyless("B"), row("C", "C1"), keyless("D")];
        insert(h, &jobs).await;
        let (mut worker, mut transaction) = (Worker::new(h).await, h.begin().await);
        assert!(transaction.cancel_job(jobs[0].id).await);
        assert!(transaction.reschedule_job(jobs[2].id, HOUR.into()).await);
        let started = worker.claim(5).await;
        assert_eq!(labels(&started), ["C1", "D"]);
        worker.report(started[0].token, ACK).await;
        transaction.rollback().await;
        worker.expect(["A1", "B"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_change_that_waits_for_a_claim_leaves_the_job_running() {
    on_each_postgres(async |h| {
        let job = keyless("A");
        insert(h, std::slice::from_ref(&job)).await;
        let mut claim = PgConnection::connect(h.url()).await.unwrap();
        for cancels in [true, false] {
            run(&mut claim, "BEGIN; UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = 1").await;
            let mut transaction = h.begin().await;
            let change = match cancels {
                true => transaction.cancel_job(job.id),
                false => transaction.reschedule_job(job.id, HOUR.into()),
            };
            let (is_changed, ()) = tokio::join!(change, async {
                until_a_session_waits(h).await;
                run(&mut claim, "COMMIT").await;
            });
            assert!(!is_changed);
            transaction.commit().await;
            h.sql("UPDATE outbox_tasks SET status = 'PENDING'").await;
        }
    })
    .await;
}

#[tokio::test]
async fn the_documented_statements_change_jobs_and_a_cancelled_one_can_be_restored() {
    on_each_engine(async |h| {
        let jobs = [row("A", "A1"), row("A", "A2"), row("A", "A3")];
        insert(h, &jobs).await;
        let start =
            if h.concurrent_writers() { "-- PostgreSQL\nSELECT outbox_cancel" } else { "-- SQLite\nDELETE" };
        for (statement, job) in documented(start).split(';').zip(&jobs[..2]) {
            h.sql(&statement.replace("'ID'", &format!("'{}'", job.id))).await;
        }
        let mut worker = Worker::new(h).await;
        let [third] = worker.expect(["A3"]).await;
        worker.report(third, ACK).await;
        let rows = h.rows().await;
        assert_eq!((rows[0].settled, rows[0].failed), (true, false));
        assert!(matches!(rows[1].available, Available::Later(86_000..=86_400)), "{rows:?}");
        assert_eq!(worker.store.admin().change(&Change::Restore, &[jobs[0].id], None).await.unwrap(), 1);
        worker.expect(["A1"]).await;
    })
    .await;
}

#[tokio::test]
async fn both_postgres_drivers_need_only_the_documented_privileges() -> Result<()> {
    const SCHEMA: &str = "my jobs";
    const STATES: &str =
        "SELECT concat_ws(' ', status, receipt, round(extract(epoch FROM available_at - now()) / 3600))
                          FROM \"my jobs\".outbox_tasks ORDER BY seq";
    let mut db = database(shared(), SCHEMA).await;
    let outbox = Outbox::in_schema(SCHEMA)?;
    let jobs = outbox.enqueue_all(&mut db.producer, (0..4).map(|_| NewEvent::new("Loan", "7"))).await?;
    assert!(outbox.cancel_job(&mut db.producer, jobs[0].id()).await.is_err());
    let grant = documented("GRANT SELECT (id, status)").replace("TO app", "TO PUBLIC");
    run(&mut db.owner, &format!("SET search_path = \"{SCHEMA}\"; {grant}")).await;

    assert!(outbox.cancel_job(&mut db.producer, jobs[0].id()).await?);
    assert!(outbox.reschedule_job(&mut db.producer, jobs[1].id(), SystemTime::now() + HOUR * 2).await?);
    let (client, connection) = tokio_postgres::connect(&db.url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let outbox = outbox_schema::tokio_postgres::Outbox::in_schema(SCHEMA)?;
    assert!(outbox.cancel_job(&client, jobs[2].id()).await?);
    assert!(!outbox.cancel_job(&client, jobs[2].id()).await?);
    assert!(outbox.reschedule_job(&client, jobs[3].id(), HOUR * 3).await?);
    assert_eq!(db.column(STATES).await, ["FAILED cancelled", "PENDING 2", "FAILED cancelled", "PENDING 3"]);
    Ok(())
}

#[tokio::test]
async fn rusqlite_changes_jobs_and_refuses_a_time_beyond_the_limit() -> Result<()> {
    use outbox_schema::rusqlite::{cancel_job, enqueue, reschedule_job};
    let h = SqliteHarness::new().await;
    let connection = rusqlite::Connection::open(h.path())?;
    let id = enqueue(&connection, NewEvent::keyless())?.id();
    assert!(reschedule_job(&connection, id, SystemTime::now() + HOUR)?);
    for run_at in [RunAt::Delay(Duration::MAX), RunAt::Time(SystemTime::now() + MAX_DELAY + HOUR)] {
        assert!(matches!(reschedule_job(&connection, id, run_at), Err(EnqueueError::TooLarge { .. })));
    }
    assert!(matches!(h.rows().await[0].available, Available::Later(3500..=3601)));
    assert_eq!([cancel_job(&connection, id)?, cancel_job(&connection, id)?], [true, false]);
    Ok(())
}

#[tokio::test]
async fn a_postgres_source_refuses_both_changes_and_keeps_the_transaction() -> Result<()> {
    let url = shared().create_database().await?;
    let source = sqlx::PgPool::connect(&url).await?;
    assert!(matches!(
        cancel_job(&mut source.acquire().await?, Uuid::nil()).await,
        Err(EnqueueError::Database(_))
    ));
    outbox_testing::create_source_tables(&source).await?;
    let mut tx = source.begin().await?;
    let id = outbox_schema::enqueue(&mut tx, NewEvent::keyless()).await?.id();
    assert!(matches!(cancel_job(&mut tx, id).await, Err(EnqueueError::JobInSource)));
    assert!(matches!(reschedule_job(&mut tx, id, HOUR).await, Err(EnqueueError::JobInSource)));
    tx.commit().await?;
    assert_eq!(outbox_testing::enqueued(&source).await?[0].get_delay(), Duration::ZERO);

    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let outbox = outbox_schema::tokio_postgres::Outbox::in_schema("public")?;
    assert!(matches!(outbox.cancel_job(&client, id).await, Err(EnqueueError::JobInSource)));
    Ok(())
}

#[tokio::test]
async fn a_sqlite_source_refuses_both_changes_and_keeps_the_transaction() -> Result<()> {
    let mut source = SqliteConnection::connect("sqlite::memory:").await?;
    assert!(matches!(cancel_job(&mut source, Uuid::nil()).await, Err(EnqueueError::Database(_))));
    sqlx::raw_sql(SQLITE_SOURCE).execute(&mut source).await?;
    let mut tx = source.begin().await?;
    let id = outbox_schema::enqueue(&mut tx, NewEvent::keyless()).await?.id();
    assert!(matches!(cancel_job(&mut tx, id).await, Err(EnqueueError::JobInSource)));
    assert!(matches!(reschedule_job(&mut tx, id, HOUR).await, Err(EnqueueError::JobInSource)));
    tx.commit().await?;
    assert_eq!(outbox_testing::enqueued(&mut source).await?[0].get_delay(), Duration::ZERO);

    let source = rusqlite::Connection::open_in_memory()?;
    source.execute_batch(SQLITE_SOURCE)?;
    let outbox = outbox_schema::rusqlite::Outbox::in_schema("main")?;
    assert!(outbox.cancel_job(&source, id).unwrap_err().to_string().contains("enqueue a new job instead"));
    Ok(())
}

#[tokio::test]
async fn sql_rejects_a_time_that_is_missing_too_late_or_in_another_unit() {
    on_each_postgres(async |h| {
        let mut db = PgConnection::connect(h.url()).await.unwrap();
        for times in ["NULL", "'1 h', now()", "'3651 days'", "available_at => 'infinity'"] {
            let call = format!("SELECT outbox_reschedule_job(gen_random_uuid(), {times})");
            assert_eq!(error_code(&mut db, &call).await, "22023", "{times}");
        }
    })
    .await;
    let h = SqliteHarness::new().await;
    insert(&h, &[keyless("A")]).await;
    let connection = rusqlite::Connection::open(h.path()).unwrap();
    for time in ["NULL", "datetime('now')", "unixepoch() + 60", "9223372036854775807", "0, id = 'x'"] {
        let update = format!("UPDATE outbox_waiting_jobs SET available_at = {time}");
        assert!(
            connection.execute(&update, []).unwrap_err().to_string().starts_with("outbox_waiting_jobs: "),
            "{time}"
        );
    }
}

#[tokio::test]
async fn sqlite_finds_the_job_by_its_index() {
    let h = SqliteHarness::new().await;
    insert(&h, &Vec::from_iter((0..50).map(|n| keyless(&n.to_string())))).await;
    let (connection, rows) = (rusqlite::Connection::open(h.path()).unwrap(), h.rows().await);
    for (sql, job) in documented("-- SQLite\nDELETE").split(';').zip(&rows[..2]) {
        let mut statement = connection.prepare(&sql.replace("'ID'", "?")).unwrap();
        assert!(statement.exists([job.id.to_string()]).unwrap());
        let scanned = statement.get_status(rusqlite::StatementStatus::FullscanStep);
        assert!(scanned < 10, "{sql} scanned {scanned} rows");
    }
}
