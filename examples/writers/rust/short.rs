//! A minimal sqlx producer.

use outbox_schema::{EnqueueError, Enqueued, NewEvent, enqueue};

pub(crate) async fn place_order(
    tx: &mut sqlx::PgTransaction<'_>,
    id: &str,
    total_cents: i64,
) -> Result<Enqueued, EnqueueError> {
    sqlx::query("INSERT INTO orders (id, total_cents) VALUES ($1, $2)")
        .bind(id)
        .bind(total_cents)
        .execute(&mut **tx)
        .await?;
    let event = NewEvent::new("Order", id)
        .event_type("OrderCreated")
        .idempotency_key(format!("shop:order:{id}:created"))
        .json(&serde_json::json!({ "total_cents": total_cents }))?;
    enqueue(tx, event).await // The event commits with the caller's transaction.
}
