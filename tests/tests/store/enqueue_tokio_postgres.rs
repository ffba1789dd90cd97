//! Tests that enqueueing through tokio-postgres behaves like sqlx and needs the same privileges, on each
//! PostgreSQL test server.

use std::time::Duration;

use outbox_schema::tokio_postgres::{Outbox, enqueue, enqueue_all, id_for_key};
use outbox_schema::{EnqueueError, Enqueued, NewEvent};
use outbox_tests::postgres::shared;
use sqlx::AssertSqlSafe;
use tokio_postgres::{Client, NoTls};

use crate::enqueue::{Database, database};

/// Connects as the INSERT-only producer role, and creates an `orders` table that it can write to.
async fn client(db: &mut Database) -> Client {
    let (client, connection) = tokio_postgres::connect(&db.url, NoTls).await.unwrap();
    tokio::spawn(connection);
    sqlx::raw_sql("CREATE TABLE IF NOT EXISTS public.orders (id text PRIMARY KEY); GRANT INSERT ON public.orders TO PUBLIC")
        .execute(&mut db.owner)
        .await
        .unwrap();
    client
}

#[tokio::test]
async fn every_field_is_stored_by_a_role_that_may_only_insert() {
    let mut db = database(shared(), "public").await;
    let client = client(&mut db).await;
    let event = || {
        NewEvent::new("Order", "101")
            .event_type("OrderCreated")
            .json_text("{\"total\": 1.0,  \"note\": \"ü\"}")
            .content_type("application/vnd.order+json")
            .header("traceparent", "00-1-2-01")
            .header("quoted", "a\"b\\c")
            .destination("orders.created")
            .queue("orders")
            .max_retries(2)
            .priority(-3)
            .delay(Duration::from_secs(3600))
    };
    enqueue(&client, event()).await.unwrap();
    outbox_schema::enqueue(&mut db.producer, event()).await.unwrap();
    enqueue(&client, NewEvent::new("Order", "101").bytes([0, 0xff, b'\''])).await.unwrap();
    outbox_schema::enqueue(&mut db.producer, NewEvent::new("Order", "101").bytes([0, 0xff, b'\'']))
        .await
        .unwrap();
    // Both drivers must write identical rows, except for ids, sequence numbers and timestamps.
    let rows = db
        .column(
            "SELECT (to_jsonb(t) - '{id,seq,created_at,updated_at,available_at}'::text[])::text || payload::text ||
                 (available_at - created_at BETWEEN '1 hour' AND '1 hour 1 minute')::text
             FROM outbox_tasks t WHERE payload IS NOT NULL
             UNION ALL SELECT (to_jsonb(t) - '{id,seq,created_at,updated_at}'::text[])::text
             FROM outbox_tasks t WHERE payload IS NULL",
        )
        .await;
    assert_eq!(rows.len(), 4);
    assert_eq!((&rows[0], &rows[2]), (&rows[1], &rows[3]));
    assert!(rows[0].ends_with("{\"total\": 1.0,  \"note\": \"ü\"}true"), "{}", rows[0]);
}

