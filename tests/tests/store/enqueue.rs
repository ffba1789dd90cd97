//! Tests the rows that `outbox-schema` writes through sqlx and the privileges it needs, on PostgreSQL.

use std::time::Duration;

use outbox_postgres::migrations_sql;
use outbox_schema::{Enqueued, NewEvent, Outbox, enqueue, enqueue_all, id_for_key};
use outbox_tests::postgres::{Postgres, shared};
use sqlx::{AssertSqlSafe, Connection, PgConnection, Row};

/// A database with an outbox. The `producer` connection uses a role that has only the INSERT privilege.
pub(crate) struct Database {
    pub(crate) owner: PgConnection,
    pub(crate) producer: PgConnection,
    /// The connection URL for the producer role.
    pub(crate) url: String,
}

pub(crate) async fn database(server: &Postgres, schema: &str) -> Database {
    let url = server.create_database().await.unwrap();
    let mut owner = PgConnection::connect(&url).await.unwrap();
    let quoted = format!("\"{}\"", schema.replace('"', "\"\""));
    let role = format!("producer_of_{}", url.rsplit('/').next().unwrap());
    let setup = format!(
        "CREATE SCHEMA IF NOT EXISTS {quoted}; {}; CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA {quoted} TO {role};
         GRANT INSERT ON {quoted}.outbox_tasks TO {role}",
        migrations_sql(schema).unwrap()
    );
    sqlx::raw_sql(AssertSqlSafe(setup)).execute(&mut owner).await.unwrap();
    let url = url.replace("postgres@", &format!("{role}@"));
    let producer = PgConnection::connect(&url).await.unwrap();
    Database { owner, producer, url }
}

impl Database {
    pub(crate) async fn column(&mut self, select: &'static str) -> Vec<String> {
        sqlx::query_scalar(select).fetch_all(&mut self.owner).await.unwrap()
    }
}

