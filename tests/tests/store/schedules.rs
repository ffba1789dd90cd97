//! Tests that the database lets only one process fire each tick of a schedule.

use futures_util::future::join_all;
use outbox_store::schedules::{Fired, TickEvent};
use time::Duration;
use uuid::Uuid;

use crate::engines::on_each_engine;

/// Each event has a new id, as if the tick's earlier event had been delivered and deleted.
fn event() -> TickEvent {
    let mut event = TickEvent::default();
    event.id = Uuid::now_v7();
    (event.queue, event.event_type) = ("default".to_owned(), "report".to_owned());
    (event.payload, event.headers) = ("{}".to_owned(), "{}".to_owned());
    event
}

#[tokio::test]
async fn a_tick_fires_once_and_never_after_a_later_one() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let schedules = store.schedules().unwrap();
        schedules.register_schedule("report").await.unwrap();
        let start = schedules.cursors().await.unwrap().now;
        let fire = async |minutes| {
            schedules.fire("report", start + Duration::minutes(minutes), Some(&event())).await.unwrap()
        };
        for minutes in [1, 3] {
            let results = join_all([minutes; 4].map(&fire)).await;
            assert_eq!(results.iter().filter(|fired| **fired == Fired::Enqueued).count(), 1, "{results:?}");
        }
        assert_eq!(fire(2).await, Fired::AlreadyDone);
        assert_eq!(h.texts("SELECT CAST(count(*) AS TEXT) FROM outbox_tasks").await, ["2"]);
    })
    .await;
}
