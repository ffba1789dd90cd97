use axum::http::{HeaderMap, StatusCode};
use axum::{body::Bytes, extract::State};
use processed_events::EventMeta;
use sqlx::PgPool;

pub async fn receive(State(pool): State<PgPool>, headers: HeaderMap, body: Bytes) -> StatusCode {
    let Ok(meta) = EventMeta::from_http(&headers) else { return StatusCode::BAD_REQUEST };
    if let Err(error) = apply(&pool, &meta, &body).await {
        eprintln!("cannot apply event {}: {error:#}", meta.id);
        return StatusCode::INTERNAL_SERVER_ERROR; // The relay retries the event.
    }
    StatusCode::NO_CONTENT
}

async fn apply(pool: &PgPool, meta: &EventMeta, body: &[u8]) -> anyhow::Result<()> {
    if meta.event_type.as_deref() != Some("OrderCreated") {
        return Ok(());
    }
    let order: crate::orders::OrderCreated = serde_json::from_slice(body)?;
    let mut tx = pool.begin().await?;
    if crate::outbox::once(&mut tx, "billing", &meta.qualified_id()).await?.is_first() {
        let insert = sqlx::query("INSERT INTO invoices (order_id, cents) VALUES ($1, $2)");
        insert.bind(&meta.aggregate_id).bind(order.total_cents).execute(&mut *tx).await?;
    }
    Ok(tx.commit().await?)
}
