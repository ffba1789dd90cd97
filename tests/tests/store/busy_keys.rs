//! Tests claims that are limited per key, and claims that are settled in parts.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use outbox_store::{Claim, Claimed, Event, Published, Settled, Verdict};
use outbox_tests::contract::{Relay, insert, labels, partition, published, retry, row};
use outbox_tests::harness::SqlHarness;

use crate::engines::{on_each_engine, on_each_postgres};

const BATCH: u32 = 20;

/// More rows than the largest scan reads, which is 64 batches.
const BACKLOG: u32 = 100 * BATCH;

/// Inserts `count` events. `key` is a SQL expression that may use the event's number `n`, which starts at 0.
async fn insert_bulk(h: &dyn SqlHarness, count: u32, key: &str) {
    h.sql(&format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < {count})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) SELECT 'Order', {key}, 'bulk' FROM numbers"
    ))
    .await;
}

async fn slow_relay(h: &dyn SqlHarness, rows_per_key: usize) -> Relay {
    let mut relay = Relay::new(h, BATCH).await;
    relay.limit_claims(BATCH as usize, rows_per_key);
    relay
}

fn keys(claim: &Claim) -> Vec<&str> {
    claim.events.iter().map(|event| &*event.aggregate_id).collect()
}

/// Claims until the search for hidden keys has found one.
async fn rows_after_polling(relay: &mut Relay) -> Claim {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        if let Claimed::Rows(claim) = relay.claim().await {
            return claim;
        }
        assert!(Instant::now() < deadline, "the key is still hidden");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Delivers all events, checks their order per key, and returns their number.
async fn drain_in_order(relay: &mut Relay) -> usize {
    let (mut last, mut count) = (HashMap::new(), 0);
    while let Claimed::Rows(claim) = relay.claim().await {
        for event in &claim.events {
            assert!(
                last.insert(event.aggregate_id.clone(), event.seq) < Some(event.seq),
                "row {}",
                event.seq
            );
        }
        count += claim.events.len();
        relay.publish(&claim).await;
    }
    count
}

#[tokio::test]
async fn overlapping_claims_of_a_backlog_skip_keys_in_flight_and_respect_their_limits() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, BATCH).await;
        // Every fourth event has the same key, and the others have their own keys.
        insert_bulk(h, 10 * BATCH, "CASE n % 4 WHEN 0 THEN 0 ELSE n END").await;
        let mut claims: Vec<Claim> = Vec::new();
        for _ in 0..3 {
            let Claimed::Rows(claim) = relay.claim().await else { panic!("expected rows") };
            assert!((1..=BATCH as usize).contains(&claim.events.len()) && claim.more);
            let in_flight: Vec<_> = claims.iter().flat_map(|claim| &claim.events).map(Event::key).collect();
            assert!(claim.events.iter().all(|event| !in_flight.contains(&event.key())));
            claims.push(claim);
        }
        let claimed: usize = claims.iter().map(|claim| claim.events.len()).sum();
        for claim in &claims {
            relay.publish(claim).await;
        }
        assert_eq!(claimed + drain_in_order(&mut relay).await, 10 * BATCH as usize);
    })
    .await;
}

#[tokio::test]
async fn a_backlog_behind_an_event_in_flight_does_not_hide_other_keys() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 5).await;
        insert(h, &[row("A", "A1")]).await;
        let slow = relay.expect(&["A1"]).await;
        insert_bulk(h, BACKLOG, "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        let other = relay.expect(&["B1"]).await;
        relay.publish(&other).await;
        h.assert_invariants().await;
        assert_eq!(relay.store.stats().await.unwrap()[0].blocked_keys, 0, "a busy key is not a failure");

        relay.settle_all(&slow, Verdict::Requeue).await;
        // Another relay takes whole batches.
        assert_eq!(drain_in_order(&mut Relay::new(h, BATCH).await).await, BACKLOG as usize + 1);
        assert_eq!(h.blocks().await, []);
    })
    .await;
}

#[tokio::test]
async fn a_new_key_behind_a_searched_backlog_is_claimed_at_once() {
    for rows_per_key in [5, BATCH as usize] {
        on_each_engine(async |h| {
            let mut relay = slow_relay(h, rows_per_key).await;
            insert_bulk(h, 10 * BATCH, "'A'").await;
            relay.rows().await;
            relay.expect_held().await;
            assert_eq!(h.blocks().await, [], "the backlog hides nothing");
            insert(h, &[row("B", "B1")]).await;
            relay.expect(&["B1"]).await;
        })
        .await;
    }
}

#[tokio::test]
async fn a_key_just_beyond_the_window_is_claimed_without_parking() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 2).await;
        insert_bulk(h, 10 * BATCH, &format!("CASE n WHEN {} THEN 'B' ELSE 'A' END", BATCH + 5)).await;
        assert_eq!(keys(&relay.rows().await), ["A", "A", "B"]);
        assert_eq!(h.blocks().await, []);
    })
    .await;
}

#[tokio::test]
async fn a_busy_key_just_beyond_the_window_does_not_hide_other_keys() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 2).await;
        insert_bulk(h, BACKLOG, &format!("CAST(n / {} % 2 AS TEXT)", BATCH + 10)).await;
        insert(h, &[row("B", "B1")]).await;
        assert_eq!(keys(&relay.rows().await), ["0", "0", "1", "1"]);
        assert_eq!(keys(&rows_after_polling(&mut relay).await), ["B"]);
    })
    .await;
}

