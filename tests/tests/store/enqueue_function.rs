//! Tests that the SQL function `outbox_enqueue` behaves like the `outbox-schema` crate, on PostgreSQL.

use outbox_schema::{NewEvent, Outbox, id_for_key};
use outbox_store::SchemaState;
use outbox_tests::contract::Harness;
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sqlx::{AssertSqlSafe, Connection, PgConnection, Row};
use uuid::Uuid;

use crate::enqueue::database;

/// Calls `outbox_enqueue` and returns the event's id, or `None` for a duplicate.
async fn call(connection: &mut PgConnection, arguments: &str) -> Result<Option<Uuid>, sqlx::Error> {
    let sql = format!("SELECT outbox_enqueue({arguments})");
    sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(connection).await
}

#[tokio::test]
async fn every_argument_is_stored_for_a_role_that_may_only_insert() {
    let mut db = database(shared(), "public").await;
    let id = Uuid::now_v7();
    let arguments = format!(
        "aggregate_id => '101', aggregate_type => 'Order', payload => '{{\"total\": 1.0,  \"note\": \"ü\"}}',
         event_type => 'OrderCreated', headers => '{{\"traceparent\":\"00-1-2-01\", \"quoted\":\"a\\\"b\\\\c\"}}',
         destination => 'orders.created', queue => 'orders', max_retries => 2, priority => -3,
         content_type => 'application/vnd.order+json', id => '{id}'"
    );
    assert_eq!(call(&mut db.producer, &arguments).await.unwrap(), Some(id));
    let row = sqlx::query(
        "SELECT *, payload::text AS json, headers::text AS head, status::text AS state FROM outbox_tasks",
    )
    .fetch_one(&mut db.owner)
    .await
    .unwrap();
    assert_eq!(row.get::<Uuid, _>("id"), id);
    let text = |column: &str| row.get::<String, _>(column);
    assert_eq!(text("aggregate_type"), "Order");
    assert_eq!(text("aggregate_id"), "101");
    assert_eq!(text("event_type"), "OrderCreated");
    // The payload is stored byte for byte, including whitespace.
    assert_eq!(text("json"), "{\"total\": 1.0,  \"note\": \"ü\"}");
    assert_eq!(text("content_type"), "application/vnd.order+json");
    assert_eq!(text("head"), r#"{"traceparent":"00-1-2-01", "quoted":"a\"b\\c"}"#);
    assert_eq!(text("destination"), "orders.created");
    assert_eq!(text("queue"), "orders");
    assert_eq!(text("state"), "PENDING");
    assert_eq!(row.get::<i32, _>("max_retries"), 2);
    assert_eq!(row.get::<i16, _>("priority"), -3);
    assert_eq!(row.get::<Option<Vec<u8>>, _>("payload_bytes"), None);
}

#[tokio::test]
async fn null_arguments_use_the_defaults() {
    let mut db = database(shared(), "public").await;
    call(&mut db.producer, "'Order', '1'").await.unwrap().unwrap();
    let all = "'Order', '1', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL";
    call(&mut db.producer, all).await.unwrap().unwrap();
    let rows = db
        .column(
            "SELECT concat_ws('|', event_type, payload::text, payload_bytes::text, headers::text, destination, queue,
                 available_at::text, max_retries::text, priority::text, content_type)
             FROM outbox_tasks ORDER BY seq",
        )
        .await;
    assert_eq!(rows, ["default|0", "default|0"]);
}

#[tokio::test]
async fn generated_ids_are_uuid_v7_and_use_the_server_clock() {
    let mut db = database(shared(), "public").await;
    for _ in 0..20 {
        let id = call(&mut db.producer, "'Order', '1'").await.unwrap().unwrap();
        assert_eq!((id.get_version_num(), id.get_variant()), (7, uuid::Variant::RFC4122));
    }
    let off = db
        .column(
            "SELECT id::text FROM outbox_tasks WHERE abs(extract(epoch FROM created_at) * 1000 -
                 ('x' || translate(substr(id::text, 1, 13), '-', ''))::bit(48)::bigint) > 60000",
        )
        .await;
    assert_eq!(off, [""; 0]);
}

