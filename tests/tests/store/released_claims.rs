//! Tests the results that the claim functions of earlier releases translate from `outbox_claim_v4`.

use outbox_tests::contract::{Relay, insert, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::postgres::shared;

const ARGUMENTS: &str = "'default', 1, 'old', 60000, 100, 1000000, false, 0, '-infinity', '{}', '{}', '{}'";

/// Relays up to 722e7b8 sort every batch by priority, and unblock a key only if its event is marked.
#[tokio::test]
async fn ordered_events_have_no_priority_and_blocking_events_are_marked() {
    let h = &PostgresHarness::new(shared()).await;
    let mut relay = Relay::new(h, 10).await;
    insert(h, &[row("A", "A1")]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    insert(h, &[row("B", "B1")]).await;
    h.sql("UPDATE outbox_tasks SET priority = 5").await;
    h.sql("UPDATE outbox_tasks SET available_at = now() WHERE last_error IS NOT NULL").await;
    let claim = format!(
        "SELECT concat_ws(' ', outcome, event_event_type, event_priority, event_is_hold)
         FROM outbox_claim_v1({ARGUMENTS}, 0, false, 100) ORDER BY event_seq NULLS FIRST"
    );
    assert_eq!(h.texts(&claim).await, ["Rows", "A1 0 t", "B1 0 f"]);
}

/// Relays of 5e9f2d13 read a large batch after the commit, so that sending it holds no lock.
#[tokio::test]
async fn a_large_batch_is_returned_as_locations_on_request() {
    let h = &PostgresHarness::new(shared()).await;
    let _relay = Relay::new(h, 100).await;
    insert(h, &Vec::from_iter((0..17).map(|n| row(&n.to_string(), "x")))).await;
    // A binary `tid[]` has a header of 20 bytes, and 10 bytes per element.
    let claim = format!(
        "SELECT concat_ws(' ', outcome, (octet_length(event_payload_bytes) - 20) / 10)
         FROM set_config('outbox.reads_after_commit', 'on', true) setting,
             LATERAL (SELECT * FROM outbox_claim_unordered_v1({ARGUMENTS}) WHERE setting = 'on' OFFSET 0) claim"
    );
    assert_eq!(h.texts(&claim).await, ["Rows", "Locations 17"]);
}
