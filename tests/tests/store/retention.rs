//! Tests that the sweep does a bounded amount of work at a time, however many rows it must keep.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{
    ActionLease, ActionUpdate, Change, HEADLESS_KEYS, OrphansFrom, PurgeCursor, QueuePolicy, Store,
};
use outbox_sweeper::{Sweeper, SweeperSettings};
use outbox_tests::contract::Harness;
use outbox_tests::harness::{SqlHarness, SqliteHarness};
use rusqlite::{StatementStatus, ToSql, params};
use sqlx::{Connection, PgConnection, Row};

use super::actions::{action_store, select};
use super::engines::{on_each_engine, on_each_postgres};
use super::orphans::rows_read;

const DAY: Duration = Duration::from_hours(24);

/// The number of delivered events, and of dead letters, that an action has selected. It takes several batches to pass them.
const PROTECTED_ROWS: u64 = 2100;

fn policy() -> Arc<QueuePolicy> {
    Arc::new(QueuePolicy { failed_keep_for: Some(DAY), ..QueuePolicy::named("default") })
}

/// Inserts `count` delivered events and `count` dead letters that are past their retention. All have the same time.
async fn insert_expired(h: &dyn SqlHarness, label: &str, count: u64) {
    h.sql(&format!(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, status)
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2 * {count})
         SELECT 'Order', '{label}', '{label}', 'PUBLISHED' FROM n"
    ))
    .await;
    let is_new = format!("event_type = '{label}'");
    h.sql(&format!("UPDATE outbox_tasks SET settled_at = created_at WHERE {is_new}")).await;
    h.sql(&format!("UPDATE outbox_tasks SET status = 'FAILED' WHERE {is_new} AND seq % 2 = 0")).await;
    h.age(2 * DAY).await;
}

/// Inserts expired events, and selects them for an action that does not finish.
async fn insert_protected(h: &dyn SqlHarness, store: &dyn Store) -> ActionLease {
    insert_expired(h, "protected", PROTECTED_ROWS).await;
    let ids = h.texts("SELECT CAST(id AS TEXT) FROM outbox_tasks").await;
    let ids: Vec<_> = ids.iter().map(|id| id.parse().expect("id")).collect();
    select(store, &Change::Replay, &ids).await
}

async fn count(h: &dyn SqlHarness, table: &str) -> u64 {
    h.texts(&format!("SELECT CAST(count(*) AS TEXT) FROM {table}")).await[0].parse().expect("count")
}

#[tokio::test]
async fn retention_passes_protected_rows_and_deletes_them_when_the_action_ends() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let action = insert_protected(h, &*store).await;
        insert_expired(h, "unprotected", 5).await;
        let mut sweeper = Sweeper::new(Arc::clone(&store), vec![policy()], SweeperSettings::default());
        let report = sweeper.sweep_once().await;
        assert_eq!((report.purged, report.errors), (10, vec![]));
        assert_eq!(count(h, "outbox_tasks WHERE event_type = 'protected'").await, 2 * PROTECTED_ROWS);

        assert!(action_store(&*store).update_action(action, &ActionUpdate::Abort).await.expect("abort"));
        assert_eq!(count(h, "outbox_action_selection").await, 0);
        assert_eq!(sweeper.sweep_once().await.purged, 2 * PROTECTED_ROWS);
    })
    .await;
}

/// Runs both retention scans in batches of 100 rows. Returns the number of deleted rows, and the size of the largest batch.
async fn scan_in_batches(store: &dyn Store) -> (u64, u64) {
    let (mut deleted, mut most_rows_read) = (0, 0);
    for start in PurgeCursor::starts() {
        let mut next = Some(start);
        while let Some(from) = next {
            let batch = store.purge_batch(&policy(), &from, 100).await.expect("purge");
            (deleted, most_rows_read) = (deleted + batch.deleted, most_rows_read.max(batch.rows_read));
            next = batch.next;
        }
    }
    (deleted, most_rows_read)
}