#[tokio::test]
async fn payloads_keep_their_kind() {
    let mut db = database(shared(), "public").await;
    for payload in ["'\"text\"'", "payload_bytes => '\\x00ff2700'", "NULL", "'null'"] {
        call(&mut db.producer, &format!("'Order', '1', {payload}")).await.unwrap();
    }
    let stored = db
        .column("SELECT concat_ws('|', payload::text, encode(payload_bytes, 'hex')) FROM outbox_tasks ORDER BY seq")
        .await;
    assert_eq!(stored, ["\"text\"", "00ff2700", "", "null"]);
    let error = call(&mut db.producer, "'Order', '1', '{'").await.unwrap_err();
    assert!(error.to_string().contains("type json"), "{error}");
}

/// SQL and Rust derive the same id from an idempotency key, so they detect each other's duplicates.
#[tokio::test]
async fn idempotency_keys_produce_the_same_ids_as_the_crate() {
    let long = "k".repeat(1024);
    let vectors =
        [("default", "invoice:123:send-email"), ("mail", "ü 漢字 🦀"), ("a'b", "x\\y"), ("q", long.as_str())];
    let mut db = database(shared(), "public").await;
    for (queue, key) in vectors {
        let call = "SELECT outbox_enqueue('Invoice', '1', queue => $1, idempotency_key => $2)";
        let id: Option<Uuid> =
            sqlx::query_scalar(call).bind(queue).bind(key).fetch_one(&mut db.producer).await.unwrap();
        assert_eq!(id, Some(id_for_key(&mut db.producer, queue, key).await.unwrap()), "{queue} {key}");
        let event = NewEvent::new("Invoice", "1").queue(queue).idempotency_key(key);
        assert!(outbox_schema::enqueue(&mut db.producer, event).await.unwrap().is_duplicate(), "{key}");
    }
}

#[tokio::test]
async fn a_duplicate_returns_null_without_aborting_the_transaction() {
    let mut db = database(shared(), "public").await;
    let keyed = |payload: i32| format!("'Invoice', '1', '{payload}', idempotency_key => 'invoice:1:send'");
    let first = call(&mut db.producer, &keyed(1)).await.unwrap().unwrap();
    let mut tx = db.producer.begin().await.unwrap();
    assert_eq!(call(&mut tx, &keyed(2)).await.unwrap(), None);
    assert_eq!(call(&mut tx, &format!("'Invoice', '1', id => '{first}'")).await.unwrap(), None);
    call(&mut tx, "'Invoice', '2'").await.unwrap().unwrap();
    tx.commit().await.unwrap();
    let mut tx = db.producer.begin().await.unwrap();
    call(&mut tx, "'Invoice', '3'").await.unwrap().unwrap();
    tx.rollback().await.unwrap();
    assert_eq!(
        db.column("SELECT coalesce(payload::text, '') FROM outbox_tasks ORDER BY seq").await,
        ["1", ""]
    );
}

#[tokio::test]
async fn times_use_the_database_clock() {
    let mut db = database(shared(), "public").await;
    let mut tx = db.producer.begin().await.unwrap();
    sqlx::query("SELECT pg_sleep(0.05)").execute(&mut *tx).await.unwrap();
    for when in [
        "delay => '0'",
        "delay => '1 hour'",
        "available_at => clock_timestamp() + '1 hour'",
        "available_at => now()",
        "available_at => '-infinity'",
    ] {
        call(&mut tx, &format!("'Order', '1', {when}")).await.unwrap().unwrap();
    }
    tx.commit().await.unwrap();
    // `created_at` is the transaction's start time, so the measured delay includes the sleep.
    let waits = db
        .column(
            "SELECT CASE WHEN available_at IS NULL THEN 'ready'
                 WHEN available_at - created_at BETWEEN '1 hour 0.05 seconds' AND '1 hour 1 minute' THEN 'an hour' END
             FROM outbox_tasks ORDER BY seq",
        )
        .await;
    assert_eq!(waits, ["ready", "an hour", "an hour", "ready", "ready"]);
}

