//! Tests the result, the cost and the time limit of a backlog count.

use std::time::Duration;

use outbox_tests::contract::Harness;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness, each_engine};
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection, raw_sql};

use crate::jobs::worker::HOUR;
use crate::pages::{PageCounter, exclusive_server, vacuum};

/// Inserts events of 500 bytes that are `hours` old.
async fn insert(h: &dyn SqlHarness, rows: u32, hours: i32) {
    let (created_at, payload) = (hours_ago(h, hours), "1".repeat(500));
    h.sql(&format!(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {rows})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, created_at)
         SELECT 'Order', n, '{payload}', {created_at} FROM numbers"
    ))
    .await;
}

fn hours_ago(h: &dyn SqlHarness, hours: i32) -> String {
    if h.concurrent_writers() {
        format!("now() - interval '{hours} hours'")
    } else {
        format!("(unixepoch() - 3600 * {hours}) * 1000")
    }
}

async fn count(h: &dyn SqlHarness) -> u64 {
    let store = h.store().await;
    let size = store.admin().backlog_size("default", HOUR, HOUR).await.unwrap();
    store.close().await;
    size.unwrap()
}

#[tokio::test]
async fn rows_with_creation_times_out_of_order_are_counted_by_their_own_age() {
    for h in each_engine().await {
        for (rows, hours, expected) in
            [(999, 2, 999), (1, 2, 1000), (500, 2, 1500), (1200, 0, 1500), (1, -2, 1500), (3, 2, 1503)]
        {
            insert(&*h, rows, hours).await;
            assert_eq!(count(&*h).await, expected);
        }
    }
}

#[tokio::test]
async fn a_postponed_event_counts_once_from_the_start_of_its_wait() {
    for h in each_engine().await {
        insert(&*h, 1, 0).await;
        for (due, held, expected) in [(2, 2, 1), (-2, 2, 1), (2, 0, 0), (-2, 0, 0)] {
            let (due, held) = (hours_ago(&*h, due), hours_ago(&*h, held));
            h.sql(&format!("UPDATE outbox_tasks SET available_at = {due}, held_since = {held}")).await;
            assert_eq!(count(&*h).await, expected, "due at {due}, held since {held}");
        }
    }
}

#[tokio::test]
async fn postgres_reads_few_pages_for_each_further_row() {
    let (server, _exclusive) = exclusive_server().await;
    let h = PostgresHarness::new(server).await;
    let mut counter = PageCounter::start(&h, &["outbox_tasks"]).await;
    let mut pages = Vec::new();
    for size in [6000, 12_000] {
        let mut db = PgConnection::connect(h.url()).await.unwrap();
        let fill = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, created_at)
            SELECT 'Order', n, repeat('1', 500)::json, now() - interval '2 hours' FROM generate_series(1, 6000) n";
        raw_sql(fill).execute(&mut db).await.unwrap();
        vacuum(&mut db).await;
        db.close().await.unwrap();
        counter.take_count().await;
        assert_eq!(count(&h).await, size);
        pages.push(counter.take_count().await);
    }
    // 6,000 rows fill 1,000 pages of the table.
    assert!((1..=50).contains(&(pages[1] - pages[0])), "{pages:?}");
}

#[tokio::test]
async fn sqlite_does_not_read_the_early_rows_from_the_table() {
    let h = SqliteHarness::new().await;
    insert(&h, 1200, 2).await;
    let leaf = "SELECT CAST(pgoffset AS TEXT) FROM dbstat WHERE name = 'outbox_tasks' AND pagetype = 'leaf'";
    let offset: usize = h.texts(leaf).await[5].parse().unwrap();
    h.sql("PRAGMA wal_checkpoint(TRUNCATE)").await;
    // Reading a page with an invalid type fails.
    let mut file = std::fs::read(h.path()).unwrap();
    file[offset] = 0xff;
    std::fs::write(h.path(), file).unwrap();
    assert_eq!(count(&h).await, 1200);
}

#[tokio::test]
async fn postgres_stops_a_count_at_its_time_limit() {
    let h = PostgresHarness::new(shared()).await;
    let store = h.store().await;
    let admin = store.admin();
    let mut blocker = PgConnection::connect(h.url()).await.unwrap();
    raw_sql("BEGIN; LOCK outbox_tasks").execute(&mut blocker).await.unwrap();
    assert_eq!(admin.backlog_size("default", HOUR, Duration::from_millis(100)).await.unwrap(), None);
    let waiting =
        "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    assert_eq!(h.texts(waiting).await, [""; 0]);

    blocker.close().await.unwrap();
    assert_eq!(admin.backlog_size("default", HOUR, HOUR).await.unwrap(), Some(0));
}