#[tokio::test]
async fn an_event_commits_and_rolls_back_with_the_business_row() {
    let mut db = database(shared(), "public").await;
    let mut client = client(&mut db).await;
    for (order, commits) in [("kept", true), ("gone", false)] {
        let tx = client.transaction().await.unwrap();
        tx.execute("INSERT INTO orders (id) VALUES ($1)", &[&order]).await.unwrap();
        let event = NewEvent::new("Order", order);
        let id = event.event_id().unwrap();
        assert_eq!(enqueue(&tx, event).await.unwrap(), Enqueued::Inserted(id));
        enqueue_all(&tx, [NewEvent::new("Order", order)]).await.unwrap();
        if commits { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
    }
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks").await, ["kept", "kept"]);
    assert_eq!(db.column("SELECT id FROM orders").await, ["kept"]);
}

#[tokio::test]
async fn an_idempotency_key_inserts_once() {
    let mut db = database(shared(), "public").await;
    let mut client = client(&mut db).await;
    let keyed = || NewEvent::new("Invoice", "1").idempotency_key("invoice:1:send");
    let first = enqueue(&client, keyed()).await.unwrap();
    let tx = client.transaction().await.unwrap();
    assert_eq!(enqueue(&tx, keyed()).await.unwrap(), Enqueued::Duplicate(first.id()));
    // The previous call must not have aborted the transaction.
    enqueue(&tx, NewEvent::new("Invoice", "2")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks ORDER BY seq").await, ["1", "2"]);
}

#[tokio::test]
async fn a_batch_preserves_order_and_reports_duplicates() {
    let mut db = database(shared(), "public").await;
    let client = client(&mut db).await;
    let keyed = |key: &str| NewEvent::new("Order", "keyed").idempotency_key(key);
    let plain: Vec<NewEvent> = (0..2500).map(|n| NewEvent::new("Order", n.to_string())).collect();
    let expected: Vec<_> = plain.iter().map(|event| Enqueued::Inserted(event.event_id().unwrap())).collect();
    // The INSERT privilege is sufficient for a batch without idempotency keys.
    assert_eq!(enqueue_all(&client, plain).await.unwrap(), expected);

    let events = || [keyed("new"), NewEvent::new("Order", "last"), keyed("new")];
    let error = enqueue_all(&client, events()).await.unwrap_err();
    assert!(matches!(error, EnqueueError::TokioPostgres(_)));
    assert!(error.to_string().contains("permission denied"), "{error}");
    let role: String = client.query_one("SELECT current_user::text", &[]).await.unwrap().get(0);
    let grant = format!("GRANT SELECT (id) ON outbox_tasks TO {role}");
    sqlx::raw_sql(AssertSqlSafe(grant)).execute(&mut db.owner).await.unwrap();
    let batch = events();
    let new = id_for_key(&client, "default", "new").await.unwrap();
    let ids = [new, batch[1].event_id().unwrap(), new];
    let enqueued = enqueue_all(&client, batch).await.unwrap();
    let duplicates: Vec<bool> = enqueued.iter().map(|one| one.is_duplicate()).collect();
    assert_eq!(duplicates, [false, false, true]);
    assert!(enqueued.iter().map(|one| one.id()).eq(ids));

    let mut in_order: Vec<String> = (0..2500).map(|n| n.to_string()).collect();
    in_order.extend(["keyed".to_owned(), "last".to_owned()]);
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks ORDER BY seq").await, in_order);
}

#[tokio::test]
async fn limits_are_checked_before_anything_is_sent() {
    let mut db = database(shared(), "public").await;
    let mut client = client(&mut db).await;
    let tx = client.transaction().await.unwrap();
    let events = [NewEvent::new("Order", "1"), NewEvent::new("Order", "")];
    let error = enqueue_all(&tx, events).await.unwrap_err();
    assert_eq!(error.to_string(), "aggregate_id: must not be empty");
    let error = enqueue(&tx, NewEvent::new("Order", "1").json_text("{")).await.unwrap_err();
    assert!(error.to_string().starts_with("payload: not valid JSON: "), "{error}");
    enqueue(&tx, NewEvent::new("Order", "good")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks").await, ["good"]);
}

#[tokio::test]
async fn any_schema_name_is_supported() {
    let mut db = database(shared(), "my \"out box").await;
    let client = client(&mut db).await;
    let outbox = Outbox::in_schema("my \"out box").unwrap();
    outbox.enqueue(&client, NewEvent::new("Order", "1")).await.unwrap();
    outbox.enqueue_all(&client, [NewEvent::new("Order", "2")]).await.unwrap();
    let rows = db.column("SELECT aggregate_id FROM \"my \"\"out box\".outbox_tasks ORDER BY seq").await;
    assert_eq!(rows, ["1", "2"]);
    let error = enqueue(&client, NewEvent::new("Order", "3")).await.unwrap_err();
    assert!(error.to_string().contains("does not exist"), "{error}");
    assert!(Outbox::in_schema("").is_err());
}

#[tokio::test]
async fn enqueueing_works_in_a_spawned_task() {
    let mut db = database(shared(), "public").await;
    let mut client = client(&mut db).await;
    let enqueueing = async move {
        let tx = client.transaction().await.unwrap();
        enqueue(&tx, NewEvent::new("Order", "1")).await.unwrap();
        enqueue_all(&tx, vec![NewEvent::new("Order", "1")]).await.unwrap();
        tx.commit().await.unwrap();
    };
    tokio::spawn(enqueueing).await.unwrap();
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks").await, ["1", "1"]);
}
