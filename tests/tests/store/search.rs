//! Tests text search and paging of events on both stores.

use outbox_store::{AdminStore, Change, EventFilter, Phase, StoredEvent, StoredPayload};
use outbox_tests::harness::each_engine;

const WINDOW: u32 = 10_000;

/// Reads all matches in pages of `size` events.
async fn page_through(admin: &dyn AdminStore, mut filter: EventFilter, size: u32) -> Vec<StoredEvent> {
    let mut events = Vec::new();
    loop {
        let page = admin.find(&filter, WINDOW, size).await.unwrap().events;
        let Some(last) = page.last() else { return events };
        let position = (last.at(), last.seq);
        assert!(filter.before.is_none_or(|before| position < before), "the page did not advance");
        filter.before = Some(position);
        events.extend(page);
    }
}

#[tokio::test]
async fn paging_lists_every_event_once_even_if_timestamps_are_equal() {
    for harness in each_engine().await {
        let store = harness.store().await;
        let admin = store.admin();
        harness
            .sql(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) \
                 WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 120) \
                 SELECT 'Order', CAST(n % 7 AS text), CASE n % 2 WHEN 0 THEN 'Even' ELSE 'Odd' END FROM numbers",
            )
            .await;
        let ids = admin.ids(&EventFilter::default()).await.unwrap();
        // One transaction gives all its rows the same `settled_at`.
        assert_eq!(admin.change(&Change::Cancel, &ids[30..90], None).await.unwrap(), 60);
        // Rewrite some rows, so that their physical order differs from their seq order.
        harness.sql("UPDATE outbox_tasks SET last_error = 'x' WHERE seq % 3 = 0").await;
        let even = EventFilter { text: Some("eve".to_owned()), ..EventFilter::default() };
        let mut ready = even.clone();
        ready.phase = Some(Phase::Ready);
        for (filter, count) in [(EventFilter::default(), 120), (even, 60), (ready, 30)] {
            let all = admin.find(&filter, WINDOW, WINDOW).await.unwrap().events;
            assert_eq!(all.len(), count);
            assert_eq!(page_through(admin, filter, 7).await, all);
        }
    }
}

#[tokio::test]
async fn text_matches_an_aggregate_id_an_id_prefix_or_part_of_a_type() {
    for harness in each_engine().await {
        let store = harness.store().await;
        let admin = store.admin();
        harness
            .sql(
                "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type) VALUES \
                 ('abcdef12-0000-4000-8000-000000000001', 'Order', '101', 'OrderPaid'), \
                 ('10100000-0000-4000-8000-000000000002', 'Order', '1010', '100%_off'), \
                 ('99999999-0000-4000-8000-000000000003', 'User', '101', NULL)",
            )
            .await;
        let ids = admin.ids(&EventFilter::default()).await.unwrap();
        for (text, expected) in [
            ("101", &[0, 2][..]),
            ("1010", &[1]),
            ("ABCDEF12-00", &[0]),
            ("abc", &[]),
            ("cdef12", &[]),
            ("rpai", &[0]),
            ("%", &[1]),
            ("User", &[]),
            ("1\0", &[]),
        ] {
            let expected: Vec<_> = expected.iter().map(|index: &usize| ids[*index]).collect();
            // With ids in the filter, the stores compare in Rust instead of SQL.
            for mut filter in [EventFilter::default(), EventFilter::ids(ids.clone())] {
                filter.text = Some(text.to_owned());
                assert_eq!(admin.ids(&filter).await.unwrap(), expected, "{text}");
            }
        }
        let filter = EventFilter { text: Some("paid".to_owned()), ..EventFilter::default() };
        let bounded = admin.find(&filter, 2, 1).await.unwrap();
        assert!(bounded.events.is_empty() && !bounded.is_complete, "{bounded:?}");
    }
}

#[tokio::test]
async fn only_the_size_of_a_large_payload_is_read() {
    for harness in each_engine().await {
        let store = harness.store().await;
        let (admin, large) = (store.admin(), format!("\"{}\"", "x".repeat(19_998)));
        let (column, binary) = if harness.concurrent_writers() {
            ("payload_bytes", r"'\xff00'")
        } else {
            ("payload", "x'ff00'")
        };
        for (column, value) in [
            ("payload", "'[\"é\"]'"),
            (column, binary),
            ("payload", &format!("'{large}'")),
            ("payload", "NULL"),
        ] {
            let insert = format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, {column}) VALUES ('a', 'b', {value})"
            );
            harness.sql(&insert).await;
        }
        let ids = admin.ids(&EventFilter::default()).await.unwrap();
        let mut payloads = admin.payloads(&ids, 100).await.unwrap();
        let expected = [
            Some(StoredPayload::Bytes("[\"é\"]".into())),
            Some(StoredPayload::Bytes(vec![0xff, 0])),
            Some(StoredPayload::TooLarge(20_000)),
            None,
        ];
        assert_eq!(ids.iter().map(|id| payloads.remove(id)).collect::<Vec<_>>(), expected);
    }
}