#[tokio::test]
async fn a_slow_backlog_is_parked_before_other_keys_arrive() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 64).await;
        relay.limit_claims(64, 2);
        insert_bulk(h, 400, "'A'").await;
        relay.rows().await;
        relay.expect_held().await;
        // The search is then due to start again.
        tokio::time::sleep(Duration::from_millis(300)).await;
        relay.expect_held().await;
        assert_eq!(h.blocks().await, [], "a sink that takes whole batches is not slow");

        relay.limit_claims(16, 2);
        let deadline = Instant::now() + Duration::from_secs(30);
        while h.blocks().await.is_empty() {
            assert!(Instant::now() < deadline, "the backlog is still ready");
            relay.expect_held().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn the_rows_of_a_blocked_key_cause_no_parking_of_other_keys() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 2).await;
        insert(h, &[row("B", "B1")]).await;
        let failed = relay.expect(&["B1"]).await;
        relay.settle_all(&failed, retry()).await;
        insert_bulk(h, 20 * BATCH, "CASE n % 100 WHEN 99 THEN 'B' ELSE 'A' END").await;
        for _ in 0..5 * BATCH {
            let claim = relay.rows().await;
            relay.expect_held().await;
            relay.publish(&claim).await;
        }
        assert_eq!(h.blocks().await.iter().map(|block| &*block.key).collect::<Vec<_>>(), ["B"]);
    })
    .await;
}

/// The search passes the key's second event while its first is in the window.
#[tokio::test]
async fn a_key_that_has_left_the_window_is_found_again_while_the_backlog_stands_still() {
    for rows_per_key in [5, BATCH as usize] {
        on_each_engine(async |h| {
            let mut relay = slow_relay(h, rows_per_key).await;
            insert_bulk(h, 20 * BATCH, "CASE n % 200 WHEN 0 THEN 'B' ELSE 'A' END").await;
            let claim = relay.rows().await;
            relay.expect_held().await;
            let (rare, rest) = partition(&claim, claim.events.iter().map(|event| event.aggregate_id == "A"));
            publish_part(&relay, &rare, &rest).await;
            assert_eq!(keys(&rows_after_polling(&mut relay).await), ["B"]);
        })
        .await;
    }
}

#[tokio::test]
async fn claims_get_past_a_backlog_whose_events_finish_at_once() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 2).await;
        insert_bulk(h, BACKLOG, "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        for claims in 1.. {
            let claim = relay.rows().await;
            relay.publish(&claim).await;
            if labels(&claim.events).contains(&"B1") {
                break;
            }
            assert!(claims < BACKLOG / BATCH, "key B is still hidden after {claims} claims");
        }
    })
    .await;
}

#[tokio::test]
async fn a_backlog_written_key_after_key_is_claimed_across_keys() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 5).await;
        insert_bulk(h, 16 * 40, "CAST(n / 40 AS TEXT)").await;
        // The second round claims parked rows.
        for _ in 0..2 {
            let (mut claims, mut per_key) = (Vec::new(), HashMap::new());
            while let Claimed::Rows(claim) = relay.claim().await {
                claim
                    .events
                    .iter()
                    .for_each(|event| *per_key.entry(event.aggregate_id.clone()).or_insert(0) += 1);
                claims.push(claim);
            }
            assert!(per_key.len() == 16 && per_key.values().all(|count| *count <= 5), "{per_key:?}");
            for claim in claims {
                relay.publish(&claim).await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_parked_backlog_still_counts_toward_the_oldest_age() {
    on_each_engine(async |h| {
        let mut relay = slow_relay(h, 1).await;
        insert_bulk(h, 10 * BATCH, "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        let an_hour = if h.concurrent_writers() { "interval '1 hour'" } else { "3600000" };
        h.sql(&format!("UPDATE outbox_tasks SET created_at = created_at - {an_hour}")).await;
        while let Claimed::Rows(_) = relay.claim().await {}
        assert_eq!(h.blocks().await.len(), 1);
        let age = relay.store.stats().await.unwrap()[0].oldest_pending_age;
        assert!(age > Some(Duration::from_secs(3500)), "{age:?}");
    })
    .await;
}

async fn publish_part(relay: &Relay, part: &Claim, rest: &Claim) {
    let verdicts = vec![published(); part.events.len()];
    let settled = relay.store.settle(&relay.policy, part, &verdicts, rest.events.len()).await;
    assert_eq!(settled.unwrap(), Settled::Done);
}

#[tokio::test]
async fn a_settled_part_frees_its_keys_and_the_rest_keeps_its_lease() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, BATCH).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let claim = relay.expect(&["A1", "B1"]).await;
        insert(h, &[row("A", "A2"), row("B", "B2")]).await;
        let (part, rest) = partition(&claim, [true, false]);
        publish_part(&relay, &part, &rest).await;
        let next = relay.expect(&["B2"]).await;
        relay.publish(&next).await;
        h.expire_claims().await;
        assert_eq!(relay.sweep().await[0].recovered, 1);
        assert_eq!(relay.drain().await, ["A1", "A2"]);
    })
    .await;
}

/// `VACUUM FULL` can give a row the former location of another row of its claim.
#[tokio::test]
async fn settling_a_part_never_settles_a_row_that_is_still_in_flight() {
    for published in [Published::Keep, Published::Delete] {
        on_each_postgres(async |h| {
            let h: &dyn SqlHarness = h;
            let mut relay = Relay::with(h, |policy| policy.published = published).await;
            insert(h, &[row("A", "A1"), row("B", "B1")]).await;
            let claim = relay.expect(&["A1", "B1"]).await;
            let (mut part, rest) = partition(&claim, [false, true]);
            part.events[0].row = rest.events[0].row;
            publish_part(&relay, &part, &rest).await;
            relay.settle_all(&rest, Verdict::Requeue).await;
            assert_eq!(relay.drain().await, ["B1"]);
        })
        .await;
    }
}
