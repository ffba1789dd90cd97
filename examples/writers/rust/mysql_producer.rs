//! Writes an order and its event in one transaction on MySQL. `docs/rust.md` links to this code.

use outbox_schema::{NewEvent, enqueue};
use sqlx::MySqlPool;

pub(crate) async fn place_order(pool: &MySqlPool, id: &str, total_cents: i64) -> anyhow::Result<()> {
    let mut tx = pool.begin().await?;
    let insert = sqlx::query("INSERT INTO orders (id, total_cents) VALUES (?, ?)");
    insert.bind(id).bind(total_cents).execute(&mut *tx).await?;
    let payload = serde_json::json!({ "total_cents": total_cents });
    // After an error, `?` drops the transaction, which rolls the order back.
    enqueue(&mut tx, NewEvent::new("Order", id).event_type("OrderCreated").json(&payload)?).await?;
    Ok(tx.commit().await?)
}
