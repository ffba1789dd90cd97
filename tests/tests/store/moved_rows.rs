//! Tests that a claim that is settled in parts survives a rewrite of the table on PostgreSQL.

use std::time::Duration;

use outbox_store::{Published, QueuePolicy, Settled, Verdict};
use outbox_tests::contract::{Harness, NewRow, Relay, insert, partition, published, release, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use uuid::Uuid;

use super::engines::on_each_postgres;

async fn location(h: &PostgresHarness, label: &str) -> Vec<String> {
    h.texts(&format!("SELECT ctid::text FROM outbox_tasks WHERE event_type = '{label}'")).await
}

/// Rewrites the table so that the event `to` has the location that the event `from` has now.
async fn give_location(h: &PostgresHarness, from: &str, to: &str) {
    let wanted = location(h, from).await;
    let moved = async {
        // `CLUSTER` also copies old row versions that a snapshot can still see, so this may take several attempts.
        while location(h, to).await != wanted {
            h.edit("CLUSTER outbox_tasks USING outbox_tasks_pkey").await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), moved).await.expect("CLUSTER did not move the row");
}

/// Claims two events and settles the first. The rewrite then moves the first event to the location of the second.
async fn settle_second_after_rewrite(h: &PostgresHarness, mode: Published, is_last: bool, verdict: Verdict) {
    h.edit("TRUNCATE outbox_tasks, outbox_claims, outbox_blocked_keys").await;
    let event = |id, label| NewRow { id: Uuid::from_u128(id), ..row(label, label) };
    insert(h, &[event(4, "first"), event(1, "second")]).await;
    let mut relay = Relay::with(h, |policy| policy.published = mode).await;
    let claim = relay.expect(&["first", "second"]).await;
    // The claimed rows are in the slots 3 and 4. These rows make the first event the fourth in the order of ids.
    insert(h, &[event(2, "filler").queue("other"), event(3, "filler").queue("other")]).await;
    let (first, second) = partition(&claim, [false, true]);
    if !is_last {
        // Pretend that a third event is still in flight.
        h.edit("UPDATE outbox_claims SET task_count = 3").await;
    }
    let in_flight = usize::from(!is_last);
    // The first row must stay in the table, so it is kept under either setting.
    let keep = QueuePolicy { published: Published::Keep, ..(*relay.policy).clone() };
    let receipt = Verdict::Published { receipt: Some("first".to_owned()) };
    let settled = relay.store.settle(&keep, &first, &[receipt], in_flight + 1).await;
    assert_eq!(settled.expect("settle the first part"), Settled::Done);

    give_location(h, "second", "first").await;
    let verdicts = [verdict];
    let settled = relay.store.settle(&relay.policy, &second, &verdicts, in_flight).await;
    assert_eq!(settled.expect("settle the second part"), Settled::Done);

    let mut expected = vec![("PUBLISHED", Some("first"))];
    match &verdicts[0] {
        Verdict::Published { .. } if mode == Published::Delete => {}
        Verdict::Published { receipt } => expected.push(("PUBLISHED", receipt.as_deref())),
        _ => expected.push(("PENDING", None)),
    }
    let rows = h.rows().await;
    let found: Vec<_> = rows
        .iter()
        .filter(|row| row.label != "filler")
        .map(|row| (row.status.as_str(), row.receipt.as_deref()))
        .collect();
    assert_eq!(found, expected, "{mode:?}, last part: {is_last}, {verdicts:?}");
}

#[tokio::test]
async fn a_settled_row_that_takes_the_location_of_a_claimed_row_does_not_take_its_verdict() {
    let cases = [
        (Published::Keep, true, published()),
        (Published::Keep, false, published()),
        (Published::Delete, true, published()),
        (Published::Delete, false, published()),
        (Published::Keep, true, retry()),
        (Published::Keep, true, release()),
    ];
    on_each_postgres(async |h| {
        for (mode, is_last, verdict) in cases.clone() {
            settle_second_after_rewrite(h, mode, is_last, verdict).await;
        }
    })
    .await;
}
