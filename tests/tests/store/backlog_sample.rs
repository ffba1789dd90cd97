//! Tests the size and the random sample of a large backlog, and that both are read through indexes.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use outbox_store::{OutstandingWork, SampledRows, Store};
use outbox_tests::contract::Harness;
use outbox_tests::fixture::Engine;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::shared;
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use crate::engines::on_each_engine;
use crate::jobs::worker::HOUR;
use crate::pages::PageCounter;

const MILLION: u64 = 1_000_000;
const WINDOW: i64 = OutstandingWork::MAX_BACKLOG_SIZE;

/// Returns a statement that inserts `count` rows. `values` are their queue, key, type and `available_at`, and can use
/// the row's number `n`. The ids are in order, which makes the statement faster.
fn insert(engine: Engine, count: u64, values: &str) -> String {
    let (numbers, id) = match engine {
        Engine::Postgres => {
            (format!("SELECT generate_series(1, {count})"), "lpad(to_hex(last + n), 32, '0')::uuid")
        }
        Engine::Sqlite => (
            format!("SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count}"),
            "printf('00000000-0000-0000-0000-%012d', last + n)",
        ),
    };
    format!(
        "WITH RECURSIVE numbers (n) AS ({numbers}),
         earlier (last) AS MATERIALIZED (SELECT coalesce(max(seq), 0) FROM outbox_tasks)
         INSERT INTO outbox_tasks (id, aggregate_type, queue, aggregate_id, event_type, available_at)
         SELECT {id}, 'Tenant', {values} FROM earlier CROSS JOIN numbers"
    )
}

/// Interleaves a million rows of the queue `ready` with a million that wait behind one key in the queue `parked`.
/// The middle fifth of each is a flood.
fn two_backlogs(engine: Engine) -> String {
    let values = format!(
        "CASE n % 2 WHEN 0 THEN 'ready' ELSE 'parked' END, CASE n % 2 WHEN 0 THEN n ELSE 0 END,
         CASE WHEN n BETWEEN 800001 AND 1200000 THEN 'flood' END, CASE n % 2 WHEN 1 THEN {}{} END",
        engine.infinity(),
        if engine == Engine::Postgres { "::timestamptz" } else { "" }
    );
    engine.keeping_infinity(&insert(engine, 2 * MILLION, &values))
}

async fn pending(store: &dyn Store, queue: &str) -> u64 {
    store.stats().await.unwrap().iter().find(|stats| stats.queue == queue).unwrap().pending
}

async fn assert_floods_are_found(store: &dyn Store) {
    let admin = store.admin();
    for queue in ["ready", "parked"] {
        let count = admin.unsettled_count(queue, HOUR).await.unwrap();
        assert_eq!(count.unwrap_or(pending(store, queue).await), MILLION, "{queue}");
        let sample = admin.backlog_sample(queue, WINDOW, HOUR).await.unwrap().unwrap();
        let (rows, other) =
            if queue == "ready" { (sample.ready, sample.parked) } else { (sample.parked, sample.ready) };
        assert_eq!(
            (rows.total, rows.events.len(), other.total, sample.retried.total),
            (MILLION, 10_000, 0, 0)
        );
        assert!(rows.events.iter().all(|event| event.queue == queue));
        // Two percentage points are five standard deviations.
        let flood = rows.events.iter().filter(|event| event.event_type.is_some()).count();
        assert!(flood.abs_diff(2000) <= 200, "{queue}: {flood} of 10,000 rows");
    }
}

