use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::*;
use crate::memory::{MemorySource, MemoryStore, Table, World};
use crate::protocol::MAX_ROWS;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Returns a store whose source has this many rows.
fn store_with_backlog(rows: usize) -> (Arc<Mutex<World>>, MemoryStore) {
    let world = World::new(&[""], 1, None);
    // The store would reject every eleventh row.
    world.lock().table("").rows.extend((1..).filter(|seq| seq % 11 != 0).take(rows).map(|seq| (seq, 'a')));
    (Arc::clone(&world), MemoryStore { world, index: 0 })
}

fn reader(store: &MemoryStore) -> Reader<'_> {
    let source = Box::new(MemorySource::new(Arc::clone(&store.world), "", store.index));
    let protocol = Protocol::new(source, String::new(), store, "relay".to_owned(), MAX_ROWS);
    Reader::new(
        protocol,
        POLL_INTERVAL,
        Arc::new(Scheduler::new(1)),
        Arc::new(SourceStatus::new(String::new())),
    )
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
        while world.lock().table("").rows.len() > 1 {
            assert!(world.lock().table("").held.is_empty(), "a batch was marked before it could finish");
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
    assert_eq!(world.lock().table("").rows.len(), MAX_ROWS);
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

#[tokio::test(start_paused = true)]
async fn a_replaced_source_is_read_without_waiting_for_the_leases_renewal() {
    let (world, store) = store_with_backlog(1);
    let mut reader = reader(&store);
    reader.copy_backlog().await.unwrap();
    *world.lock().table("") = Table::default();
    world.lock().table("").rows.insert(2, 'a');
    let started = Instant::now();
    reader.copy_backlog().await.unwrap();
    assert_eq!(world.lock().stores[0].unfinished.len(), 2);
    assert!(started.elapsed() < Duration::from_secs(1));
}

/// Runs a reader for each of 500 tenants beside `test`.
async fn beside_many_tenants(test: impl AsyncFnOnce(&Mutex<World>)) {
    let names: Vec<&str> = (0..500).map(|number| &*format!("t{number}").leak()).collect();
    let store = MemoryStore { world: World::new(&names, 1, None), index: 0 };
    let scheduler = Arc::new(Scheduler::new(4));
    let readers = names.iter().map(async |name| {
        let source = Box::new(MemorySource::new(Arc::clone(&store.world), name, store.index));
        let protocol = Protocol::new(source, (*name).to_owned(), &store, "relay".to_owned(), MAX_ROWS);
        let status = Arc::new(SourceStatus::new(String::new()));
        Reader::new(protocol, Duration::from_millis(100), Arc::clone(&scheduler), status).run().await
    });
    tokio::select! {
        // The test and a reader can wake at the same instant. A fixed order decides whether the test has seen that look.
        biased;
        () = test(&store.world) => {}
        _ = join_all(readers) => unreachable!(),
    }
}

/// Commits a row, and returns the time until it is copied.
async fn delay(world: &Mutex<World>, name: &str, seq: i64) -> Duration {
    let started = Instant::now();
    world.lock().table(name).rows.insert(seq, 'a');
    while world.lock().stores[0].unfinished.pop().is_none() {
        sleep(Duration::from_millis(1)).await;
    }
    started.elapsed()
}

#[tokio::test(start_paused = true)]
async fn idle_tenants_share_their_looks_and_a_busy_one_keeps_its_interval() {
    beside_many_tenants(async |world| {
        sleep(Duration::from_secs(1)).await;
        let before = world.lock().looks;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(world.lock().looks - before, 1000);
        assert!(delay(world, "t7", 1).await < Duration::from_secs(3));
        for seq in 2..5 {
            sleep(Duration::from_millis(950)).await;
            assert!(delay(world, "t7", seq).await <= Duration::from_millis(101));
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn failing_and_idle_tenants_leave_slots_for_the_others() {
    let scheduler = Scheduler::new(4);
    let take_all = |activity| Vec::from_iter((0..4).filter_map(|_| scheduler.slot(activity).now_or_never()));
    let slots = [Activity::Failing, Activity::Idle, Activity::Busy].map(take_all);
    assert_eq!(slots.each_ref().map(Vec::len), [2, 1, 1]);
}
