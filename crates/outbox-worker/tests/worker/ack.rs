//! Acks in the handler's own transaction, with each driver.

use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_schema::Outbox;
use outbox_worker::{AckError, Job, JobError, Store, Worker};

use crate::fixture::{Db, Step, on_each_engine, queue, step, with_pool};

on_each_engine!(with_sqlx);

const CREATE: &str = "CREATE TABLE effects (step TEXT)";
const INSERT: &str = "INSERT INTO effects VALUES ($1)";
const IN_SOURCE: &str = "PENDING 1 cannot ack the job: this database is a source, and its transaction cannot change the job in \
                         the relay's store; make the writes idempotent with `processed_events::once` and the job's id, commit, \
                         and return Ok";

// Each driver's function writes an effect and acks. Except in the step "roll back", it then tries to commit,
// even if the ack has failed.

async fn sqlx_transaction(job: Job<Step>, db: Db) -> Result<(), AckError> {
    with_pool!(db, pool => {
        let mut tx = pool.begin().await.unwrap();
        sqlx::query(INSERT).bind(&job.args.0).execute(&mut *tx).await.unwrap();
        let acked = job.ack(&mut tx).await;
        if job.args.0 != "roll back" {
            drop(tx.commit().await);
        }
        acked
    })
}

async fn tokio_postgres_transaction(job: Job<Step>, db: Db) -> Result<(), AckError> {
    let (mut client, connection) = tokio_postgres::connect(&db.url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let mut tx = client.transaction().await.unwrap();
    tx.execute(INSERT, &[&job.args.0]).await.unwrap();
    let acked = job.ack(&mut tx).await;
    if job.args.0 != "roll back" {
        drop(tx.commit().await);
    }
    acked
}

async fn rusqlite_transaction(job: Job<Step>, db: Db) -> Result<(), AckError> {
    let transaction = move || {
        let mut connection = rusqlite::Connection::open(db.url.strip_prefix("sqlite://").unwrap()).unwrap();
        let tx = connection.transaction().unwrap();
        tx.execute(INSERT, [&job.args.0]).unwrap();
        let acked = job.ack_blocking(&tx);
        if job.args.0 != "roll back" {
            drop(tx.commit());
        }
        acked
    };
    tokio::task::spawn_blocking(transaction).await.unwrap()
}

/// Checks that a job completes if, and only if, its effect is committed.
async fn check<F>(db: Db, transaction: fn(Job<Step>, Db) -> F)
where
    F: Future<Output = Result<(), AckError>> + Send + 'static,
{
    db.harness.sql(CREATE).await;
    db.enqueue(["stale", "roll back"].map(step)).await;
    db.enqueue(["commit", "fail afterwards"].map(|text| step(text).aggregate("Account", "7"))).await;
    let handler = move |mut job: Job<Step>, db| async move {
        match job.args.0.as_str() {
            "stale" => {
                job.token = format!("{}.0", job.id);
                assert!(transaction(job, db).await.unwrap_err().is_lease_lost());
                Ok(())
            }
            "fail afterwards" => {
                transaction(job, db).await?;
                Err(JobError::permanent("too late"))
            }
            _ => Ok(transaction(job, db).await?),
        }
    };
    db.worker().await.queue(queue().handle(handler)).run_once().await.unwrap();
    let retried = "PENDING 1 the handler returned Ok, but its ack was not committed; commit the transaction \
                   after acking the job";
    assert_eq!(db.jobs().await, [retried, retried, "PUBLISHED 0", "PUBLISHED 0"]);
    assert_eq!(db.texts("SELECT step FROM effects ORDER BY step").await, ["commit", "fail afterwards"]);
}

async fn with_sqlx(db: Db) {
    check(db, sqlx_transaction).await;
}

#[tokio::test]
async fn with_tokio_postgres() {
    check(Db::postgres().await, tokio_postgres_transaction).await;
}

#[tokio::test]
async fn with_rusqlite() {
    check(Db::sqlite().await, rusqlite_transaction).await;
}

#[tokio::test]
async fn the_ack_uses_the_schema_of_the_store() {
    let (db, schema) = (Db::postgres().await, r#"My "jobs""#);
    db.harness.sql(CREATE).await;
    let options =
        PostgresOptions { schema: schema.to_owned(), ..PostgresOptions::from_url(&db.url).unwrap() };
    let store = Arc::new(PostgresStore::new(options).unwrap());
    store.migrate().await.unwrap();
    let (outbox, events) = (Outbox::in_schema(schema).unwrap(), ["sqlx", "tokio-postgres"].map(step));
    with_pool!(db, pool => outbox.enqueue_all(&mut pool.acquire().await.unwrap(), events).await).unwrap();
    let queue = queue().handle(async |job: Job<Step>, db| match job.args.0.as_str() {
        "sqlx" => Ok(sqlx_transaction(job, db).await?),
        _ => Ok(tokio_postgres_transaction(job, db).await?),
    });
    Worker::new(store).state(db.clone()).queue(queue).run_once().await.unwrap();
    assert_eq!(db.texts("SELECT step FROM effects ORDER BY step").await, ["sqlx", "tokio-postgres"]);
}

#[tokio::test]
async fn an_ack_is_refused_after_sqlite_has_rolled_back_the_transaction() {
    const CONFLICT: &str = "INSERT OR ROLLBACK INTO effects VALUES (NULL)";
    let db = Db::sqlite().await;
    db.harness.sql("CREATE TABLE effects (step TEXT NOT NULL)").await;
    db.enqueue(["sqlx", "rusqlite"].map(step)).await;
    let queue = queue().handle(async |job: Job<Step>, db: Db| {
        if job.args.0 == "rusqlite" {
            let mut connection = rusqlite::Connection::open(db.url.trim_start_matches("sqlite://"))?;
            let tx = connection.transaction()?;
            tx.execute(CONFLICT, []).unwrap_err();
            return Ok(job.ack_blocking(&tx)?);
        }
        with_pool!(db, pool => {
            let mut tx = pool.begin().await?;
            sqlx::query(CONFLICT).execute(&mut *tx).await.unwrap_err();
            Ok(job.ack(&mut tx).await?)
        })
    });
    db.worker().await.queue(queue).run_once().await.unwrap();
    let refused = "PENDING 1 cannot ack the job: the database has already rolled back this transaction; begin a new one";
    assert_eq!(db.jobs().await, [refused; 2]);
}

#[tokio::test]
async fn an_ack_in_a_sqlite_source_gives_the_reason_and_the_way_out() {
    const SOURCE: &str = include_str!("../../../../migrations/sqlite-source/0002_source.sql");
    let db = Db::sqlite().await;
    db.enqueue(["sqlx", "rusqlite"].map(step)).await;
    let queue = queue().handle(async |job: Job<Step>, _: Db| {
        if job.args.0 == "rusqlite" {
            let mut connection = rusqlite::Connection::open_in_memory()?;
            connection.execute_batch(SOURCE)?;
            return Ok(job.ack_blocking(&connection.transaction()?)?);
        }
        let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
        sqlx::raw_sql(SOURCE).execute(&pool).await?;
        Ok(job.ack(&mut pool.begin().await?).await?)
    });
    db.worker().await.queue(queue).run_once().await.unwrap();
    assert_eq!(db.jobs().await, [IN_SOURCE; 2]);
}

#[tokio::test]
async fn an_ack_in_a_postgres_source_gives_the_reason_and_the_way_out() {
    const SOURCE: &str = include_str!("../../../../migrations/postgres-source/0002_source.sql");
    let (db, source) = (Db::sqlite().await, Db::postgres().await);
    let setup = format!("DROP SCHEMA public CASCADE; CREATE SCHEMA public; {CREATE}; {SOURCE}");
    with_pool!(source, pool => sqlx::raw_sql(sqlx::AssertSqlSafe(setup)).execute(pool).await.map(drop))
        .unwrap();
    db.enqueue(["sqlx", "tokio-postgres"].map(step)).await;
    let queue = queue().handle(async |job: Job<Step>, source: Db| {
        if job.args.0 == "sqlx" {
            return Ok(sqlx_transaction(job, source).await?);
        }
        Ok(tokio_postgres_transaction(job, source).await?)
    });
    Worker::connect(&db.url).await.unwrap().state(source).queue(queue).run_once().await.unwrap();
    let jobs = db.jobs().await;
    assert_eq!(jobs.iter().filter(|job| job.starts_with(IN_SOURCE)).count(), 2, "{jobs:?}");
}
