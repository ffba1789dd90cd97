//! Tests enqueueing through sqlx on a SQLite database created by the real migrations.
#![cfg(feature = "_sqlite")]

use std::time::Duration;

use outbox_schema::{EnqueueStatement, Enqueued, NewEvent, Outbox, enqueue, enqueue_all, id_for_key};
use sqlx::{Connection, Row, SqliteConnection};

const MIGRATIONS: [&str; 3] = [
    include_str!("../../../migrations/sqlite/0001_outbox.sql"),
    include_str!("../../../migrations/sqlite/0002_insert_guard.sql"),
    include_str!("../../../migrations/sqlite/0024_identity.sql"),
];

async fn database() -> SqliteConnection {
    let mut connection = SqliteConnection::connect("sqlite::memory:").await.unwrap();
    for migration in MIGRATIONS {
        sqlx::raw_sql(migration).execute(&mut connection).await.unwrap();
    }
    connection
}

async fn count(connection: &mut SqliteConnection) -> i64 {
    sqlx::query_scalar("SELECT count(*) FROM outbox_tasks").fetch_one(connection).await.unwrap()
}

#[tokio::test]
async fn every_field_is_stored() {
    let mut connection = database().await;
    let event = NewEvent::new("Order", "101")
        .event_type("OrderCreated")
        .json_text("{\"total\": 1.0,  \"note\": \"ü\"}")
        .content_type("application/vnd.order+json")
        .header("traceparent", "00-1-2-01")
        .header("quoted", "a\"b\\c")
        .header("traceparent", "00-3-4-01")
        .destination("orders.created")
        .queue("orders")
        .max_retries(2)
        .priority(-3);
    let id = event.event_id().unwrap();
    let mut tx = connection.begin().await.unwrap();
    assert_eq!(enqueue(&mut tx, event).await.unwrap(), Enqueued::Inserted(id));
    tx.commit().await.unwrap();

    let row = sqlx::query("SELECT *, typeof(payload) AS kind FROM outbox_tasks")
        .fetch_one(&mut connection)
        .await
        .unwrap();
    assert_eq!(row.get::<String, _>("id"), id.to_string());
    assert_eq!(row.get::<String, _>("aggregate_type"), "Order");
    assert_eq!(row.get::<String, _>("aggregate_id"), "101");
    assert_eq!(row.get::<String, _>("event_type"), "OrderCreated");
    assert_eq!(row.get::<String, _>("payload"), "{\"total\": 1.0,  \"note\": \"ü\"}");
    assert_eq!(row.get::<String, _>("kind"), "text");
    assert_eq!(row.get::<String, _>("content_type"), "application/vnd.order+json");
    assert_eq!(row.get::<String, _>("headers"), r#"{"traceparent":"00-3-4-01","quoted":"a\"b\\c"}"#);
    assert_eq!(row.get::<String, _>("destination"), "orders.created");
    assert_eq!(row.get::<String, _>("queue"), "orders");
    assert_eq!(row.get::<i64, _>("max_retries"), 2);
    assert_eq!(row.get::<i64, _>("priority"), -3);
    assert_eq!(row.get::<String, _>("status"), "PENDING");
    assert_eq!(row.get::<Option<i64>, _>("available_at"), None);
}

#[tokio::test]
async fn a_rolled_back_event_leaves_no_row() {
    let mut connection = database().await;
    let mut tx = connection.begin().await.unwrap();
    enqueue(&mut tx, NewEvent::new("Order", "101")).await.unwrap();
    tx.rollback().await.unwrap();
    assert_eq!(count(&mut connection).await, 0);
}

#[tokio::test]
async fn payloads_are_stored_as_text_blob_or_null() {
    let mut connection = database().await;
    let bytes = vec![0, 0xff, b'\'', 0];
    let events = [
        NewEvent::new("Order", "1").json("text").unwrap(),
        NewEvent::new("Order", "2").bytes(bytes.clone()),
        NewEvent::new("Order", "3"),
    ];
    enqueue_all(&mut connection, events).await.unwrap();
    let rows = sqlx::query(
        "SELECT typeof(payload) AS kind, CAST(payload AS BLOB) AS payload FROM outbox_tasks ORDER BY seq",
    )
    .fetch_all(&mut connection)
    .await
    .unwrap();
    let stored: Vec<(String, Option<Vec<u8>>)> =
        rows.iter().map(|row| (row.get("kind"), row.get("payload"))).collect();
    let expected = [("text", Some(b"\"text\"".to_vec())), ("blob", Some(bytes)), ("null", None)];
    assert_eq!(stored, expected.map(|(kind, payload)| (kind.to_owned(), payload)));
}

#[tokio::test]
async fn delays_use_the_database_clock() {
    let mut connection = database().await;
    // SQLite delays are rounded up to a whole millisecond.
    let delay = Duration::from_millis(3_599_999) + Duration::from_micros(1);
    enqueue(&mut connection, NewEvent::new("Order", "1").delay(delay)).await.unwrap();
    let after: i64 = sqlx::query_scalar("SELECT available_at - created_at FROM outbox_tasks")
        .fetch_one(&mut connection)
        .await
        .unwrap();
    assert_eq!(after, 3_600_000);
}

#[tokio::test]
async fn an_idempotency_key_inserts_once() {
    let mut connection = database().await;
    let event =
        |total: i32| NewEvent::new("Invoice", "123").idempotency_key("invoice:123:send-email").json(&total);
    let first = enqueue(&mut connection, event(1).unwrap()).await.unwrap();
    let again = enqueue(&mut connection, event(2).unwrap()).await.unwrap();
    assert_eq!(again, Enqueued::Duplicate(first.id()));
    assert!(!first.is_duplicate());
    let payloads: Vec<String> =
        sqlx::query_scalar("SELECT payload FROM outbox_tasks").fetch_all(&mut connection).await.unwrap();
    assert_eq!(payloads, ["1"]);
}

#[tokio::test]
async fn a_large_batch_preserves_order_and_reports_duplicates() {
    let mut connection = database().await;
    let keyed = |key: &str| NewEvent::new("Order", "keyed").idempotency_key(key);
    let old = enqueue(&mut connection, keyed("old")).await.unwrap().id();
    let new = id_for_key(&mut connection, "default", "new").await.unwrap();

    let mut events: Vec<NewEvent> = (0..2500).map(|n| NewEvent::new("Order", n.to_string())).collect();
    events.insert(1, keyed("new"));
    events.insert(2, keyed("old"));
    events.insert(3, keyed("new"));
    let expected: Vec<Enqueued> = events
        .iter()
        .enumerate()
        .map(|(position, event)| match position {
            1 => Enqueued::Inserted(new),
            2 => Enqueued::Duplicate(old),
            3 => Enqueued::Duplicate(new),
            _ => Enqueued::Inserted(event.event_id().unwrap()),
        })
        .collect();
    let mut tx = connection.begin().await.unwrap();
    assert_eq!(enqueue_all(&mut tx, events).await.unwrap(), expected);
    tx.commit().await.unwrap();
    let stored: Vec<String> = sqlx::query_scalar("SELECT id FROM outbox_tasks ORDER BY seq")
        .fetch_all(&mut connection)
        .await
        .unwrap();
    let mut in_order: Vec<String> =
        expected.iter().filter(|one| !one.is_duplicate()).map(|one| one.id().to_string()).collect();
    in_order.insert(0, old.to_string());
    assert_eq!(stored, in_order);
}

#[tokio::test]
async fn one_invalid_event_rejects_the_whole_batch() {
    let mut connection = database().await;
    let events = [NewEvent::new("Order", "1"), NewEvent::new("Order", "")];
    let error = enqueue_all(&mut connection, events).await.unwrap_err();
    assert_eq!(error.to_string(), "aggregate_id: must not be empty");
    assert_eq!(count(&mut connection).await, 0);
    assert_eq!(enqueue_all(&mut connection, []).await.unwrap(), []);
}

#[tokio::test]
async fn the_outbox_may_be_in_an_attached_database() {
    let mut connection = SqliteConnection::connect("sqlite::memory:").await.unwrap();
    sqlx::raw_sql("ATTACH ':memory:' AS \"my \"\"box\"").execute(&mut connection).await.unwrap();
    sqlx::raw_sql(
        "CREATE TABLE \"my \"\"box\".outbox_tasks (id TEXT UNIQUE, queue, aggregate_type, aggregate_id, event_type, \
         payload, content_type, headers, destination, max_retries, priority, available_at)",
    )
    .execute(&mut connection)
    .await
    .unwrap();
    let outbox = Outbox::in_schema("my \"box").unwrap();
    outbox.enqueue(&mut connection, NewEvent::new("Order", "1")).await.unwrap();
    outbox.enqueue_all(&mut connection, [NewEvent::new("Order", "2")]).await.unwrap();
    let rows: i64 = sqlx::query_scalar("SELECT count(*) FROM \"my \"\"box\".outbox_tasks")
        .fetch_one(&mut connection)
        .await
        .unwrap();
    assert_eq!(rows, 2);
    assert!(Outbox::in_schema("").is_err());
    assert!(Outbox::in_schema(&"x".repeat(64)).is_err());
}

#[tokio::test]
async fn enqueueing_works_in_a_spawned_task() {
    let mut connection = database().await;
    let enqueueing = async move {
        let mut tx = connection.begin().await.unwrap();
        enqueue(&mut tx, NewEvent::new("Order", "1")).await.unwrap();
        enqueue(&mut *tx, NewEvent::new("Order", "1")).await.unwrap();
        enqueue_all(&mut tx, vec![NewEvent::new("Order", "1")]).await.unwrap();
        tx.commit().await.unwrap();
        count(&mut connection).await
    };
    assert_eq!(tokio::spawn(enqueueing).await.unwrap(), 3);
}

#[tokio::test]
async fn a_statement_stores_the_same_row_as_enqueue() {
    const ROW: &str = "SELECT json_array(id, queue, aggregate_type, aggregate_id, event_type, quote(payload),
        content_type, headers, destination, max_retries, priority, round((available_at - created_at) / 3.6e6))
        FROM outbox_tasks";
    let plain = || NewEvent::new("Order", "007").id(uuid::Uuid::from_u128(1));
    let full = || {
        let event =
            plain().queue("q").event_type("Paid").json_text("1.50").content_type("a/b").destination("d");
        event.header("a", "1").max_retries(3).priority(-4).delay(Duration::from_secs(3600))
    };
    let events: [&dyn Fn() -> NewEvent; 4] =
        [&full, &plain, &|| plain().bytes([0, 0xff]), &|| plain().bytes([])];
    for event in events {
        let (mut built_in, mut other) = (database().await, database().await);
        let statement = EnqueueStatement::sqlite(event()).unwrap().in_schema("main").unwrap();
        assert!(statement.sql().contains(r#"INTO "main".outbox_tasks"#), "{statement:?}");
        // The second round is a duplicate.
        for _ in 0..2 {
            let mut query = sqlx::query(sqlx::AssertSqlSafe(statement.sql()));
            for text in statement.text_parameters() {
                query = query.bind(text);
            }
            let result = query.bind(statement.binary_parameter()).execute(&mut other).await.unwrap();
            let expected = enqueue(&mut built_in, event()).await.unwrap();
            assert_eq!(statement.outcome(result.rows_affected()).is_duplicate(), expected.is_duplicate());
        }
        let row = || sqlx::query_scalar::<_, String>(ROW);
        assert_eq!(row().fetch_one(&mut other).await.unwrap(), row().fetch_one(&mut built_in).await.unwrap());
    }
}

#[tokio::test]
async fn batches_of_any_size_share_a_few_cached_statements() {
    let mut connection = database().await;
    let mut ids = Vec::new();
    for size in [1, 16, 2, 83, 17, 250, 84, 1000, 251] {
        let events = (0..size).map(|_| NewEvent::new("Order", "1"));
        let enqueued = enqueue_all(&mut connection, events).await.unwrap();
        ids.extend(enqueued.iter().map(|one| one.id().to_string()));
    }
    assert_eq!(connection.cached_statements_size(), 5);
    let stored = sqlx::query_scalar::<_, String>("SELECT id FROM outbox_tasks ORDER BY seq");
    assert_eq!(stored.fetch_all(&mut connection).await.unwrap(), ids);
}
