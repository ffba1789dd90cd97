//! Tests the copies of fan-out, the table of endpoints and the delivery log.

use std::time::Duration;

use outbox_schema::stable_hash;
use outbox_store::routing::{
    CopyIds, DisableRule, EndpointCounts, EndpointFilter, EndpointResult, EndpointState, NewCopy,
};
use outbox_store::stored_error::{INVALID_CONFIGURATION, SINK_IS_DOWN};
use outbox_store::{Change, Payload, Store, Verdict};
use outbox_tests::contract::{Harness, NewRow, Relay, Row, insert, published, retry, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};

use crate::engines::{on_each_engine, on_each_postgres};

const DAY: Duration = Duration::from_hours(24);

/// Returns the copy of `source` for a queue, or for one of the queue's endpoints.
pub(crate) fn copy_of(source: &Row, queue: &str, endpoint: Option<&str>) -> NewCopy {
    NewCopy {
        ids: CopyIds {
            by_event: stable_hash(queue, &format!("{} {} {endpoint:?}", source.id, source.seq)),
            by_row: None,
        },
        source_id: source.id,
        source_seq: source.seq,
        queue: queue.into(),
        headers: format!(r#"{{"x-outbox-origin":"{}","x-outbox-tenant":"acme"}}"#, source.id).into(),
        keeps_destination: endpoint.is_none(),
        endpoint: endpoint.map(str::to_owned),
    }
}

pub(crate) async fn insert_copies(store: &dyn Store, copies: impl IntoIterator<Item = NewCopy>) {
    store.routing().insert_copies(copies.into_iter().collect()).await.unwrap();
}

pub(crate) async fn add_endpoint(h: &dyn SqlHarness, id: &str, queue: &str, tenant: &str) {
    let values = format!("'{id}', '{queue}', '{tenant}', 'url', 'secret'");
    h.sql(&format!("INSERT INTO outbox_endpoints (id, queue, tenant, url, secret) VALUES ({values})")).await;
}

/// Records one result, and returns whether it disabled the endpoint.
async fn record(store: &dyn Store, id: &str, error: Option<&str>, disable_after: Option<Duration>) -> bool {
    let result = EndpointResult { id: id.to_owned(), error: error.map(str::to_owned), pause: Duration::ZERO };
    let rule = disable_after.map(|after| DisableRule { after, max_gap: DAY });
    store.routing().record_endpoint_results(vec![result], rule).await.unwrap().disabled == [id]
}

/// Returns the id, state and error of each endpoint.
async fn health(store: &dyn Store, filter: &EndpointFilter) -> Vec<String> {
    let endpoints = store.routing().endpoint_health(filter, 10).await.unwrap().into_iter();
    endpoints.map(|found| format!("{} {} {:?}", found.id, found.state().name(), found.last_error)).collect()
}

#[tokio::test]
async fn copies_are_inserted_in_the_given_order_and_only_once() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
        let (store, sources) = (h.store().await, h.rows().await);
        let copies =
            |order: &[usize]| Vec::from_iter(order.iter().map(|at| copy_of(&sources[*at], "mail", None)));
        insert_copies(&*store, copies(&[2, 0])).await;
        let mut relay = Relay::with(h, |policy| "mail".clone_into(&mut policy.name)).await;
        assert_eq!(relay.drain().await, ["A3", "A1"]);

        let before = h.rows().await;
        insert_copies(&*store, copies(&[0, 1, 1, 2])).await;
        assert_eq!(h.rows().await[..before.len()], before);
        assert_eq!(relay.drain().await, ["A2"]);
    })
    .await;
}