#[tokio::test]
async fn a_batch_on_postgres_reads_a_bounded_number_of_rows() {
    on_each_postgres(async |h| {
        let store = h.store().await;
        insert_protected(h, &*store).await;
        h.sql("UPDATE outbox_tasks SET settled_at = settled_at + seq * interval '1 ms'").await;
        insert_expired(h, "unprotected", 5).await;
        let mut db = PgConnection::connect(h.url()).await.expect("connect");
        for dead_letters in [false, true] {
            let mut batch = db.begin().await.expect("begin");
            let query = "SELECT * FROM outbox_purge_v2('default', 0, $1, (SELECT settled_at FROM outbox_tasks WHERE seq = 1), \
                '', '', 0, 100)";
            let before = rows_read(&mut batch).await;
            let row = sqlx::query(query).bind(dead_letters).fetch_one(&mut *batch).await.expect("purge");
            let read = rows_read(&mut batch).await - before;
            assert!(row.get::<i64, _>("deleted") == 0 && (100..=200).contains(&read), "read {read} rows");
        }
        assert_eq!(scan_in_batches(&*store).await, (10, 100));
    })
    .await;
}

#[tokio::test]
async fn retention_passes_rows_that_another_transaction_has_locked() {
    on_each_postgres(async |h| {
        insert_expired(h, "locked", 150).await;
        insert_expired(h, "unlocked", 5).await;
        let mut db = PgConnection::connect(h.url()).await.expect("connect");
        let lock = "BEGIN; SELECT FROM outbox_tasks WHERE event_type = 'locked' FOR UPDATE";
        sqlx::raw_sql(lock).execute(&mut db).await.expect("lock");
        assert_eq!(scan_in_batches(&*h.store().await).await.0, 10);
    })
    .await;
}

/// Callers stop at the first count that is below their limit.
#[tokio::test]
async fn purge_counts_like_a_single_statement_whichever_rows_are_locked() {
    on_each_postgres(async |h| {
        let store = h.store().await;
        let mut db = PgConnection::connect(h.url()).await.expect("connect");
        for (limit, locked) in [(7_u32, 0_u32), (1, 2), (7, 2), (7, 20), (7, 40), (100, 2)] {
            for is_released in [true, false] {
                h.sql("DELETE FROM outbox_tasks").await;
                insert_expired(h, "expired", 20).await;
                let mut holder = db.begin().await.expect("begin");
                let lock = sqlx::query("SELECT FROM outbox_tasks ORDER BY seq LIMIT $1 FOR UPDATE");
                lock.bind(i64::from(locked)).execute(&mut *holder).await.expect("lock");
                let unlocked: u32 = 40 - locked;
                for expected in (0..=unlocked / limit).map(|call| limit.min(unlocked - call * limit)) {
                    let deleted: u64 = if is_released {
                        let purge = format!("SELECT outbox_purge_v1('default', 0, 0, {limit})::text");
                        h.texts(&purge).await[0].parse().expect("count")
                    } else {
                        store.purge(&policy(), limit).await.expect("purge")
                    };
                    assert_eq!(deleted, u64::from(expected), "limit {limit}, {locked} locked, {is_released}");
                }
                assert_eq!(count(h, "outbox_tasks").await, u64::from(locked));
                holder.rollback().await.expect("rollback");
            }
        }
    })
    .await;
}

#[tokio::test]
async fn purge_passes_protected_rows_and_keeps_its_limit() {
    on_each_engine(async |h| {
        let store = h.store().await;
        insert_protected(h, &*store).await;
        insert_expired(h, "unprotected", 5).await;
        for (limit, expected) in [(0, 0), (1, 1), (6, 6), (u32::MAX, 3), (1, 0)] {
            assert_eq!(store.purge(&policy(), limit).await.expect("purge"), expected);
        }
    })
    .await;
}

