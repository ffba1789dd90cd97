//! Applies each event once on MySQL. `docs/rust.md` links to this code.

use processed_events::{EventMeta, ProcessedEvents, once};
use sqlx::MySqlPool;

#[derive(serde::Deserialize)]
struct OrderCreated {
    total_cents: i64,
}

/// Call this at startup.
pub(crate) async fn create_table(pool: &MySqlPool) -> anyhow::Result<()> {
    Ok(ProcessedEvents::default().migrate(&mut pool.acquire().await?).await?)
}

/// Acknowledge the message only if this succeeds.
pub(crate) async fn create_invoice(pool: &MySqlPool, meta: &EventMeta, body: &[u8]) -> anyhow::Result<()> {
    let order: OrderCreated = serde_json::from_slice(body)?;
    let mut tx = pool.begin().await?;
    if once(&mut tx, "billing", meta.qualified_id()).await?.is_first() {
        let insert = sqlx::query("INSERT INTO invoices (order_id, cents) VALUES (?, ?)");
        insert.bind(&meta.aggregate_id).bind(order.total_cents).execute(&mut *tx).await?;
    }
    Ok(tx.commit().await?)
}
