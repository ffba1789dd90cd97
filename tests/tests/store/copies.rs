//! What copies and restores leave out: the list of migrations, triggers, the sequence's place.

use std::process::Command;
use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::contract::{insert, row};
use outbox_store::{Claimed, QueuePolicy, SchemaState, Store, StoreError};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{Options, shared};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

async fn store(url: &str) -> PostgresStore {
    PostgresStore::connect(PostgresOptions::from_url(url).expect("url")).await.expect("connect")
}

async fn run(url: &str, sql: &str) {
    let mut db = PgConnection::connect(url).await.expect("connect");
    raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut db).await.expect("sql");
}

/// A copy of the schema of one database in a new one.
async fn schema_only(from: &str) -> String {
    let to = shared()[0].create_database(None).await.expect("database");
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
    let h = PostgresHarness::new(&shared()[0]).await;
    let url = schema_only(h.url()).await;
    let store = store(&url).await;
    let state = store.schema_state().await.expect("state");
    assert!(matches!(state, SchemaState::Behind { applied: 0, .. }), "{state:?}");
    let versions = store.migrate().await.expect("migrate");
    assert!(versions.iter().copied().eq(1..=versions.len() as i64), "{versions:?}");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
    assert_eq!(store.flaws().await.expect("flaws"), [""; 0]);

    store.register_queues(&["default"]).await.expect("register");
    run(&url, "insert into outbox_tasks (aggregate_type, aggregate_id) values ('Order', '1')").await;
    let claimed = store.claimer(Arc::new(QueuePolicy::named("default"))).claim().await.expect("claim");
    assert!(matches!(&claimed, Claimed::Rows(claim) if claim.events.len() == 1), "{claimed:?}");
}

/// Without functions and triggers order and wake-up would be gone without a word.
#[tokio::test]
async fn tables_that_were_copied_alone_are_refused() {
    let h = PostgresHarness::new(&shared()[0]).await;
    let url = schema_only(h.url()).await;
    run(&url, "drop function outbox_wake_up").await;
    let refused = store(&url).await.migrate().await.expect_err("a function is missing");
    assert!(matches!(&refused, StoreError::Unfit(text) if text.contains("outbox_wake_up")), "{refused}");
    assert!(!refused.to_string().contains("drop"), "{refused}");
}

#[tokio::test]
async fn triggers_that_were_not_copied_are_made() {
    let h = PostgresHarness::new(&shared()[0]).await;
    let url = schema_only(h.url()).await;
    for trigger in ["on_insert", "xid_first", "put_back", "moved"] {
        run(&url, &format!("drop trigger outbox_{trigger} on outbox_tasks")).await;
    }
    let store = store(&url).await;
    store.migrate().await.expect("migrate");
    assert_eq!(store.flaws().await.expect("flaws"), [""; 0]);
}

#[tokio::test]
async fn triggers_that_do_not_always_fire_are_flaws() {
    for server in shared() {
        let h = PostgresHarness::new(server).await;
        let store = store(h.url()).await;
        assert_eq!(store.flaws().await.expect("flaws"), [""; 0]);
        h.edit("ALTER TABLE outbox_tasks ENABLE TRIGGER outbox_xid_first").await;
        h.edit("DROP TRIGGER outbox_on_insert ON outbox_tasks").await;
        let flaws = store.flaws().await.expect("flaws");
        assert_eq!(flaws.len(), 2, "{flaws:?}");
        assert!(flaws[0].contains("outbox_on_insert is missing"), "{flaws:?}");
        // What it advises is what it takes.
        let (_, advice) = flaws[1].split_once(": ").expect("advice");
        h.edit(advice).await;
        assert_eq!(store.flaws().await.expect("flaws").len(), 1);
    }
}

/// After logical replication, or a restore of rows alone, the sequence begins anew.
#[tokio::test]
async fn a_sequence_below_its_rows_is_a_flaw_until_it_is_set() {
    const SETTLED: &str = "UPDATE outbox_tasks SET status = 'PUBLISHED', settled_at = now()";
    const DELAYED: &str = "UPDATE outbox_tasks SET available_at = now() + interval '1 hour'";
    for (server, state) in shared().iter().flat_map(|one| [(one, "SELECT 1"), (one, SETTLED), (one, DELAYED)])
    {
        let h = PostgresHarness::new(server).await;
        insert(&h, &[row("A", "A1")]).await;
        let store = store(h.url()).await;
        assert_eq!(store.flaws().await.expect("flaws"), [""; 0]);
        h.edit(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, seq) OVERRIDING SYSTEM VALUE VALUES ('Order', '1', 1000)",
        )
        .await;
        h.edit(state).await;
        let flaws = store.flaws().await.expect("flaws");
        assert!(flaws.len() == 1 && flaws[0].contains("1000"), "{state}: {flaws:?}");
        let (_, advice) = flaws[0].rsplit_once(": ").expect("advice");
        h.edit(advice).await;
        assert_eq!(store.flaws().await.expect("flaws"), [""; 0]);
    }
}