#[tokio::test]
async fn a_copy_has_its_sources_content_and_a_fresh_state() {
    on_each_engine(async |h| {
        let payloads =
            [Payload::Json("{ \"a\":1.0 }".into()), Payload::Binary(vec![0, 255].into()), Payload::Tombstone];
        let source = |payload| NewRow {
            content_type: Some("a/b".to_owned()),
            destination: Some("orders".to_owned()),
            ..row("A", "Paid").payload(payload).priority(3).max_retries(7)
        };
        insert(h, &payloads.map(source)).await;
        let mut relay = Relay::new(h, 10).await;
        let (originals, rows) = (relay.rows().await.events, h.rows().await);
        h.set_counts(rows[0].seq, 2, 1).await;
        for (queue, endpoint, keeps_destination, key, destination) in [
            ("kept", None, true, ("Order", "A"), Some("orders")),
            ("renamed", None, false, ("Order", "A"), None),
            ("customers", Some("ep"), false, ("endpoint:ep", "Order/A"), Some("ep")),
        ] {
            let copy = |source| NewCopy { keeps_destination, ..copy_of(source, queue, endpoint) };
            insert_copies(&*relay.store, rows.iter().map(copy)).await;
            let found = Relay::with(h, |policy| queue.clone_into(&mut policy.name)).await.rows().await.events;
            assert_eq!(found.len(), originals.len());
            for ((found, original), wanted) in found.iter().zip(&originals).zip(rows.iter().map(copy)) {
                assert_eq!(
                    (found.id, found.headers.as_deref()),
                    (wanted.ids.by_event, Some(&*wanted.headers))
                );
                assert_eq!((found.key(), found.destination.as_deref()), (key, destination));
                assert_eq!(
                    (&found.payload, &found.content_type),
                    (&original.payload, &original.content_type)
                );
                assert_eq!((found.retry_count, found.lost_count, found.max_retries), (0, 0, None));
            }
        }
        assert_eq!(h.texts("SELECT DISTINCT event_type || priority FROM outbox_tasks").await, ["Paid3"]);
    })
    .await;
}

#[tokio::test]
async fn a_late_copy_of_a_deleted_event_does_not_copy_a_new_event_with_its_id() {
    on_each_engine(async |h| {
        let (store, first) = (h.store().await, row("A", "old"));
        insert(h, std::slice::from_ref(&first)).await;
        let old = h.rows().await.remove(0);
        h.delete_row(old.seq).await;
        insert(h, &[NewRow { id: first.id, ..row("A", "new") }]).await;
        let new = h.rows().await.remove(0);
        insert_copies(&*store, [copy_of(&old, "mail", None), copy_of(&new, "archive", None)]).await;
        let all = "SELECT queue || ' ' || event_type FROM outbox_tasks ORDER BY seq";
        assert_eq!(h.texts(all).await, ["default new", "archive new"]);
    })
    .await;
}

#[tokio::test]
async fn the_applications_open_transactions_delay_neither_repeated_copies_nor_health_updates() {
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let (store, source) = (h.store().await, h.rows().await.remove(0));
        insert_copies(&*store, [copy_of(&source, "mail", None)]).await;
        add_endpoint(h, "locked", "customers", "acme").await;
        h.sql("BEGIN").await;
        h.sql("UPDATE outbox_tasks SET priority = 1 WHERE queue = 'mail'").await;
        h.sql("UPDATE outbox_endpoints SET event_types = '[]'").await;
        insert_copies(&*store, [copy_of(&source, "mail", None), copy_of(&source, "archive", None)]).await;
        record(&*store, "locked", Some("HTTP 500"), None).await;
        h.sql("COMMIT").await;
        assert_eq!(h.rows().await.len(), 3);
        assert_eq!(health(&*store, &EndpointFilter::default()).await, ["locked healthy None"]);
    })
    .await;
}

/// Tries to insert and to update an endpoint with each invalid value. `run` returns a statement's whole error.
async fn check_validation(mut run: impl AsyncFnMut(String) -> Option<String>) {
    let valid = [
        ("id", "'a-Z_9'"),
        ("queue", "'q'"),
        ("tenant", "'t'"),
        ("url", "'hunter2'"),
        ("secret", "'hunter2'"),
    ];
    let insert = |column: &str, value: &str| {
        let row = valid.into_iter().filter(|(name, _)| *name != column).chain([(column, value)]);
        let (names, values): (Vec<_>, Vec<_>) = row.unzip();
        format!("INSERT INTO outbox_endpoints ({}) VALUES ({})", names.join(", "), values.join(", "))
    };
    assert_eq!(run(insert("id", &format!("'{}'", "a".repeat(64)))).await, None);
    let too_long = format!("'{}'", "a".repeat(65));
    for (column, values) in [
        ("id", &["''", "NULL", "'a b'", "'a/b'", "'é'", "'a\n'", &too_long][..]),
        ("queue", &["''", "NULL"]),
        ("tenant", &["''", "NULL"]),
        ("url", &["''", "NULL"]),
        ("secret", &["''", "NULL"]),
        ("event_types", &["'\"Paid\"'", "'{}'", "'null'", "'[1]'", "'[\"Paid\", null]'", "'[[\"Paid\"]]'"]),
    ] {
        for value in values {
            for statement in
                [insert(column, value), format!("UPDATE outbox_endpoints SET {column} = {value}")]
            {
                let error = run(statement.clone()).await.unwrap_or_default();
                let is_explained = error.contains(&format!("outbox_endpoints.{column}: "));
                assert!(is_explained && !error.contains("hunter2"), "{statement}: {error}");
            }
        }
    }
    assert_eq!(run(insert("event_types", "'[\"Paid\"]'")).await, None);
}

