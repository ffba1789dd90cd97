//! Tests copied and restored databases that have lost their triggers or sequence value.

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::Store;
use outbox_tests::contract::{insert, row};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;

pub(super) async fn store(url: &str) -> PostgresStore {
    PostgresStore::connect(PostgresOptions::from_url(url).expect("url")).await.expect("connect")
}

#[tokio::test]
async fn triggers_that_do_not_always_fire_are_reported() {
    let h = PostgresHarness::new(shared()).await;
    let store = store(h.url()).await;
    assert_eq!(store.setup_problems().await.expect("check schema"), [""; 0]);
    h.edit("ALTER TABLE outbox_tasks ENABLE TRIGGER outbox_xid_first").await;
    h.edit("DROP TRIGGER outbox_on_insert ON outbox_tasks").await;
    let problems = store.setup_problems().await.expect("check schema");
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("outbox_on_insert is missing"), "{problems:?}");
    // The SQL suggested in the message must fix the problem.
    let (_, fix_sql) = problems[1].split_once(": ").expect("the message should end with SQL");
    h.edit(fix_sql).await;
    assert_eq!(store.setup_problems().await.expect("check schema").len(), 1);
}

/// The sequence restarts from 1 after logical replication, or after a restore that includes only rows.
#[tokio::test]
async fn a_sequence_behind_its_rows_is_reported_until_fixed() {
    const SETTLED: &str = "UPDATE outbox_tasks SET status = 'PUBLISHED', settled_at = now()";
    const DELAYED: &str = "UPDATE outbox_tasks SET available_at = now() + interval '1 hour'";
    for state in ["SELECT 1", SETTLED, DELAYED] {
        let h = PostgresHarness::new(shared()).await;
        insert(&h, &[row("A", "A1")]).await;
        let store = store(h.url()).await;
        assert_eq!(store.setup_problems().await.expect("check schema"), [""; 0]);
        h.edit(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, seq) OVERRIDING SYSTEM VALUE VALUES ('Order', '1', 1000)",
        )
        .await;
        h.edit(state).await;
        let problems = store.setup_problems().await.expect("check schema");
        assert!(problems.len() == 1 && problems[0].contains("1000"), "{state}: {problems:?}");
        let (_, fix_sql) = problems[0].rsplit_once(": ").expect("the message should end with SQL");
        h.edit(fix_sql).await;
        assert_eq!(store.setup_problems().await.expect("check schema"), [""; 0]);
    }
}
