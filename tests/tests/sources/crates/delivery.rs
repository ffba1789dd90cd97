//! Follows events from `outbox-schema` through a relay, with the code of `docs/rust.md`.

#[path = "../../../../examples/writers/rust/mysql_consumer.rs"]
mod billing;
#[path = "../../../../examples/writers/rust/mysql_producer.rs"]
mod shop;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use outbox_schema::{NewEvent, enqueue_all};
use outbox_sinks::scripted::Delivery;
use outbox_tests::fixture::Engine;
use outbox_tests::mysql::{execute, shared};
use processed_events::EventMeta;
use sqlx::MySqlPool;
use tokio::net::TcpListener;

use crate::setup::Setup;

const ORDERS: &str = include_str!("../../../../examples/writers/orders-mysql.sql");

/// Serves the consumer. Its first response is an error although it has committed, so the relay sends that event again.
async fn serve(listener: TcpListener, pool: MySqlPool, received: Arc<Mutex<Vec<EventMeta>>>) -> Result<()> {
    let receive = async move |headers: HeaderMap, body: Bytes| {
        let meta = EventMeta::from_http(&headers).unwrap();
        billing::create_invoice(&pool, &meta, &body).await.unwrap();
        let mut received = received.lock().unwrap();
        received.push(meta);
        if received.len() == 1 { StatusCode::BAD_GATEWAY } else { StatusCode::NO_CONTENT }
    };
    Ok(axum::serve(listener, axum::Router::new().route("/", axum::routing::post(receive))).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_that_is_delivered_twice_gets_one_invoice() -> Result<()> {
    let consumer = MySqlPool::connect(&shared().url(&shared().create_database().await?)).await?;
    execute(&mut *consumer.acquire().await?, "CREATE TABLE invoices (order_id TEXT, cents BIGINT)").await?;
    billing::create_table(&consumer).await?;
    let (listener, received) = (TcpListener::bind("127.0.0.1:0").await?, Arc::default());
    let settings = format!(
        "retry.initial = \"10ms\"\n[sinks.billing]\ntype = \"http\"\nurl = \"http://{}/\"\nallow_private_addresses = true",
        listener.local_addr()?
    );
    tokio::spawn(serve(listener, consumer.clone(), Arc::clone(&received)));
    let mut setup = Setup::new(Engine::Sqlite, &settings).await?;
    setup.set("OUTBOX_QUEUES__DEFAULT__SINK", "billing".to_owned());

    let application = MySqlPool::connect(&shared().url(&setup.database)).await?;
    setup.execute(&format!("{ORDERS} RENAME TABLE outbox_tasks TO missing")).await?;
    assert!(shop::place_order(&application, "100", 1).await.is_err());
    setup.execute("RENAME TABLE missing TO outbox_tasks").await?;
    shop::place_order(&application, "101", 4200).await?;
    let relay = setup.store.relay("relay")?;
    setup.until_empty(&relay).await?;

    let orders: Vec<(String, i64)> = sqlx::query_as("SELECT * FROM orders").fetch_all(&application).await?;
    let invoices: Vec<(String, i64)> = sqlx::query_as("SELECT * FROM invoices").fetch_all(&consumer).await?;
    assert_eq!((&orders, &invoices), (&vec![("101".to_owned(), 4200)], &orders));
    let ids: Vec<_> = received.lock().unwrap().iter().map(|meta| meta.id).collect();
    assert!(ids.len() >= 2 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_relay_treats_enqueued_rows_like_those_of_a_store() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "[queues.mail]\nworkers = true").await?;
    let order = || NewEvent::new("Order", "1");
    let unique_job = || NewEvent::keyless().queue("mail").event_type("digest").unique_key("7");
    let events = [
        order().json_text(" 1").idempotency_key("paid"),
        order().bytes(*b"1"),
        order().bytes([]),
        order(),
        order().json_text("2").idempotency_key("paid"),
        order().json_text("3").delay(Duration::from_hours(1)),
        unique_job(),
    ];
    let outcomes = enqueue_all(setup.application.mysql(), events).await?;
    setup.succeeds(&["run", "--once"]).await?;

    let delivered = setup.sink.delivered();
    assert!(delivered.iter().map(|event| event.id).eq(outcomes[..4].iter().map(|outcome| outcome.id())));
    let bodies: Vec<_> = delivered.iter().map(Delivery::body).collect();
    assert_eq!(bodies, [Some(b" 1".to_vec()), Some(b"1".to_vec()), Some(vec![]), None]);
    assert_eq!(setup.stored("content_type = 'application/octet-stream'").await?, 2);
    // A unique job is merged only if it has a time.
    assert_eq!(setup.stored("available_at IS NOT NULL AND status = 'PENDING'").await?, 2);
    Ok(())
}
