use parking_lot::Mutex;

use super::*;
use crate::memory::{MemorySource, MemoryStore, World};

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Returns a store whose source has this many rows.
fn store_with_backlog(rows: usize) -> (Arc<Mutex<World>>, MemoryStore) {
    let world = World::new(1, None);
    // The store would reject every eleventh row.
    world.lock().primary.rows.extend((1..).filter(|seq| seq % 11 != 0).take(rows).map(|seq| (seq, 'a')));
    (Arc::clone(&world), MemoryStore { world, index: 0 })
}

fn reader(store: &MemoryStore) -> Reader<'_> {
    let source = Box::new(MemorySource::new(Arc::clone(&store.world), store.index));
    Reader::new(source, store, "relay", POLL_INTERVAL, Arc::new(SourceStatus::new(String::new())))
}

#[tokio::test(start_paused = true)]
async fn a_full_batch_waits_only_until_its_events_are_finished() {
    drains_without_polling(3 * MAX_ROWS, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_at_its_limit_of_bytes_waits_only_until_its_events_are_finished() {
    drains_without_polling(4, outbox_schema::MAX_PAYLOAD_BYTES).await;
}

async fn drains_without_polling(rows: usize, payload_bytes: usize) {
    let (world, store) = store_with_backlog(rows);
    world.lock().payload_bytes = payload_bytes;
    let (mut reader, started) = (reader(&store), Instant::now());
    let deliver = async {
        // The last row's batch is not full.
        while world.lock().primary.rows.len() > 1 {
            assert!(world.lock().primary.held.is_empty(), "a batch was marked before it could finish");
            sleep(Duration::from_secs(1)).await;
            world.lock().stores[0].unfinished.clear();
        }
    };
    tokio::select! {
        () = deliver => assert!(started.elapsed() < POLL_INTERVAL),
        never = reader.run() => match never {},
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_copies_and_sweeps_more_rows_than_a_page() {
    let (world, store) = store_with_backlog(2 * MAX_ROWS + 1);
    let mut reader = reader(&store);
    reader.copy_backlog().await.unwrap();
    assert_eq!(world.lock().stores[0].unfinished.len(), 2 * MAX_ROWS + 1);
    world.lock().stores[0].unfinished.truncate(MAX_ROWS);
    reader.sweep_all().await.unwrap();
    assert_eq!(world.lock().primary.rows.len(), MAX_ROWS);
}

#[tokio::test(start_paused = true)]
async fn a_drain_gives_up_on_a_source_that_fails_at_once() {
    let (world, store) = store_with_backlog(1);
    world.lock().is_unreachable = true;
    let mut reader = reader(&store);
    for result in [reader.copy_backlog().await, reader.sweep_all().await] {
        assert_eq!(result.unwrap_err().to_string(), "gave up after 20 seconds: connection refused");
    }
}