/// Otherwise the contract's retention cases would not check what the sweeper runs.
#[tokio::test]
async fn purge_uses_the_sweepers_function_and_reports_its_errors() {
    on_each_postgres(async |h| {
        h.sql("DROP FUNCTION outbox_expired_rows_v2").await;
        let error = h.store().await.purge(&policy(), 10).await.expect_err("purge");
        assert!(error.to_string().contains("outbox_expired_rows_v2"), "{error}");
    })
    .await;
}

/// Counts the steps of SQLite's virtual machine for statements that handle 10 rows, in a table with thousands of them.
#[tokio::test]
async fn sqlite_statements_do_not_read_the_rows_outside_their_batch() {
    macro_rules! statement {
        ($name:literal) => {
            ($name, include_str!(concat!("../../../crates/outbox-sqlite/src/sql/", $name, ".sql")))
        };
    }
    let h = SqliteHarness::new().await;
    let store = h.store().await;
    insert_protected(&h, &*store).await;
    h.sql("UPDATE outbox_tasks SET settled_at = 1").await;
    assert_eq!(scan_in_batches(&*store).await, (0, 100));
    h.sql("INSERT INTO outbox_action_events (action, id, queue) SELECT 1, id, queue FROM outbox_tasks").await;
    h.sql(
        "INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from)
         SELECT queue, 'Blocked', seq, 0, 0 FROM outbox_tasks",
    )
    .await;
    let (ten_rows, last_seq) = ("[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]", 2 * PROTECTED_ROWS - 30);
    let (key_type, key_id) = ("4F72646572", "70726F746563746564"); // "Order" and "protected"
    let statements: [(_, &[&dyn ToSql]); 7] = [
        (statement!("sweep/purge_scan_settled"), params!["default", i64::MAX, 10, 1, last_seq]),
        (statement!("sweep/purge_scan_failed"), params!["default", 10, key_type, key_id, last_seq]),
        (statement!("sweep/purgeable"), params![ten_rows, "default", i64::MAX, false]),
        (statement!("sweep/purge_rows"), params![ten_rows]),
        (statement!("blocks/block_release_headless"), params!["default", true, ten_rows]),
        (statement!("sweep/tidy_actions"), params![1, 10]),
        (statement!("sweep/tidy_selection"), params![1, 10]),
    ];
    let db = rusqlite::Connection::open(h.path()).expect("open");
    for ((name, sql), arguments) in statements {
        let mut statement = db.prepare(sql).expect(name);
        statement.query_map(arguments, |_| Ok(())).expect(name).for_each(|row| row.expect(name));
        let steps = statement.get_status(StatementStatus::VmStep);
        assert!(steps < 1500, "{name} took {steps} steps");
    }
}

/// Whatever these calls read, they read it without the write lock.
#[tokio::test]
async fn a_sweep_that_changes_nothing_does_not_take_the_sqlite_write_lock() {
    let h = SqliteHarness::new().await;
    let (store, policy) = (h.store().await, policy());
    insert_protected(&h, &*store).await;
    let application = h.begin().await;
    assert_eq!(store.purge(&policy, 1000).await.expect("purge"), 0);
    assert_eq!(store.sweep(&policy).await.expect("look for expired claims"), None);
    let blocked_keys = OrphansFrom { step: HEADLESS_KEYS, ..OrphansFrom::default() };
    store.recover_some_orphans(&policy, &blocked_keys).await.expect("check the blocked keys");
    application.rollback().await;
}

#[tokio::test]
async fn the_selection_of_an_expired_action_is_deleted_in_batches_on_sqlite() {
    let h = SqliteHarness::new().await;
    let store = h.store().await;
    insert_protected(&h, &*store).await;
    h.sql("UPDATE outbox_actions SET lease_until = 0").await;
    let (mut left, mut has_more) = (2 * PROTECTED_ROWS, true);
    while has_more {
        has_more = store.admin().tidy().await.expect("tidy");
        let before = std::mem::replace(&mut left, count(&h, "outbox_action_selection").await);
        assert!(before - left <= 1000, "one transaction deleted {} rows", before - left);
    }
    assert_eq!(left, 0);
}
