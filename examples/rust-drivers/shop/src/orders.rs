use outbox_schema::NewEvent;
use sqlx::PgPool;

#[derive(serde::Serialize, serde::Deserialize)]
pub struct OrderCreated {
    pub total_cents: i64,
}

pub async fn place_order(pool: &PgPool, id: &str, total_cents: i64) -> anyhow::Result<()> {
    let mut tx = pool.begin().await?;
    let insert = sqlx::query("INSERT INTO orders (id, total_cents) VALUES ($1, $2)");
    insert.bind(id).bind(total_cents).execute(&mut *tx).await?;
    let event = NewEvent::new("Order", id).event_type("OrderCreated").json(&OrderCreated { total_cents })?;
    crate::outbox::enqueue(&mut tx, event).await?;
    Ok(tx.commit().await?)
}
