mod orders;
mod outbox;
#[cfg(test)]
mod tests;
mod webhook;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = sqlx::PgPool::connect(&std::env::var("DATABASE_URL")?).await?;
    sqlx::migrate!().run(&pool).await?;
    if let Some(id) = std::env::args().nth(1) {
        orders::place_order(&pool, &id, 4200).await?;
    }

    let events = axum::Router::new().route("/events", axum::routing::post(webhook::receive)).with_state(pool);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:8081").await?;
    println!("listening on {}", listener.local_addr()?);
    Ok(axum::serve(listener, events).await?)
}