#[tokio::test]
async fn every_field_is_stored_by_a_role_that_may_only_insert() {
    let mut db = database(shared(), "public").await;
    let event = NewEvent::new("Order", "101")
        .event_type("OrderCreated")
        .json_text("{\"total\": 1.0,  \"note\": \"ü\"}")
        .content_type("application/vnd.order+json")
        .header("traceparent", "00-1-2-01")
        .header("quoted", "a\"b\\c")
        .destination("orders.created")
        .queue("orders")
        .max_retries(2)
        .priority(-3);
    let id = event.event_id().unwrap();
    let mut tx = db.producer.begin().await.unwrap();
    assert_eq!(enqueue(&mut tx, event).await.unwrap(), Enqueued::Inserted(id));
    tx.commit().await.unwrap();

    let row = sqlx::query(
        "SELECT *, payload::text AS json, headers::text AS head, status::text AS state FROM outbox_tasks",
    )
    .fetch_one(&mut db.owner)
    .await
    .unwrap();
    assert_eq!(row.get::<uuid::Uuid, _>("id"), id);
    assert_eq!(row.get::<String, _>("aggregate_type"), "Order");
    assert_eq!(row.get::<String, _>("aggregate_id"), "101");
    assert_eq!(row.get::<String, _>("event_type"), "OrderCreated");
    // The payload is stored byte for byte, including whitespace.
    assert_eq!(row.get::<String, _>("json"), "{\"total\": 1.0,  \"note\": \"ü\"}");
    assert_eq!(row.get::<Option<Vec<u8>>, _>("payload_bytes"), None);
    assert_eq!(row.get::<String, _>("content_type"), "application/vnd.order+json");
    assert_eq!(row.get::<String, _>("head"), r#"{"traceparent":"00-1-2-01","quoted":"a\"b\\c"}"#);
    assert_eq!(row.get::<String, _>("destination"), "orders.created");
    assert_eq!(row.get::<String, _>("queue"), "orders");
    assert_eq!(row.get::<i32, _>("max_retries"), 2);
    assert_eq!(row.get::<i16, _>("priority"), -3);
    assert_eq!(row.get::<String, _>("state"), "PENDING");
}

#[tokio::test]
async fn payloads_keep_their_kind() {
    let mut db = database(shared(), "public").await;
    let events = [
        NewEvent::new("Order", "1").json("text").unwrap(),
        NewEvent::new("Order", "2").bytes([0, 0xff, b'\'', 0]),
        NewEvent::new("Order", "3"),
    ];
    enqueue_all(&mut db.producer, events).await.unwrap();
    let stored = db
        .column("SELECT concat_ws('|', payload::text, encode(payload_bytes, 'hex')) FROM outbox_tasks ORDER BY seq")
        .await;
    assert_eq!(stored, ["\"text\"", "00ff2700", ""]);
}

#[tokio::test]
async fn delays_use_the_database_clock() {
    let mut db = database(shared(), "public").await;
    let mut tx = db.producer.begin().await.unwrap();
    enqueue(&mut tx, NewEvent::new("Order", "now")).await.unwrap();
    enqueue(&mut tx, NewEvent::new("Order", "later").delay(Duration::from_secs(3600))).await.unwrap();
    tx.commit().await.unwrap();
    let waits = db
        .column(
            "SELECT CASE WHEN available_at IS NULL THEN 'ready'
                 WHEN available_at - created_at BETWEEN '1 hour' AND '1 hour 1 minute' THEN 'an hour' END
             FROM outbox_tasks ORDER BY seq",
        )
        .await;
    assert_eq!(waits, ["ready", "an hour"]);
}

#[tokio::test]
async fn an_idempotency_key_inserts_once() {
    let mut db = database(shared(), "public").await;
    let event =
        |total: i32| NewEvent::new("Invoice", "1").idempotency_key("invoice:1:send").json(&total).unwrap();
    let first = enqueue(&mut db.producer, event(1)).await.unwrap();
    let mut tx = db.producer.begin().await.unwrap();
    let again = enqueue(&mut tx, event(2)).await.unwrap();
    // The previous call must not have aborted the transaction.
    enqueue(&mut tx, NewEvent::new("Invoice", "2")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(again, Enqueued::Duplicate(first.id()));
    assert_eq!(
        db.column("SELECT coalesce(payload::text, '') FROM outbox_tasks ORDER BY seq").await,
        ["1", ""]
    );
}

#[tokio::test]
async fn a_batch_fails_if_the_database_skips_unknown_rows() {
    let mut db = database(shared(), "public").await;
    let order = || NewEvent::new("Order", "101");
    let batch = [order(), order()];
    enqueue(&mut db.producer, order().id(batch[0].event_id().unwrap())).await.unwrap();
    let error = enqueue_all(&mut db.producer, batch).await.unwrap_err();
    assert!(error.to_string().starts_with("only 1 of 2 events were inserted"), "{error}");
}

/// sqlx caches statements by their text, and the two have parameters of different types.
#[tokio::test]
async fn a_statement_and_enqueue_can_share_a_connection() {
    let mut db = database(shared(), "public").await;
    let order = || NewEvent::new("Order", "101").max_retries(1);
    enqueue(&mut db.producer, order()).await.unwrap();
    let statement = outbox_schema::EnqueueStatement::postgres(order()).unwrap();
    let query = sqlx::query(AssertSqlSafe(statement.sql().to_owned()));
    let query = statement.text_parameters().fold(query, sqlx::query::Query::bind);
    let result = query.bind(statement.binary_parameter()).execute(&mut db.producer).await.unwrap();
    assert!(!statement.outcome(result.rows_affected()).is_duplicate());
}

#[tokio::test]
async fn a_batch_preserves_order_and_reports_duplicates() {
    let mut db = database(shared(), "public").await;
    let keyed = |key: &str| NewEvent::new("Order", "keyed").idempotency_key(key);
    let old = enqueue(&mut db.producer, keyed("old")).await.unwrap().id();
    let plain: Vec<NewEvent> = (0..2500).map(|n| NewEvent::new("Order", n.to_string())).collect();
    let expected: Vec<_> = plain.iter().map(|event| Enqueued::Inserted(event.event_id().unwrap())).collect();
    // The INSERT privilege is sufficient for a batch without idempotency keys.
    assert_eq!(enqueue_all(&mut db.producer, plain).await.unwrap(), expected);

    let events = || [keyed("new"), keyed("old"), keyed("new"), NewEvent::new("Order", "last")];
    let error = enqueue_all(&mut db.producer, events()).await.unwrap_err();
    assert!(error.to_string().contains("permission denied"), "{error}");
    let producer: Vec<String> =
        sqlx::query_scalar("SELECT current_user::text").fetch_all(&mut db.producer).await.unwrap();
    let grant = format!("GRANT SELECT (id) ON outbox_tasks TO {}", producer[0]);
    sqlx::raw_sql(AssertSqlSafe(grant)).execute(&mut db.owner).await.unwrap();
    let batch = events();
    let new = id_for_key(&mut db.producer, "default", "new").await.unwrap();
    let ids = [new, old, new, batch[3].event_id().unwrap()];
    let enqueued = enqueue_all(&mut db.producer, batch).await.unwrap();
    let duplicates: Vec<bool> = enqueued.iter().map(|one| one.is_duplicate()).collect();
    assert_eq!(duplicates, [false, true, true, false]);
    assert!(enqueued.iter().map(|one| one.id()).eq(ids));

    let mut in_order = vec!["keyed".to_owned()];
    in_order.extend((0..2500).map(|n| n.to_string()));
    in_order.extend(["keyed".to_owned(), "last".to_owned()]);
    assert_eq!(db.column("SELECT aggregate_id FROM outbox_tasks ORDER BY seq").await, in_order);
}

#[tokio::test]
async fn any_schema_name_is_supported() {
    let mut db = database(shared(), "my \"out box").await;
    let outbox = Outbox::in_schema("my \"out box").unwrap();
    let mut tx = db.producer.begin().await.unwrap();
    outbox.enqueue(&mut tx, NewEvent::new("Order", "1")).await.unwrap();
    outbox.enqueue_all(&mut *tx, [NewEvent::new("Order", "2")]).await.unwrap();
    tx.commit().await.unwrap();
    let rows = db.column("SELECT aggregate_id FROM \"my \"\"out box\".outbox_tasks ORDER BY seq").await;
    assert_eq!(rows, ["1", "2"]);
    let error = enqueue(&mut db.producer, NewEvent::new("Order", "3")).await.unwrap_err();
    assert!(error.to_string().contains("does not exist"), "{error}");
}

#[tokio::test]
async fn enqueueing_works_in_a_spawned_task() {
    let mut db = database(shared(), "public").await;
    let enqueueing = async move {
        let mut tx = db.producer.begin().await.unwrap();
        enqueue(&mut tx, NewEvent::new("Order", "1")).await.unwrap();
        tx.rollback().await.unwrap();
        db.column("SELECT id::text FROM outbox_tasks").await.len()
    };
    assert_eq!(tokio::spawn(enqueueing).await.unwrap(), 0);
}
