//! A producer and a consumer that use the functions of the `sqlx_postgres` module.

use anyhow::Result;
use outbox_schema::NewEvent;
use sqlx::PgPool;

use crate::sqlx_postgres::{enqueue, once};

/// The producer commits the order and its event together.
pub async fn place_order(pool: &PgPool, order_id: &str) -> Result<()> {
    let mut tx = pool.begin().await?;
    sqlx::query("INSERT INTO orders (id) VALUES ($1)").bind(order_id).execute(&mut *tx).await?;
    enqueue(&mut tx, NewEvent::new("Order", order_id).event_type("OrderCreated").json_text("{}")).await?;
    Ok(tx.commit().await?)
}

/// The consumer commits the event's id and its effect together.
pub async fn count_order(pool: &PgPool, event_id: &str) -> Result<()> {
    let mut tx = pool.begin().await?;
    if once(&mut tx, "totals", event_id).await?.is_first() {
        sqlx::query("UPDATE totals SET orders = orders + 1").execute(&mut *tx).await?;
    }
    Ok(tx.commit().await?)
}