#[tokio::test]
async fn an_event_at_every_limit_is_accepted() {
    let mut db = database(shared(), "public").await;
    let arguments =
        "repeat('x', 255), repeat('x', 1024), payload_bytes => decode(repeat('00', 16777216), 'hex'),
        event_type => repeat('x', 255), queue => repeat('x', 128), destination => repeat('x', 1024),
        content_type => repeat('x', 255), idempotency_key => repeat('x', 1024), max_retries => 2147483647,
        priority => 32767, delay => '3650 days',
        headers => (SELECT json_object_agg(lpad(n::text, 255, '!#$%&''*+-.^_`|~'), repeat('x', 4096))
                    FROM generate_series(1, 64) n)";
    assert_eq!(
        call(&mut db.producer, arguments).await.unwrap(),
        Some(id_for_key(&mut db.producer, &"x".repeat(128), &"x".repeat(1024)).await.unwrap())
    );
    // An escaped backslash followed by `u0000` must not be mistaken for NUL.
    call(&mut db.producer, "'Order', '1', headers => '{\"a\": \"\\\\u0000\"}'").await.unwrap();
}

/// For limits that `outbox-schema` also enforces, the SQL function's error messages match the crate's.
#[tokio::test]
async fn errors_name_the_argument_and_give_a_hint() {
    let cases = [
        ("NULL, '1'", "aggregate_type: must not be NULL"),
        ("'Order', NULL", "aggregate_id: must not be NULL"),
        ("'', '1'", "aggregate_type: must not be empty"),
        ("repeat('é', 128), '1'", "aggregate_type: 256 bytes, at most 255 are allowed"),
        ("'Order', repeat('x', 1025)", "aggregate_id: 1025 bytes, at most 1024 are allowed"),
        ("'Order', '1', event_type => ''", "event_type: must not be empty"),
        ("'Order', '1', event_type => repeat('x', 256)", "event_type: 256 bytes, at most 255 are allowed"),
        ("'Order', '1', queue => repeat('x', 129)", "queue: 129 bytes, at most 128 are allowed"),
        ("'Order', '1', queue => E'a\\nb'", "queue: must not contain CR or LF"),
        (
            "'Order', '1', destination => repeat('x', 1025)",
            "destination: 1025 bytes, at most 1024 are allowed",
        ),
        (
            "'Order', '1', content_type => repeat('x', 256)",
            "content_type: 256 bytes, at most 255 are allowed",
        ),
        (
            "'Order', '1', idempotency_key => repeat('x', 1025)",
            "idempotency_key: 1025 bytes, at most 1024 are allowed",
        ),
        ("'Order', '1', idempotency_key => ''", "idempotency_key: must not be empty"),
        ("'Order', '1', headers => '[\"a\"]'", "headers: is a JSON array"),
        ("'Order', '1', headers => '{\"a\": 1}'", "headers: \"a\" is a JSON number"),
        ("'Order', '1', headers => '{\"a b\": \"1\"}'", "headers: \"a b\" is not a valid header name"),
        ("'Order', '1', headers => '{\"\": \"1\"}'", "headers: \"\" is not a valid header name"),
        ("'Order', '1', headers => '{\"ä\": \"1\"}'", "headers: \"ä\" is not a valid header name"),
        (
            "'Order', '1', headers => '{\"Outbox-Id\": \"1\"}'",
            "headers: \"Outbox-Id\" is reserved for the relay",
        ),
        ("'Order', '1', headers => '{\"a\": \"x\\ny\"}'", "headers: \"a\" must not contain CR or LF"),
        ("'Order', '1', headers => '{\"a\": \"\\\\\\u0000\"}'", "headers: must not contain NUL"),
        (
            "'Order', '1', headers => json_build_object(repeat('x', 256), '')",
            "headers: a name of 256 bytes, at most 255 are allowed",
        ),
        (
            "'Order', '1', headers => json_build_object('a', repeat('x', 4097))",
            "headers: \"a\" has 4097 bytes, at most 4096 are allowed",
        ),
        (
            "'Order', '1', headers => (SELECT json_object_agg('h' || n, '') FROM generate_series(1, 65) n)",
            "headers: 65 headers, at most 64 are allowed",
        ),
        ("'Order', '1', '1', payload_bytes => ''", "payload: given together with payload_bytes"),
        (
            "'Order', '1', payload_bytes => decode(repeat('00', 16777217), 'hex')",
            "payload: 16777217 bytes, at most 16777216 are allowed",
        ),
        (
            "'Order', '1', to_json(repeat('x', 16777215))",
            "payload: 16777217 bytes, at most 16777216 are allowed",
        ),
        ("'Order', '1', delay => '1 s', available_at => now()", "delay: given together with available_at"),
        ("'Order', '1', delay => '-1 s'", "delay: must not be negative"),
        ("'Order', '1', delay => '3650 days 1 s'", "delay: at most 3650 days are allowed"),
        ("'Order', '1', available_at => 'infinity'", "available_at: at most 3650 days are allowed"),
        ("'Order', '1', max_retries => -1", "max_retries: is -1, must not be negative"),
        ("'Order', '1', priority => 32768", "priority: is 32768, must be from -32768 to 32767"),
        (
            "'Order', '1', id => gen_random_uuid(), idempotency_key => 'a'",
            "id: given together with idempotency_key",
        ),
    ];
    let mut db = database(shared(), "public").await;
    for (arguments, expected) in cases {
        let error = call(&mut db.producer, arguments).await.expect_err(arguments);
        let error = error.into_database_error().expect("expected a database error");
        assert_eq!(error.message(), expected, "{arguments}");
        assert_eq!(error.code().as_deref(), Some("22023"), "{arguments}");
        let error = error.downcast_ref::<sqlx::postgres::PgDatabaseError>();
        assert!(error.hint().is_some_and(|hint| hint.ends_with('.')), "{arguments}");
    }
    assert_eq!(db.column("SELECT id::text FROM outbox_tasks").await, [""; 0]);
}

