//! Tests `outbox-testing` and the getters of `NewEvent`. `scripts/check-drivers` runs the guide's `#[sqlx::test]`.

use anyhow::Result;
use outbox_testing::{create_source_tables, create_tables, enqueued};
use outbox_tests::postgres::shared;
use sqlx::{PgPool, SqlitePool};

use crate::testing_round_trip::check_round_trip;

#[tokio::test]
async fn every_field_is_read_back_on_postgres() -> Result<()> {
    let url = shared().create_database().await?;
    let pool = PgPool::connect(&url).await?;
    create_tables(&pool).await?;
    create_tables(&pool).await?;
    check_round_trip(&pool).await?;

    let pool = PgPool::connect(&format!("{url}?options[search_path]=messaging")).await?;
    assert!(create_tables(&pool).await.unwrap_err().to_string().contains("CREATE SCHEMA"));
    sqlx::raw_sql("CREATE SCHEMA messaging").execute(&pool).await?;
    create_tables(&pool).await?;
    check_round_trip(&pool).await?;
    let mut tx = pool.begin().await?;
    let never_due = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at) VALUES ('Order', '1', 'infinity')";
    sqlx::query(never_due).execute(&mut *tx).await?;
    assert_eq!(tokio::spawn(async move { enqueued(&mut tx).await }).await??.len(), 5);
    Ok(())
}

#[tokio::test]
async fn every_field_is_read_back_on_a_postgres_source() -> Result<()> {
    let url = shared().create_migrated_database().await?;
    let pool = PgPool::connect(&format!("{url}?options[search_path]=acme,public")).await?;
    assert!(create_source_tables(&pool).await.unwrap_err().to_string().contains("is a store"));
    sqlx::raw_sql("CREATE SCHEMA acme").execute(&pool).await?;
    create_source_tables(&pool).await?;
    create_source_tables(&pool).await?;
    assert!(create_tables(&pool).await.is_err());
    check_round_trip(&pool).await?;

    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, idempotency_key, queue, priority, available_at)
                  VALUES ('Order', '7', 'paid', NULL, NULL, 'infinity')";
    sqlx::query(insert).execute(&pool).await?;
    let event = enqueued(&pool).await?.pop().unwrap();
    assert_eq!((event.get_queue(), event.get_idempotency_key()), ("default", Some("paid")));

    // A source later in the search path does not make the store a source.
    check_round_trip(&PgPool::connect(&format!("{url}?options[search_path]=public,acme")).await?).await
}

#[tokio::test]
async fn every_field_is_read_back_on_sqlite() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let url = format!("sqlite://{}/app.db?mode=rwc", directory.path().display());
    let pool = SqlitePool::connect(&url).await?;
    create_tables(&pool).await?;
    // A failure must leave no connection in a transaction.
    assert!(create_tables(&pool).await.is_err());
    assert!(create_source_tables(&pool).await.unwrap_err().to_string().contains("already a store"));
    check_round_trip(&pool).await?;
    sqlx::query("UPDATE outbox_tasks SET available_at = ?").bind(i64::MAX).execute(&pool).await?;
    assert_eq!(enqueued(&pool).await?.len(), 4, "parked rows");
    Ok(())
}

#[tokio::test]
async fn every_field_is_read_back_on_a_sqlite_source() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let pool =
        SqlitePool::connect(&format!("sqlite://{}/app.db?mode=rwc", directory.path().display())).await?;
    create_source_tables(&pool).await?;
    create_source_tables(&pool).await?;
    assert!(create_tables(&pool).await.is_err());
    check_round_trip(&pool).await
}
