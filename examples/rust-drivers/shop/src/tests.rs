#[sqlx::test]
async fn placing_an_order_enqueues_one_event(pool: sqlx::PgPool) -> anyhow::Result<()> {
    crate::orders::place_order(&pool, "101", 4200).await?;

    let sql = "SELECT aggregate_id, event_type, CAST(payload AS text) FROM outbox_tasks ORDER BY seq";
    let events: Vec<(String, String, String)> = sqlx::query_as(sql).fetch_all(&pool).await?;
    assert_eq!(events, [("101".into(), "OrderCreated".into(), r#"{"total_cents":4200}"#.into())]);
    Ok(())
}