/// Any role can call `outbox_enqueue`, but the function runs with the caller's privileges.
#[tokio::test]
async fn the_caller_needs_the_insert_privilege() {
    let mut db = database(shared(), "public").await;
    let role: String =
        sqlx::query_scalar("SELECT current_user::text").fetch_one(&mut db.producer).await.unwrap();
    let revoke = format!("REVOKE INSERT ON outbox_tasks FROM {role}");
    sqlx::raw_sql(AssertSqlSafe(revoke)).execute(&mut db.owner).await.unwrap();
    let error = call(&mut db.producer, "'Order', '1'").await.unwrap_err();
    assert!(error.to_string().contains("permission denied for table outbox_tasks"), "{error}");
}

#[tokio::test]
async fn it_works_in_any_schema_regardless_of_session_settings() {
    let mut db = database(shared(), "my \"out box").await;
    // The function must be unaffected by a temporary table of the same name and by legacy string
    // escaping.
    let session = "CREATE TEMP TABLE outbox_tasks (id uuid); SET standard_conforming_strings = off";
    sqlx::raw_sql(session).execute(&mut db.producer).await.unwrap();
    let id: Option<Uuid> = sqlx::query_scalar(
        "SELECT \"my \"\"out box\".outbox_enqueue('Order', '1', headers => '{\"a\": \"b\"}', idempotency_key => 'k')",
    )
    .fetch_one(&mut db.producer)
    .await
    .unwrap();
    let outbox = Outbox::in_schema("my \"out box").unwrap();
    assert_eq!(id, Some(outbox.id_for_key(&mut db.producer, "default", "k").await.unwrap()));
    assert_eq!(db.column("SELECT aggregate_id FROM \"my \"\"out box\".outbox_tasks").await, ["1"]);
}

