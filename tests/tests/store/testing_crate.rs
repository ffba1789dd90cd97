//! Tests `outbox-testing` and the getters of `NewEvent`. `scripts/check-drivers` runs the guide's `#[sqlx::test]`.

use std::time::Duration;

use anyhow::Result;
use outbox_schema::{Connection, NewEvent, enqueue_all, id_for_key};
use outbox_testing::{Database, create_tables, enqueued};
use outbox_tests::postgres::shared;
use sqlx::{PgPool, Pool, SqlitePool};

const HOUR: Duration = Duration::from_secs(3600);

async fn check_round_trip<DB: Database<Connection: Connection>>(pool: &Pool<DB>) -> Result<()> {
    create_tables(pool).await?;
    // Only PostgreSQL's script can skip migrations. SQLite's failure must leave no connection in a transaction.
    assert_eq!(create_tables(pool).await.is_ok(), DB::NAME == "PostgreSQL");
    let written = || {
        vec![
            NewEvent::new("Order", "101")
                .event_type("OrderPaid")
                .queue("orders")
                .idempotency_key("shop:101")
                .json_text("[1,  2]")
                .content_type("text/json")
                .header("tenant", "ü")
                .destination("paid")
                .max_retries(3)
                .priority(-2)
                .delay(HOUR),
            NewEvent::keyless().event_type("search/index").unique_key("a/b").bytes([0, 255]),
            NewEvent::new("Order", "102"),
        ]
    };
    assert_eq!(written()[0].get_idempotency_key(), Some("shop:101"));
    let mut tx = pool.begin().await?;
    enqueue_all(&mut *tx, written()).await?;
    assert!(enqueued(pool).await?.is_empty());
    tx.commit().await?;

    let stored = enqueued(pool).await?;
    assert_eq!(stored[0].event_id()?, id_for_key(&mut *pool.acquire().await?, "orders", "shop:101").await?);
    for events in [written(), stored] {
        let [paid, job, tombstone] = &events[..] else { panic!("{events:?}") };
        assert_eq!(
            (paid.get_queue(), paid.get_aggregate_type(), paid.get_aggregate_id()),
            ("orders", "Order", "101")
        );
        assert_eq!((paid.get_event_type(), paid.get_destination()), (Some("OrderPaid"), Some("paid")));
        assert_eq!((paid.get_payload(), paid.get_json()?), (Some(&b"[1,  2]"[..]), [1, 2]));
        assert_eq!((paid.get_content_type(), paid.get_header("tenant")), (Some("text/json"), Some("ü")));
        assert_eq!((paid.get_max_retries(), paid.get_priority()), (Some(3), -2));
        assert!((HOUR..2 * HOUR).contains(&paid.get_delay()));
        assert_eq!((job.get_unique_key(), job.get_payload()), (Some("a/b"), Some(&[0, 255][..])));
        assert_eq!((tombstone.get_payload(), tombstone.get_delay()), (None, Duration::ZERO));
        assert_eq!(tombstone.get_json::<()>().unwrap_err().to_string(), "the event has no payload");
    }
    Ok(())
}

#[tokio::test]
async fn every_field_is_read_back_on_postgres() -> Result<()> {
    let url = shared().create_database().await?;
    check_round_trip(&PgPool::connect(&url).await?).await?;

    let pool = PgPool::connect(&format!("{url}?options[search_path]=messaging")).await?;
    assert!(create_tables(&pool).await.unwrap_err().to_string().contains("CREATE SCHEMA"));
    sqlx::raw_sql("CREATE SCHEMA messaging").execute(&pool).await?;
    check_round_trip(&pool).await?;
    let mut tx = pool.begin().await?;
    let never_due = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at) VALUES ('Order', '1', 'infinity')";
    sqlx::query(never_due).execute(&mut *tx).await?;
    assert_eq!(tokio::spawn(async move { enqueued(&mut tx).await }).await??.len(), 4);
    Ok(())
}

#[tokio::test]
async fn every_field_is_read_back_on_sqlite() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let url = format!("sqlite://{}/app.db?mode=rwc", directory.path().display());
    check_round_trip(&SqlitePool::connect(&url).await?).await
}
