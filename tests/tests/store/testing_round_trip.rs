//! Checks that `outbox-testing` reads back what `outbox-schema` has written, in a store or a source.

use std::time::Duration;

use anyhow::Result;
use outbox_schema::{Connection, NewEvent, enqueue_all, id_for_key};
use outbox_testing::{Database, enqueued};
use sqlx::Pool;

const HOUR: Duration = Duration::from_secs(3600);

/// The outbox must be empty.
pub(super) async fn check_round_trip<DB: Database<Connection: Connection>>(pool: &Pool<DB>) -> Result<()> {
    let written = || {
        vec![
            NewEvent::new("Order", "101")
                .event_type("OrderPaid")
                .queue("orders")
                .idempotency_key("shop:101")
                .json_text("[1,  2]")
                .content_type("text/json")
                .header("tenant", "ü")
                .destination("paid")
                .max_retries(3)
                .priority(-2)
                .delay(HOUR),
            NewEvent::keyless().event_type("search/index").unique_key("a/b").bytes([0, 255]),
            NewEvent::new("Order", "102"),
            NewEvent::keyless().event_type("remind").json_text("{}").delay(HOUR),
        ]
    };
    assert_eq!(written()[0].get_idempotency_key(), Some("shop:101"));
    let mut tx = pool.begin().await?;
    enqueue_all(&mut *tx, written()).await?;
    assert!(enqueued(pool).await?.is_empty());
    tx.commit().await?;

    let stored = enqueued(pool).await?;
    assert_eq!(stored[0].event_id()?, id_for_key(&mut *pool.acquire().await?, "orders", "shop:101").await?);
    for events in [written(), stored] {
        let [paid, job, tombstone, reminder] = &events[..] else { panic!("{events:?}") };
        assert_eq!(
            (paid.get_queue(), paid.get_aggregate_type(), paid.get_aggregate_id()),
            ("orders", "Order", "101")
        );
        assert_eq!((paid.get_event_type(), paid.get_destination()), (Some("OrderPaid"), Some("paid")));
        assert_eq!((paid.get_payload(), paid.get_json()?), (Some(&b"[1,  2]"[..]), [1, 2]));
        assert_eq!((paid.get_content_type(), paid.get_header("tenant")), (Some("text/json"), Some("ü")));
        assert_eq!((paid.get_max_retries(), paid.get_priority()), (Some(3), -2));
        assert!((HOUR..2 * HOUR).contains(&paid.get_delay()));
        assert_eq!((job.get_unique_key(), job.get_payload()), (Some("a/b"), Some(&[0, 255][..])));
        assert_eq!((job.get_content_type(), job.get_delay() < HOUR), (None, true));
        assert_eq!((reminder.get_aggregate_type(), reminder.get_delay() >= HOUR), ("outbox-job", true));
        assert_eq!((tombstone.get_payload(), tombstone.get_delay()), (None, Duration::ZERO));
        assert_eq!(tombstone.get_json::<()>().unwrap_err().to_string(), "the event has no payload");
    }
    Ok(())
}
