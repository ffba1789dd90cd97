//! Measures whether a large backlog on one blocked key makes PostgreSQL read more pages to deliver other
//! keys, or makes their claims slower.
#![allow(clippy::print_stderr)] // The test prints its measurements.

use std::sync::Arc;
use std::time::Duration;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::{Claim, Claimed, Published, QueuePolicy, Settled, Store, Verdict};
use outbox_tests::contract::{Available, Harness, Relay, StoreExt, insert, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::postgres::{Postgres, shared};
use sqlx::{Connection, PgConnection};

use super::pages::{PageCounter, exclusive_server};

const TABLES: &[&str] = &["outbox_tasks", "outbox_claims", "outbox_queues", "outbox_blocked_keys"];

const HOT_KEY: &str = "hot";

/// The test's phases and their limits on page accesses. Each limit is a multiple of the count measured with
/// no blocked key. The first phase has a higher limit because it parks the waiting events. Parking an event
/// writes to two indexes, but claiming and settling an event writes to none.
const PHASES: [(&str, f64); 3] = [("parking", 1.35), ("blocked", 1.1), ("released", 1.1)];

/// Returns the number of events that wait on the blocked key. Each phase delivers the same number of events
/// for other keys.
fn rows() -> usize {
    if outbox_tests::is_long_run() { 100_000 } else { 20_000 }
}

/// Delivering a backlog accesses about as many pages whether or not one of its keys is blocked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_key_does_not_increase_page_reads_for_other_keys() {
    let (server, _guard) = exclusive_server().await;
    let (baseline, blocked) = (pages_per_row(server, false).await, pages_per_row(server, true).await);
    // Without a blocked key, the last two phases do the same work. Use the higher count for both, because
    // a late vacuum can lower either count.
    let steady = baseline[1].max(baseline[2]);
    let baseline = [baseline[0], steady, steady];
    for ((phase, max_ratio), (baseline, blocked)) in PHASES.into_iter().zip(baseline.into_iter().zip(blocked))
    {
        eprintln!("{phase}: {blocked:.2} pages per row, {baseline:.2} with nothing blocked");
        assert!(
            blocked < baseline * max_ratio,
            "{phase}: {blocked:.2} pages per row, {baseline:.2} with nothing blocked"
        );
    }
}

/// Returns the page accesses in each phase, divided by the number of rows delivered for keys other than
/// `HOT_KEY`.
async fn pages_per_row(server: &'static Postgres, blocked: bool) -> [f64; 3] {
    let h = PostgresHarness::new(server).await;
    let mut pages = PageCounter::start(&h, TABLES).await;
    let mut costs = [0.0; 3];
    for ((phase, _), cost) in PHASES.iter().zip(&mut costs) {
        fill(h.url(), *phase == "parking").await;
        pages.take_count().await;
        deliver(h.url(), blocked && *phase != "released").await;
        *cost = pages.take_count().await as f64 / rows() as f64;
    }
    costs
}

/// Inserts rows for keys other than `HOT_KEY`, and makes the blocking event due for a retry. If `hot` is set,
/// the inserted rows alternate with rows for `HOT_KEY`.
async fn fill(url: &str, hot: bool) {
    let mut db = PgConnection::connect(url).await.expect("connect");
    let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) \
        SELECT 'Order', key, '{}' FROM generate_series(1, $1) i, unnest(ARRAY[$2, (i % 1000)::text]) key \
        WHERE key IS NOT NULL";
    let rows = i64::try_from(rows()).expect("rows");
    sqlx::query(insert).bind(rows).bind(hot.then_some(HOT_KEY)).execute(&mut db).await.expect("insert");
    let due = "UPDATE outbox_tasks SET available_at = now() WHERE last_error IS NOT NULL";
    sqlx::query(due).execute(&mut db).await.expect("due");
    sqlx::raw_sql("VACUUM ANALYZE outbox_tasks").execute(&mut db).await.expect("vacuum");
    db.close().await.expect("close");
}

