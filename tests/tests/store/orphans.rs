//! Tests that orphan recovery scans a large queue in bounded batches. An orphan is a PROCESSING row that has
//! no claim.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{Change, Ordering, OrphansFrom, QueuePolicy};
use outbox_sweeper::{Sweeper, SweeperSettings};
use outbox_tests::contract::{Harness, Relay, StoreExt, When, insert, row};
use outbox_tests::harness::{PostgresHarness, SqliteHarness};
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection, Row};

use super::engines::on_each_engine;

/// Fills two queues with the same rows. Of every ten rows, two are orphans (one of them a retry), one is
/// delayed and one is parked. Every key in the default queue is marked as blocked, but only key 3 really has
/// a blocking event.
const FIXTURE_SQL: &str = "
    INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, status, claim_token, available_at, last_error, updated_at)
    SELECT queue, 'Order', (i % 40)::text,
      CASE WHEN i % 10 IN (1, 2) THEN 'PROCESSING' ELSE 'PENDING' END::outbox_status,
      CASE WHEN i % 10 IN (1, 2) THEN i END,
      CASE i % 10 WHEN 2 THEN now() + '1h' WHEN 3 THEN now() + '1h' WHEN 4 THEN 'infinity'::timestamptz END,
      CASE i % 10 WHEN 2 THEN 'down' END, now() - '1d'::interval
    FROM generate_series(1, 400) i, (VALUES ('default'), ('other')) q(queue) ORDER BY i;
    UPDATE outbox_tasks SET available_at = 'infinity' WHERE available_at > '8999-01-01';
    INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from)
    SELECT 'default', 'Order', i::text, CASE WHEN i % 2 = 0 THEN -1 ELSE (
        SELECT max(seq) FROM outbox_tasks WHERE queue = 'default' AND aggregate_id = '3') END, 0
    FROM generate_series(0, 39) i";

/// Returns the number of rows that this session has fetched through indexes since it last flushed its
/// statistics. PostgreSQL flushes statistics only between transactions.
pub(super) async fn rows_read(db: &mut PgConnection) -> i64 {
    let sql = "SELECT sum(pg_stat_get_xact_tuples_fetched(indexrelid))::bigint FROM pg_index
        WHERE indrelid = 'outbox_tasks'::regclass";
    sqlx::query_scalar(sql).fetch_one(db).await.expect("rows read")
}

#[tokio::test]
async fn bounded_batches_recover_every_orphan() {
    const LIMIT: i32 = 30;
    let h = PostgresHarness::new(shared()).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    sqlx::raw_sql(FIXTURE_SQL).execute(&mut db).await.expect("rows");
    let (mut step, mut kind, mut id, mut seq) = (Some(0), String::new(), String::new(), 0_i64);
    let (mut recovered, mut batches) = (0, 0);
    while let Some(current_step) = step {
        let mut batch = db.begin().await.expect("begin");
        let before = rows_read(&mut batch).await;
        let query = "SELECT * FROM outbox_recover_orphans_v2('default', 60000, true, $1, $2, $3, $4, $5)";
        let row = sqlx::query(query).bind(current_step).bind(&kind).bind(&id).bind(seq).bind(LIMIT);
        let row = row.fetch_one(&mut *batch).await.expect("recover batch");
        let read = rows_read(&mut batch).await - before;
        assert!(read <= i64::from(LIMIT) * 2, "one batch of step {current_step} read {read} rows");
        batch.commit().await.expect("commit");
        (recovered, batches) = (recovered + row.get::<i64, _>("recovered"), batches + 1);
        step = row.get("next_step");
        if step.is_some() {
            (kind, id, seq) = (row.get("next_type"), row.get("next_id"), row.get("next_seq"));
        }
    }
    assert_eq!(recovered, 80);
    assert!(batches > 400 / LIMIT, "recovery took only {batches} batches");
    let remaining = "SELECT queue, count(*) FROM outbox_tasks WHERE status = 'PROCESSING' GROUP BY queue";
    let remaining: Vec<(String, i64)> = sqlx::query_as(remaining).fetch_all(&mut db).await.expect("rows");
    assert_eq!(remaining, [("other".to_owned(), 80)]);
    let blocked = "SELECT aggregate_id FROM outbox_blocked_keys WHERE NOT released";
    let blocked: Vec<String> = sqlx::query_scalar(blocked).fetch_all(&mut db).await.expect("keys");
    assert_eq!(blocked, ["3"], "only the key with a blocking event should stay blocked");
}

