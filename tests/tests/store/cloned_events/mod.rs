//! Checks that no driver loses an event that was built from a clone, or reports an insertion that did not happen.

mod producer;
mod property;

use anyhow::Result;
use outbox_schema::{EnqueueError, Enqueued, NewEvent, enqueue, enqueue_all};
use outbox_testing::{create_tables, enqueued};
use outbox_tests::postgres::shared;
use outbox_tests::seed;

use crate::enqueue::database;
use producer::Producer;
use property::Driver;

fn order() -> NewEvent {
    NewEvent::new("Order", "101").header("tenant", "acme").json_text("1")
}

#[tokio::test]
async fn the_rows_equal_the_reported_insertions_on_postgres() -> Result<()> {
    let mut db = database(shared(), "public").await;
    let (client, connection) = tokio_postgres::connect(&db.url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let mut producers = [Producer::SqlxPostgres(db.producer), Producer::TokioPostgres(client)];
    let mut reported = Vec::new();
    for uses_keys in [false, true] {
        // Without keys, the INSERT privilege must be enough.
        if uses_keys {
            sqlx::raw_sql("GRANT SELECT (id) ON outbox_tasks TO PUBLIC").execute(&mut db.owner).await?;
        }
        for producer in &mut producers {
            reported.extend(property::run(producer, uses_keys).await);
        }
    }
    assert!(property::rows(&enqueued(&mut db.owner).await?) == reported, "OUTBOX_TEST_SEED={}", seed());
    Ok(())
}

#[tokio::test]
async fn the_rows_equal_the_reported_insertions_on_sqlite() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("app.db");
    let pool = sqlx::SqlitePool::connect(&format!("sqlite://{}?mode=rwc", path.display())).await?;
    create_tables(&pool).await?;
    let mut reported = Vec::new();
    for mut producer in [
        Producer::SqlxSqlite(pool.acquire().await?.detach()),
        Producer::Rusqlite(rusqlite::Connection::open(&path)?),
    ] {
        producer.execute("PRAGMA synchronous = OFF").await;
        reported.extend(property::run(&mut producer, true).await);
    }
    assert!(property::rows(&enqueued(&pool).await?) == reported, "OUTBOX_TEST_SEED={}", seed());
    Ok(())
}

#[test]
fn an_id_that_was_read_changes_only_with_the_first_change_of_a_clone() -> Result<()> {
    let original = order();
    let id = original.event_id();
    let same_values = original.clone().queue("default").header("tenant", "acme").json(&1)?;
    assert_eq!(same_values.header("traceparent", "a").header("tracestate", "b").event_id(), id);

    let changed = original.clone().event_type("OrderPaid");
    let new_id = changed.event_id();
    assert_ne!(new_id, id);
    assert_eq!(changed.priority(1).event_id(), new_id);
    assert_eq!(original.priority(1).event_id(), id);
    assert_eq!(order().id(id).clone().priority(1).event_id(), id);
    Ok(())
}

#[tokio::test]
async fn a_changed_original_fails_only_if_its_id_is_taken() -> Result<()> {
    let mut db = database(shared(), "public").await;
    let original = order();
    let (id, clone) = (original.event_id(), original.clone());
    let mut tx = sqlx::Connection::begin(&mut db.producer).await?;
    enqueue(&mut tx, clone.clone()).await?;
    tx.rollback().await?;
    assert_eq!(enqueue(&mut db.producer, original.header("attempt", "2")).await?, Enqueued::Inserted(id));
    assert!(matches!(enqueue(&mut db.producer, clone).await, Err(EnqueueError::AmbiguousId { .. })));
    Ok(())
}

#[tokio::test]
async fn a_batch_fails_if_the_database_skips_unknown_rows() -> Result<()> {
    let mut db = database(shared(), "public").await;
    let batch = [order(), order()];
    enqueue(&mut db.producer, order().id(batch[0].event_id())).await?;
    let result = enqueue_all(&mut db.producer, batch).await;
    assert!(
        matches!(result, Err(EnqueueError::PartlyInserted { inserted: 1, expected: 2, .. })),
        "{result:?}"
    );
    Ok(())
}
