//! Tests the producer in short.rs. scripts/check-drivers runs this in a project with the dependencies of docs/rust.md.

mod short;

use short::place_order;

#[sqlx::test]
async fn placing_an_order_enqueues_one_event(pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
    outbox_testing::create_tables(&pool).await?;

    let mut tx = pool.begin().await?;
    place_order(&mut tx, "101", 4200).await?;
    tx.commit().await?;

    let events = outbox_testing::enqueued(&pool).await?;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].get_event_type(), Some("OrderCreated"));
    assert_eq!(events[0].get_json::<serde_json::Value>()?["total_cents"], 4200);
    Ok(())
}
