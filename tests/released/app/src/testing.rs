//! Reads events as an application's tests and consumers do, using only the API released at c840a1a1.

use std::path::Path;

use outbox_schema::{enqueue, EnqueueError, NewEvent};
use outbox_testing::{create_tables, enqueued, Database};
use processed_events::EventMeta;
use sqlx::postgres::PgConnectOptions;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, PgPool, Pool, SqlitePool};
use uuid::Uuid;

use crate::{sendable, tell, Result, HOUR};

fn event() -> NewEvent {
    NewEvent::new("Order", "101")
        .event_type("OrderPaid")
        .queue("orders")
        .json_text("[42]")
        .content_type("application/vnd.order+json")
        .destination("paid")
        .header("tenant", "acme")
        .max_retries(3)
        .priority(5)
}

async fn check_enqueued<DB: Database>(pool: &Pool<DB>) -> Result {
    let events: Vec<NewEvent> = sendable(enqueued(pool)).await?;
    let [event] = &events[..] else { return Err(format!("expected one event: {events:?}").into()) };
    eq!((event.get_aggregate_type(), event.get_aggregate_id()), ("Order", "101"));
    eq!((event.get_event_type(), event.get_queue()), (Some("OrderPaid"), "orders"));
    eq!((event.get_payload(), event.get_json::<[u8; 1]>()?), (Some(&b"[42]"[..]), [42]));
    eq!(
        (event.get_content_type(), event.get_destination()),
        (Some("application/vnd.order+json"), Some("paid"))
    );
    eq!((event.get_max_retries(), event.get_priority()), (Some(3_u32), 5_i16));
    eq!(event.get_header("tenant"), Some("acme"));
    eq!(event.get_headers().collect::<Vec<_>>(), [("tenant", "acme")]);
    pool.close().await;
    Ok(())
}

pub async fn on_sqlite(folder: &Path) -> Result {
    let options = SqliteConnectOptions::new().filename(folder.join("testing.db")).create_if_missing(true);
    let pool = SqlitePool::connect_with(options).await?;
    sendable(create_tables(&pool)).await?;
    let mut tx = pool.begin().await?;
    enqueue(&mut tx, event()).await?;
    eq!(enqueued(&mut tx).await?.len(), 1);
    tx.commit().await?;
    check_enqueued(&pool).await
}

pub async fn on_postgres(url: &str) -> Result {
    let schema = format!("testing_{}", Uuid::new_v4().simple());
    let pool =
        PgPool::connect_with(url.parse::<PgConnectOptions>()?.options([("search_path", &schema)])).await?;
    sqlx::query(AssertSqlSafe(format!("CREATE SCHEMA {schema}"))).execute(&pool).await?;
    create_tables(&pool).await?;
    enqueue(&mut pool.acquire().await?, event()).await?;
    check_enqueued(&pool).await
}

pub fn without_database() -> Result {
    let (delayed, unique) =
        (event().delay(HOUR).idempotency_key("paid:101"), NewEvent::keyless().unique_key("doc:1"));
    eq!((delayed.get_delay(), delayed.get_idempotency_key()), (HOUR, Some("paid:101")));
    eq!(unique.get_unique_key(), Some("doc:1"));
    let template = event();
    eq!(template.clone().json_text("1").event_id() == template.clone().json_text("2").event_id(), false);
    let _: fn(EnqueueError) -> (Option<Uuid>, u64) = |error| match error {
        EnqueueError::AmbiguousId { id, .. } => (Some(id), 0),
        EnqueueError::PartlyInserted { inserted, expected, .. } => (None, expected - inserted),
        _ => (None, 0),
    };

    let attributes = [
        ("outbox-id", "01980000-0000-7000-8000-000000000001"),
        ("outbox-seq", "42"),
        ("outbox-queue", "default"),
        ("outbox-aggregate-type", "Order"),
        ("outbox-aggregate-id", "101"),
        ("outbox-created-at", "2026-01-02T03:04:05.678Z"),
    ];
    eq!(EventMeta::from_pubsub(attributes)?.position(), 42_i64);
    let copy = EventMeta::from_pubsub(attributes.into_iter().chain([("x-outbox-original-seq", "7")]))?;
    eq!((copy.seq, copy.position()), (42, 7));
    Ok(())
}