/// A database that lacks `outbox_enqueue` is reported as out of date, and `migrate` installs the function.
#[tokio::test]
async fn migrate_installs_the_missing_function() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("DROP FUNCTION outbox_enqueue").await;
    h.edit("DELETE FROM outbox_migrations WHERE version = 7").await;
    let store = h.store().await;
    assert!(matches!(store.schema_state().await.unwrap(), SchemaState::Behind { .. }));
    assert_eq!(store.migrate().await.unwrap(), [7]);
    let mut db = PgConnection::connect(h.url()).await.unwrap();
    call(&mut db, "'Order', '1'").await.unwrap().unwrap();
}

/// Returns a mix of valid and invalid values for a text argument.
fn texts() -> Vec<Option<String>> {
    let short = ["", "a", "Order", "ü b", "\u{1}", "a\u{1}b", "a\rb", "a\n", "\r"].map(str::to_owned);
    let long = [127, 128, 129, 255, 256, 1024, 1025].map(|length| "x".repeat(length));
    std::iter::once(None).chain(short.into_iter().chain(long).map(Some)).collect()
}

const HEADERS: [&str; 16] = [
    "{}",
    r#"{"a": "1"}"#,
    r#" { "a" : "1" , "b-c":"" } "#,
    r#"{"A": "ü"}"#,
    r#"{"a": "x\ny"}"#,
    r#"{"a": "\u0000"}"#,
    r#"{"a": "\\"}"#,
    r#"{"a": 1}"#,
    r#"{"a": null}"#,
    r#"{"a": {"b": "c"}}"#,
    r#"{"": "1"}"#,
    r#"{"a b": "1"}"#,
    r#"{"outbox-id": "1"}"#,
    r#"{"Outbox-Id": "1"}"#,
    r#"["a"]"#,
    "\"a\"",
];

/// `outbox_enqueue` has a fast path that validates a simple event with one expression. Passing a priority
/// forces the slow path, which validates each argument separately.
#[tokio::test]
async fn the_fast_path_agrees_with_full_validation() {
    const PLAIN: &str =
        "SELECT outbox_enqueue($1, $2, $3::json, event_type => $4, headers => $5::json, destination => $6,
        queue => $7, content_type => $8, payload_bytes => $9)";
    let mut db = database(shared(), "public").await;
    let long = PLAIN.replace("payload_bytes", "priority => 0, payload_bytes");
    let (seed, texts) = (outbox_tests::seed(), texts());
    let mut rng = StdRng::seed_from_u64(seed);
    let mut accepted = 0;
    for round in 0..3000 {
        let mut text = |usual: Option<&str>| match rng.random_ratio(1, 6) {
            true => texts[rng.random_range(0..texts.len())].clone(),
            false => usual.map(str::to_owned),
        };
        let (aggregate_type, aggregate_id) = (text(Some("Order")), text(Some("101")));
        let others = [text(Some("OrderCreated")), text(None), text(None), text(None)];
        let headers = rng.random_ratio(1, 4).then(|| HEADERS[rng.random_range(0..HEADERS.len())]);
        let payload = rng.random_ratio(3, 4).then_some("{}");
        let bytes = rng.random_ratio(1, 8).then_some(&b"1"[..]);
        let mut results = Vec::new();
        for sql in [PLAIN, &long] {
            let [event_type, destination, queue, content_type] = &others;
            let id = sqlx::query_scalar::<_, Option<Uuid>>(AssertSqlSafe(sql.to_owned()))
                .bind(&aggregate_type)
                .bind(&aggregate_id)
                .bind(payload)
                .bind(event_type)
                .bind(headers)
                .bind(destination)
                .bind(queue)
                .bind(content_type)
                .bind(bytes);
            let result = id.fetch_one(&mut db.producer).await;
            results.push(result.map(|id| id.is_some()).map_err(|error| error.to_string()));
        }
        assert_eq!(
            results[0], results[1],
            "seed {seed}, round {round}: {aggregate_type:?} {aggregate_id:?} {others:?} {headers:?}"
        );
        accepted += u32::from(results[0].is_ok());
    }
    assert!((300..2700).contains(&accepted), "{accepted} of 3000 accepted");
}