#[tokio::test]
async fn a_million_rows_are_sampled_with_few_page_reads_on_postgres() {
    let h = PostgresHarness::new(shared()).await;
    // Statistics from before the flood make a scan of the table look cheap.
    let load = format!(
        "ANALYZE outbox_tasks; SET session_replication_role = replica; {}",
        two_backlogs(Engine::Postgres)
    );
    let mut counter = PageCounter::start(&h, &["outbox_tasks"]).await;
    let mut db = PgConnection::connect(h.url()).await.unwrap();
    raw_sql(AssertSqlSafe(load)).execute(&mut db).await.unwrap();
    db.close().await.unwrap();
    let scanned = "SELECT seq_tup_read::text FROM pg_stat_user_tables WHERE relname = 'outbox_tasks'";
    counter.take_count().await;
    let scanned_before = h.texts(scanned).await;

    let store = h.store().await;
    assert!(pending(&*store, "ready").await.abs_diff(MILLION) <= MILLION / 10);
    assert_floods_are_found(&*store).await;
    store.close().await;
    let pages = counter.take_count().await;
    assert_eq!(h.texts(scanned).await, scanned_before, "a sequential scan has read rows");
    // Before a vacuum, each of the four scans also visits the table's 58,000 pages.
    assert!((1..500_000).contains(&pages), "{pages}");
}

#[tokio::test]
async fn a_million_rows_are_sampled_without_a_table_scan_on_sqlite() {
    let h = SqliteHarness::new().await;
    h.sql(&insert(Engine::Sqlite, 1000, "'other', n, NULL, NULL")).await;
    h.sql("UPDATE outbox_tasks SET status = 'PUBLISHED'").await;
    let leaf = "SELECT CAST(pgoffset AS TEXT) FROM dbstat WHERE name = 'outbox_tasks' AND pagetype = 'leaf'";
    let offset = h.texts(leaf).await[5].parse().unwrap();
    // The checks of each row would take most of the test's time.
    h.sql("DROP TRIGGER outbox_insert_guard; DROP TRIGGER outbox_id_reused; PRAGMA ignore_check_constraints = on").await;
    h.sql(&two_backlogs(Engine::Sqlite)).await;
    h.sql("PRAGMA wal_checkpoint(TRUNCATE)").await;
    // A scan of the table would fail at this page of delivered rows, whose type is now invalid.
    let file = std::fs::File::options().write(true).open(h.path()).unwrap();
    file.write_all_at(&[0xff], offset).unwrap();
    assert_floods_are_found(&*h.store().await).await;
}

fn engine_of(h: &dyn SqlHarness) -> Engine {
    if h.concurrent_writers() { Engine::Postgres } else { Engine::Sqlite }
}

#[tokio::test]
async fn the_statistics_leave_out_the_later_traffic_of_other_queues() {
    on_each_engine(async |h| {
        h.sql(&insert(engine_of(h), 12_000, "'stopped', n, NULL, NULL")).await;
        h.sql(&insert(engine_of(h), 3000, "'busy', n, NULL, NULL")).await;
        assert_eq!(pending(&*h.store().await, "stopped").await, 12_000);
    })
    .await;
}

#[tokio::test]
async fn a_sample_covers_only_its_window_and_is_exact_up_to_its_size() {
    on_each_engine(async |h| {
        h.sql(&insert(engine_of(h), 10_001, "'default', n, NULL, NULL")).await;
        let store = h.store().await;
        for (window, is_partial) in [(100, false), (10_000, false), (10_001, true)] {
            let rows = store.admin().backlog_sample("default", window, HOUR).await.unwrap().unwrap().ready;
            assert_eq!((rows.total.cast_signed(), rows.is_partial()), (window, is_partial));
            let seqs: BTreeSet<_> = rows.events.iter().map(|event| event.seq).collect();
            assert_eq!(seqs.len() as i64, window.min(SampledRows::MAX_ROWS));
            assert!(seqs.last() <= Some(&window));
        }
    })
    .await;
}

#[tokio::test]
async fn postgres_stops_a_count_and_a_sample_at_their_time_limit() {
    let h = PostgresHarness::new(shared()).await;
    let store = h.store().await;
    let (admin, limit) = (store.admin(), Duration::from_millis(100));
    let mut blocker = PgConnection::connect(h.url()).await.unwrap();
    raw_sql("BEGIN; LOCK outbox_tasks").execute(&mut blocker).await.unwrap();
    assert_eq!(admin.unsettled_count("default", limit).await.unwrap(), None);
    assert_eq!(admin.backlog_sample("default", WINDOW, limit).await.unwrap(), None);

    blocker.close().await.unwrap();
    assert_eq!(admin.unsettled_count("default", HOUR).await.unwrap(), Some(0));
}
