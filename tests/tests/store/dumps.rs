//! Tests databases that were copied with `pg_dump --schema-only`, which loses their migration history.

use std::process::Command;
use std::sync::Arc;

use outbox_store::{Claimed, QueuePolicy, SchemaState, Store, StoreError};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{Options, shared};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use crate::copies::store;

async fn run(url: &str, sql: &str) {
    let mut db = PgConnection::connect(url).await.expect("connect");
    raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut db).await.expect("sql");
}

/// Copies a database's schema, without rows, into a new database and returns the new URL.
async fn schema_only(from: &str) -> String {
    let to = shared().create_database().await.expect("database");
    let bin = Options::installed().expect("PostgreSQL").bin;
    let copy = format!(
        "'{0}/pg_dump' --schema-only '{from}' | '{0}/psql' -q -v ON_ERROR_STOP=1 '{to}'",
        bin.display()
    );
    let output = Command::new("sh").args(["-c", &copy]).output().expect("sh");
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    to
}

#[tokio::test]
async fn a_copy_of_the_schema_is_migrated_and_delivers() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    let store = store(&url).await;
    let state = store.schema_state().await.expect("state");
    assert!(matches!(state, SchemaState::Behind { applied: 0, .. }), "{state:?}");
    let versions = store.migrate().await.expect("migrate");
    assert!(versions.iter().copied().eq(1..=versions.len() as i64), "{versions:?}");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
    assert_eq!(store.flaws().await.expect("check schema"), [""; 0]);

    store.register_queues(&["default"]).await.expect("register");
    run(&url, "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1')").await;
    let claimed = store.claimer(Arc::new(QueuePolicy::named("default"))).claim().await.expect("claim");
    assert!(matches!(&claimed, Claimed::Rows(claim) if claim.events.len() == 1), "{claimed:?}");
}

/// If a copied database lacked the functions and triggers, the relay would silently lose its ordering
/// guarantee and its wake-up notifications.
#[tokio::test]
async fn a_copy_without_functions_is_rejected() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    run(&url, "drop function outbox_wake_up").await;
    let error =
        store(&url).await.migrate().await.expect_err("migrating without a required function should fail");
    assert!(matches!(&error, StoreError::Unfit(text) if text.contains("outbox_wake_up")), "{error}");
    assert!(!error.to_string().contains("drop"), "{error}");
}

#[tokio::test]
async fn migrate_recreates_missing_triggers() {
    let h = PostgresHarness::new(shared()).await;
    let url = schema_only(h.url()).await;
    for trigger in ["on_insert", "xid_first", "put_back", "moved"] {
        run(&url, &format!("drop trigger outbox_{trigger} on outbox_tasks")).await;
    }
    let store = store(&url).await;
    store.migrate().await.expect("migrate");
    assert_eq!(store.flaws().await.expect("check schema"), [""; 0]);
}