#[tokio::test]
async fn parked_rows_without_a_block_are_delivered_only_after_a_release() {
    const HOUR: Duration = Duration::from_secs(3600);
    on_each_engine(async |h| {
        for (ordering, before_retry, after_retry) in
            [(Ordering::Key, vec!["B1"], vec!["A1", "A2"]), (Ordering::None, vec!["A2", "B1"], vec!["A1"])]
        {
            let mut relay = Relay::with(h, |policy| policy.ordering = ordering).await;
            relay.expect_nothing().await;
            let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
            h.park(seqs[0], When::In(HOUR), Some("down")).await;
            for seq in &seqs[1..] {
                h.park(*seq, When::Parked, None).await;
            }
            relay.expect_nothing().await;
            relay.store.recover_orphans(&relay.policy).await.expect("recover");
            relay.expect_nothing().await;
            let admin = relay.store.admin();
            let held = admin.held_events(&relay.policy.name, u32::MAX).await.expect("held events");
            let ids = Vec::from_iter(held.iter().map(|event| event.id));
            assert_eq!(admin.change(&Change::Release, &ids, None).await.expect("release"), 2);
            h.assert_invariants().await;
            let mut delivered = relay.drain().await;
            delivered.sort();
            assert_eq!(delivered, before_retry);
            h.park(seqs[0], When::Ago(HOUR), Some("down")).await;
            // Forget the scan cursor, which has passed that time.
            relay.crash();
            assert_eq!(relay.drain().await, after_retry);
        }
    })
    .await;
}

#[tokio::test]
async fn parked_orphans_are_recovered_in_order_without_the_held_rows_of_their_key() {
    on_each_engine(async |h| {
        for ordering in [Ordering::Key, Ordering::None] {
            let mut relay = Relay::with(h, |policy| (policy.ordering, policy.batch) = (ordering, 1)).await;
            relay.expect_nothing().await;
            let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "held")]).await;
            let long_ago = if h.concurrent_writers() { "'epoch'" } else { "0" };
            h.park(seqs[2], When::Parked, None).await;
            for seq in [seqs[1], seqs[0]] {
                h.park(seq, When::Parked, None).await;
                h.sql(&format!(
                    "UPDATE outbox_tasks SET status = 'PROCESSING', updated_at = {long_ago} WHERE seq = {seq}"
                ))
                .await;
            }
            relay.store.recover_orphans(&relay.policy).await.expect("recover");
            assert_eq!(relay.drain().await, ["A1", "A2"]);
            h.sql("DELETE FROM outbox_tasks").await;
        }
    })
    .await;
}

/// The sweep must find an orphan at the end of a queue, even if scanning the queue takes several rounds of
/// batches.
#[tokio::test]
async fn a_sweep_continues_to_the_last_row() {
    let h = PostgresHarness::new(shared()).await;
    h.edit("ALTER TABLE outbox_tasks DISABLE TRIGGER USER").await;
    h.edit("INSERT INTO outbox_tasks (aggregate_type, aggregate_id) SELECT 'Order', '1' FROM generate_series(1, 210000)").await;
    h.edit("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, claim_token, updated_at) VALUES ('Order', '2', 'PROCESSING', 1, now() - '1d'::interval)").await;
    let policy = Arc::new(QueuePolicy::named("default"));
    let report = Sweeper::new(h.store().await, vec![policy], SweeperSettings::default()).sweep_once().await;
    assert_eq!((report.orphans, report.errors.len()), (1, 0));
}

/// Delayed and ready rows alternate, and one in 250 is an orphan. The keys are not valid UTF-8.
#[tokio::test]
async fn sqlite_batches_neither_skip_nor_repeat_rows() {
    let h = SqliteHarness::new().await;
    h.edit(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 42000)
        INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, available_at, updated_at, status, claim_token)
        SELECT printf('%08x-0000-4000-8000-000000000000', i), 'Order', CAST(x'ff' AS TEXT) || (i / 9000),
          CASE WHEN i % 2 = 1 THEN 9223372036854775806 END, 0, iif(i % 500 < 2, 'PROCESSING', 'PENDING'), i FROM n",
    )
    .await;
    let (store, policy) = (h.store().await, QueuePolicy::named("default"));
    let (mut recovered, mut next) = (Vec::new(), Some(OrphansFrom::default()));
    while let Some(from) = next {
        let batch = store.recover_some_orphans(&policy, &from).await.expect("recover batch");
        recovered.push(batch.0);
        next = batch.1;
    }
    // A batch reads up to 10,000 rows, so the 21,000 ready rows and the 21,000 delayed rows take three
    // batches each. A seventh batch unblocks keys whose blocking event no longer exists.
    assert_eq!(recovered.len(), 7, "{recovered:?}");
    assert_eq!(recovered.iter().sum::<u64>(), 168, "{recovered:?}");
    assert_eq!(store.recover_orphans(&policy).await.expect("second recovery"), 0);
}
