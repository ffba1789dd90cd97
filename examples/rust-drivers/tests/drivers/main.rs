//! Runs the examples on PostgreSQL and SQLite. `scripts/check-drivers` provides the server.

mod contract;
mod database;

use std::process::Command;

use anyhow::Result;
use contract::{Driver, End, check};
use database::{Database, migrate, variable};
use diesel::connection::{AnsiTransactionManager, TransactionManager};
use outbox_schema::{EnqueueOutcome, EnqueueStatement, NewEvent};
use processed_events::{Engine, Outcome};
use rust_drivers::{diesel_postgres, diesel_sqlite, orders, seaorm, sqlx_postgres, sqlx_sqlite};
use sea_orm::{ConnectionTrait, DatabaseConnection, TransactionTrait};

/// Implements [`Driver`] with the functions of `$module`, which `$transaction` runs in a transaction.
macro_rules! driver {
    ($connection:ty, $module:ident, $transaction:ident) => {
        impl Driver for $connection {
            async fn enqueue(&mut self, event: NewEvent, end: End) -> Result<EnqueueOutcome> {
                $transaction!(self, $module::enqueue, end, event)
            }

            async fn once(&mut self, consumer: &str, event_id: &str, end: End) -> Result<Outcome> {
                $transaction!(self, $module::once, end, consumer, event_id)
            }
        }
    };
}

macro_rules! async_transaction {
    ($pool:expr, $function:path, $end:expr, $($argument:expr),+) => {{
        let mut tx = $pool.begin().await?;
        #[allow(clippy::unnecessary_mut_passed, reason = "sqlx needs a mutable reference, SeaORM does not")]
        let result = $function(&mut tx, $($argument),+).await;
        match $end {
            End::Commit => tx.commit().await?,
            End::Rollback => tx.rollback().await?,
        }
        result
    }};
}

macro_rules! diesel_transaction {
    ($connection:expr, $function:path, $end:expr, $($argument:expr),+) => {{
        AnsiTransactionManager::begin_transaction($connection)?;
        let result = $function($connection, $($argument),+);
        match $end {
            End::Commit => AnsiTransactionManager::commit_transaction($connection)?,
            End::Rollback => AnsiTransactionManager::rollback_transaction($connection)?,
        }
        result
    }};
}

driver!(sqlx::PgPool, sqlx_postgres, async_transaction);
driver!(sqlx::SqlitePool, sqlx_sqlite, async_transaction);
driver!(DatabaseConnection, seaorm, async_transaction);
driver!(diesel::PgConnection, diesel_postgres, diesel_transaction);
driver!(diesel::SqliteConnection, diesel_sqlite, diesel_transaction);

#[tokio::test]
async fn sqlx_on_postgres() -> Result<()> {
    let database = Database::create(Engine::Postgres, "sqlx").await?;
    check(&database, sqlx::PgPool::connect(&database.url).await?).await
}

#[tokio::test]
async fn sqlx_on_sqlite() -> Result<()> {
    let database = Database::create(Engine::Sqlite, "sqlx").await?;
    check(&database, sqlx::SqlitePool::connect(&database.url).await?).await
}

#[tokio::test]
async fn diesel_on_postgres() -> Result<()> {
    let database = Database::create(Engine::Postgres, "diesel").await?;
    check(&database, <diesel::PgConnection as diesel::Connection>::establish(&database.url)?).await
}

#[tokio::test]
async fn diesel_on_sqlite() -> Result<()> {
    let database = Database::create(Engine::Sqlite, "diesel").await?;
    check(&database, <diesel::SqliteConnection as diesel::Connection>::establish(&database.url)?).await
}

#[tokio::test]
async fn diesel_refuses_to_record_an_id_outside_a_transaction() -> Result<()> {
    let postgres = Database::create(Engine::Postgres, "autocommit").await?;
    let sqlite = Database::create(Engine::Sqlite, "autocommit").await?;
    for result in [
        diesel_postgres::once(&mut diesel::Connection::establish(&postgres.url)?, "billing", "a"),
        diesel_sqlite::once(&mut diesel::Connection::establish(&sqlite.url)?, "billing", "a"),
    ] {
        assert!(result.unwrap_err().to_string().starts_with("once needs a transaction"));
    }
    Ok(())
}