/// Claims and settles batches until the rows of every key except `HOT_KEY` are delivered.
async fn deliver(url: &str, blocked: bool) {
    let store = PostgresStore::connect(PostgresOptions::from_url(url).expect("url")).await.expect("connect");
    let mut policy = QueuePolicy::named("default");
    policy.published = Published::Delete;
    let policy = Arc::new(policy);
    let mut claimer = store.batch_claimer(Arc::clone(&policy));
    let mut delivered = 0;
    while delivered < rows() {
        match claimer.claim().await.expect("claim") {
            Claimed::Rows(claim) => {
                let verdicts = verdicts(&claim, blocked);
                assert_eq!(store.settle(&policy, &claim, &verdicts, 0).await.expect("settle"), Settled::Done);
                delivered += claim.events.iter().filter(|event| event.aggregate_id != HOT_KEY).count();
            }
            // The claim found only rows of the blocked key, so it parked them and returned no events.
            Claimed::Busy => {}
            other => panic!("{other:?} after {delivered} rows"),
        }
    }
    drop(claimer);
    store.close().await;
}

/// Returns the verdicts for a claim. If `blocked` is set, the first event of `HOT_KEY` keeps failing. Its
/// first two retries are immediate, and the next is delayed by an hour.
fn verdicts(claim: &Claim, blocked: bool) -> Vec<Verdict> {
    let mut is_first = true;
    let verdict = |event: &outbox_store::Event| {
        if !blocked || event.aggregate_id != HOT_KEY {
            return Verdict::Published { receipt: None };
        }
        if !std::mem::take(&mut is_first) {
            return Verdict::Requeue;
        }
        let after = Duration::from_secs(if event.retry_count % 3 == 2 { 3600 } else { 0 });
        Verdict::Retry { after, error: "unclear".to_owned() }
    };
    claim.events.iter().map(verdict).collect()
}

#[tokio::test]
async fn other_keys_keep_the_fast_path_beside_a_blocked_key() {
    let h = &PostgresHarness::new(shared()).await;
    let mut relay = Relay::new(h, 500).await;
    insert(h, &[row("A", "A1")]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    insert(h, &[row("A", "A2"), row("B", "B1")]).await;
    assert_eq!(relay.drain().await, ["B1"]);
    assert_eq!(h.rows().await[1].available, Available::Parked);

    h.sql("DROP FUNCTION outbox_claim_general_path_v1").await;
    insert(h, &[row("B", "B2")]).await;
    assert_eq!(relay.drain().await, ["B2"]);
}

/// With more than 2,000 blocks, a claim looks up each key's block instead of listing them.
#[tokio::test]
async fn the_last_of_very_many_blocks_holds_its_key() {
    let h = &PostgresHarness::new(shared()).await;
    let mut relay = Relay::new(h, 3000).await;
    insert(h, &Vec::from_iter((0..2100).map(|n| row(&n.to_string(), "first")))).await;
    let claim = relay.rows().await;
    relay.settle_all(&claim, retry()).await;
    let last = h.texts("SELECT aggregate_id FROM outbox_blocked_keys ORDER BY no DESC LIMIT 1").await;
    insert(h, &[row(&last[0], "follower"), row("B", "B1")]).await;
    assert_eq!(relay.drain().await, ["B1"]);
}

/// The cursor for blocks cannot pass the oldest block.
#[tokio::test]
async fn a_key_that_stays_blocked_gets_a_new_number() {
    let h = &PostgresHarness::new(shared()).await;
    let mut relay = Relay::new(h, 10).await;
    insert(h, &[row("A", "A1")]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    h.sql("SELECT setval('outbox_blocked_keys_no_seq', 1000)").await;
    insert(h, &[row("A", "A2")]).await;
    relay.expect_nothing().await;
    assert_eq!(h.texts("SELECT no::text FROM outbox_blocked_keys").await, ["1001"]);
}
