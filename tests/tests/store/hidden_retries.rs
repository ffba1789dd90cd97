//! Tests that a claimable due row gets its turn, although delayed rows that cannot be claimed are due earlier.

use std::time::Duration;

use outbox_store::Verdict;
use outbox_store::limits::QueueLimits;
use outbox_tests::contract::{NewRow, Relay, When, insert, labels, row};
use outbox_tests::harness::SqlHarness;

use crate::engines::on_each_engine;

const BATCH: u32 = 8;
const HOUR: Duration = Duration::from_secs(3600);

fn delayed(key: &str, label: &str) -> NewRow {
    row(key, label).when(When::In(HOUR))
}

async fn insert_retry(h: &dyn SqlHarness, relay: &mut Relay) {
    insert(h, &[row("failing", "hidden")]).await;
    let claim = relay.expect(&["hidden"]).await;
    relay.settle_all(&claim, Verdict::Retry { after: HOUR, error: "failed".to_owned() }).await;
}

async fn insert_delayed_rows_of_a(h: &dyn SqlHarness) {
    insert(h, &(0..3 * BATCH).map(|_| delayed("A", "delayed")).collect::<Vec<_>>()).await;
}

/// Inserts a backlog, and delayed rows that wait for it. All delayed rows become due, and the hidden row is due last.
async fn hide(h: &dyn SqlHarness) {
    let backlog = (0..100 * BATCH).map(|n| row(&format!("new-{n}"), "new"));
    let behind_backlog = (0..20 * BATCH).map(|n| delayed(&format!("delayed-{n}"), "delayed"));
    insert(h, &backlog.chain(behind_backlog).collect::<Vec<_>>()).await;
    h.age(Duration::from_secs(60)).await;
    h.sql("UPDATE outbox_tasks SET available_at = created_at WHERE event_type = 'delayed'").await;
    h.make_due(&[]).await;
}

/// Uses a new relay, whose search for retries has not passed any rows yet.
async fn assert_hidden_row_gets_a_turn(h: &dyn SqlHarness) {
    let mut relay = Relay::new(h, BATCH).await;
    for _ in 0..3 {
        let claim = relay.rows().await;
        if labels(&claim.events).contains(&"hidden") {
            return;
        }
        relay.publish(&claim).await;
    }
    panic!("the row got no turn in three claims");
}

#[tokio::test]
async fn delayed_rows_behind_an_event_in_flight_do_not_hide_a_retry() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, BATCH).await;
        insert_retry(h, &mut relay).await;
        insert_delayed_rows_of_a(h).await;
        insert(h, &[row("A", "slow")]).await;
        relay.expect(&["slow"]).await;
        hide(h).await;
        assert_hidden_row_gets_a_turn(h).await;
    })
    .await;
}

#[tokio::test]
async fn delayed_rows_behind_a_ready_row_do_not_hide_a_retry() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, BATCH).await;
        insert_retry(h, &mut relay).await;
        relay.store.set_limits("default", QueueLimits::new(Some(1), None)).await.expect("limits");
        insert(h, &["B", "C", "D", "A"].map(|key| row(key, "new"))).await;
        insert_delayed_rows_of_a(h).await;
        hide(h).await;
        assert_hidden_row_gets_a_turn(h).await;
    })
    .await;
}

#[tokio::test]
async fn delayed_rows_behind_a_backlog_do_not_hide_one_that_precedes_it() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "slow"), delayed("early", "hidden")]).await;
        Relay::new(h, BATCH).await.expect(&["slow"]).await;
        hide(h).await;
        assert_hidden_row_gets_a_turn(h).await;
    })
    .await;
}