#[tokio::test]
async fn an_invalid_endpoint_is_rejected_without_quoting_its_secrets() {
    let sqlite = SqliteHarness::new().await;
    let mut db = SqliteConnection::connect(&format!("sqlite://{}", sqlite.path().display())).await.unwrap();
    let describe = |error| format!("{error:?}");
    check_validation(async |sql| {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut db).await.err().map(describe)
    })
    .await;
    on_each_postgres(async |h| {
        let mut db = PgConnection::connect(h.url()).await.unwrap();
        check_validation(async |sql| {
            sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut db).await.err().map(describe)
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn subscriptions_are_the_enabled_endpoints_of_a_queues_tenants() {
    on_each_engine(async |h| {
        for (id, queue, tenant) in
            [("b", "q", "ä"), ("a", "q", "ä"), ("off", "q", "ä"), ("c", "other", "ä"), ("d", "q", "Ä")]
        {
            add_endpoint(h, id, queue, tenant).await;
        }
        h.sql("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'off'").await;
        h.sql("UPDATE outbox_endpoints SET event_types = '[\"Paid\"]' WHERE id = 'b'").await;
        let store = h.store().await;
        let routing = store.routing();
        let found = routing.subscriptions("q", vec!["ä".to_owned(), "%".to_owned()]).await.unwrap();
        let found = found.iter().map(|row| (&*row.endpoint, &*row.tenant, row.event_types.as_deref()));
        assert_eq!(Vec::from_iter(found), [("a", "ä", None), ("b", "ä", Some("[\"Paid\"]"))]);

        let found = routing.endpoints(vec!["off".to_owned(), "missing".to_owned()]).await.unwrap();
        let found = found.iter().map(|row| (row.health.state(), &*row.url, &*row.secret));
        assert_eq!(Vec::from_iter(found), [(EndpointState::Disabled, "url", "secret")]);
    })
    .await;
}

#[tokio::test]
async fn an_endpoint_is_disabled_only_after_failing_for_the_whole_time() {
    on_each_engine(async |h| {
        add_endpoint(h, "ep", "q", "acme").await;
        let (store, all) = (&*h.store().await, &EndpointFilter::default());
        let two_days = if h.concurrent_writers() { "interval '2 days'" } else { "2 * 86400000" };
        let age = format!("UPDATE outbox_endpoints SET failing_since = failing_since - {two_days}");
        assert!(!record(store, "ep", Some("first"), Some(Duration::ZERO)).await);
        h.sql(&age).await;
        assert!(!record(store, "ep", None, Some(DAY)).await);
        assert_eq!(health(store, all).await, ["ep healthy None"]);

        for change in ["url = 'corrected'", "secret = 'corrected'"] {
            assert!(!record(store, "ep", Some("second"), Some(DAY)).await);
            h.sql(&age).await;
            h.sql(&format!("UPDATE outbox_endpoints SET {change}")).await;
        }
        assert!(!record(store, "ep", Some("third"), Some(DAY)).await, "a correction is a fresh start");
        h.sql(&age).await;
        assert!(!record(store, "ep", Some("fourth"), None).await);
        assert!(!record(store, "ep", Some("fifth"), Some(3 * DAY)).await);
        assert_eq!(health(store, all).await, ["ep failing Some(\"fifth\")"]);
        assert!(record(store, "ep", Some("sixth"), Some(DAY)).await);

        assert!(
            !record(store, "ep", None, Some(DAY)).await && !record(store, "gone", Some("late"), None).await
        );
        assert_eq!(
            health(store, all).await,
            ["ep disabled Some(\"sixth\")"],
            "a late success enables nothing"
        );
        assert_eq!(h.texts("SELECT id FROM outbox_endpoints WHERE failing_since IS NULL").await, ["ep"]);
    })
    .await;
}

#[tokio::test]
async fn health_lists_the_failing_endpoints_first_and_counts_each_state() {
    on_each_engine(async |h| {
        for (id, queue, tenant) in
            [("a", "q", "acme"), ("b", "q", "acme"), ("c", "q", "rival"), ("d", "r", "acme")]
        {
            add_endpoint(h, id, queue, tenant).await;
        }
        let store = &*h.store().await;
        h.sql("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'b'").await;
        record(store, "c", Some("HTTP 500"), None).await;
        let all = EndpointFilter::default;
        for (filter, expected) in [
            (all(), "cbad"),
            (EndpointFilter { ids: Some(vec!["d".to_owned(), "e".to_owned()]), ..all() }, "d"),
            (EndpointFilter { queue: Some("q".to_owned()), tenant: Some("acme".to_owned()), ..all() }, "ba"),
            (EndpointFilter { state: Some(EndpointState::Failing), ..all() }, "c"),
            (EndpointFilter { state: Some(EndpointState::Disabled), ..all() }, "b"),
            (EndpointFilter { state: Some(EndpointState::Healthy), ..all() }, "ad"),
        ] {
            assert_eq!(String::from_iter(health(store, &filter).await.iter().map(|row| &row[..1])), expected);
        }
        let counts = |queue: &str, others| EndpointCounts {
            queue: queue.to_owned(),
            healthy: 1,
            failing: others,
            disabled: others,
        };
        assert_eq!(store.routing().endpoint_counts().await.unwrap(), [counts("q", 1), counts("r", 0)]);
    })
    .await;
}

#[tokio::test]
async fn the_delivery_log_shows_each_status() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "Paid")]).await;
        let source = h.rows().await.remove(0);
        let mut relay = Relay::with(h, |policy| "customers".clone_into(&mut policy.name)).await;
        let copy = |endpoint| copy_of(&source, "customers", Some(endpoint));
        insert_copies(&*relay.store, ["delivered", "retrying", "failed"].map(copy)).await;
        let claim = relay.rows().await;
        relay.settle(&claim, &[published(), retry(), Verdict::Failed { error: "rejected".to_owned() }]).await;
        insert_copies(&*relay.store, [copy("sending")]).await;
        relay.rows().await;
        insert_copies(&*relay.store, [copy("waiting"), copy("cancelled"), copy_of(&source, "mail", None)]).await;
        relay.store.admin().change(&Change::Cancel, &[copy("cancelled").ids.by_event], None).await.unwrap();

        let log = format!(
            "SELECT status || ' ' || attempts || CASE WHEN next_attempt_at IS NULL THEN '' ELSE ' next' END
                 || CASE WHEN finished_at IS NULL THEN '' ELSE ' finished' END
             FROM outbox_deliveries
             WHERE endpoint_id = status AND tenant = 'acme' AND event_id = '{}' AND event_type = 'Paid' ORDER BY seq",
            source.id
        );
        let expected = [
            "delivered 1 finished",
            "retrying 1 next",
            "failed 1 finished",
            "sending 0",
            "waiting 0",
            "cancelled 0 finished",
        ];
        assert_eq!(h.texts(&log).await, expected);
        assert_eq!(h.texts("SELECT queue FROM outbox_deliveries").await, ["customers"; 6]);

        h.sql("UPDATE outbox_tasks SET last_error = 'HTTP 500' WHERE status = 'PUBLISHED'").await;
        let errors = h.texts("SELECT status FROM outbox_deliveries WHERE error IS NOT NULL ORDER BY seq").await;
        assert_eq!(errors, ["retrying", "failed"]);

        for (stored, shown) in [
            (format!("{SINK_IS_DOWN}: permission denied"), ""),
            (format!("{INVALID_CONFIGURATION}no destination"), ""),
            ("HTTP 500; the event cannot be marked FAILED: trigger".to_owned(), "HTTP 500"),
        ] {
            h.sql(&format!("UPDATE outbox_tasks SET last_error = '{stored}' WHERE destination = 'retrying'")).await;
            assert_eq!(h.texts("SELECT coalesce(error, '') FROM outbox_deliveries WHERE status = 'retrying'").await, [shown]);
        }
    })
    .await;
}