#[tokio::test]
async fn seaorm_on_postgres() -> Result<()> {
    let database = Database::create(Engine::Postgres, "seaorm").await?;
    check(&database, sea_orm::Database::connect(&database.url).await?).await
}

#[tokio::test]
async fn seaorm_on_sqlite() -> Result<()> {
    let database = Database::create(Engine::Sqlite, "seaorm").await?;
    check(&database, sea_orm::Database::connect(&database.url).await?).await
}

#[tokio::test]
async fn a_redelivered_order_is_counted_once() -> Result<()> {
    let database = Database::create(Engine::Postgres, "orders").await?;
    let tables = "CREATE TABLE orders (id text PRIMARY KEY); CREATE TABLE totals AS SELECT 0 AS orders";
    database.connection.execute_unprepared(tables).await?;
    let pool = sqlx::PgPool::connect(&database.url).await?;
    orders::place_order(&pool, "101").await?;
    let query =
        sqlx::query_scalar("SELECT e.id::text FROM outbox_tasks e JOIN orders o ON o.id = aggregate_id");
    let event_id: String = query.fetch_one(&pool).await?;
    orders::count_order(&pool, &event_id).await?;
    orders::count_order(&pool, &event_id).await?;
    assert_eq!(database.count("totals WHERE orders = 1").await?, 1);
    Ok(())
}

#[tokio::test]
async fn the_test_in_the_guide_passes() -> Result<()> {
    let database = Database::create(Engine::Postgres, "enqueued").await?;
    database.connection.execute_unprepared("CREATE TABLE orders (id text PRIMARY KEY)").await?;
    placing_an_order_enqueues_one_event(sqlx::PgPool::connect(&database.url).await?).await
}

async fn placing_an_order_enqueues_one_event(pool: sqlx::PgPool) -> Result<()> {
    orders::place_order(&pool, "101").await?;

    let sql = "SELECT aggregate_id, event_type, CAST(payload AS text) FROM outbox_tasks ORDER BY seq";
    let events: Vec<(String, String, String)> = sqlx::query_as(sql).fetch_all(&pool).await?;
    assert_eq!(events, [("101".into(), "OrderCreated".into(), "{}".into())]);
    Ok(())
}

#[tokio::test]
async fn a_job_command_that_runs_twice_books_once() -> Result<()> {
    let database = Database::create(Engine::Postgres, "ledger").await?;
    let table = "CREATE TABLE balances AS SELECT 7 AS account, 2000 AS cents";
    database.connection.execute_unprepared(table).await?;
    let job =
        NewEvent::keyless().queue("ledger").event_type("book").json_text(r#"{"account":7,"cents":500}"#);
    sqlx::PgPool::connect(&database.url).await?.enqueue(job, End::Commit).await?;

    let run_twice = r#"payload=$(cat); echo "$payload" | "$0"; echo "$payload" | "$0""#;
    let output = Command::new(variable("OUTBOX_BIN")?)
        .env_clear()
        .env("DATABASE_URL", &database.url)
        .env("OUTBOX_STORE__URL", &database.url)
        .args(["work", "ledger", "--once", "--", "/bin/sh", "-c", run_twice, env!("CARGO_BIN_EXE_book")])
        .output()?;
    assert_eq!(database.count("balances WHERE cents = 1500").await?, 1, "{output:?}");
    assert_eq!(database.count("outbox_tasks WHERE status = 'PUBLISHED'").await?, 1, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_statement_can_use_another_postgres_schema() -> Result<()> {
    let database = Database::create(Engine::Postgres, "schemas").await?;
    migrate(&database.url, &["--set", "store.postgres.schema=messaging"])?;
    let statement = EnqueueStatement::postgres(NewEvent::new("Order", "101"))?.in_schema("messaging")?;
    let query =
        statement.text_parameters().fold(sqlx::query(statement.sql()), |query, text| query.bind(text));
    query.bind(statement.binary_parameter()).execute(&sqlx::PgPool::connect(&database.url).await?).await?;
    assert_eq!(database.count("messaging.outbox_tasks").await?, 1);
    assert_eq!(database.count("public.outbox_tasks").await?, 0);
    Ok(())
}
