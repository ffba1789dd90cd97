use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::*;
use crate::protocol::MAX_ROWS;
use crate::protocol::lease::holder;
use crate::test_support::memory::{MemorySource, MemoryStore, Table, World};

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Returns a store whose source has this many rows.
fn store_with_backlog(rows: usize) -> (Arc<Mutex<World>>, MemoryStore) {
    let world = World::new(&[""], 1, &[]);
    // The store would reject every eleventh row.
    world.lock().table("").rows.extend((1..).filter(|seq| seq % 11 != 0).take(rows).map(|seq| (seq, 'a')));
    (Arc::clone(&world), MemoryStore { world, index: 0 })
}

fn reader(store: &MemoryStore) -> Reader<'_> {
    let source = Box::new(MemorySource::new(Arc::clone(&store.world), "", store.index));
    let protocol = Protocol::new(source, String::new(), store, "relay#1", MAX_ROWS);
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
async fn a_full_batch_is_marked_only_when_it_stops_shrinking() {
    let (world, store) = store_with_backlog(MAX_ROWS + 1);
    let mut reader = reader(&store);
    let deliver = async {
        for finished in [600, 300] {
            sleep(POLL_INTERVAL * 3 / 4).await;
            world.lock().stores[0].unfinished.drain(..finished);
        }
        sleep(POLL_INTERVAL * 5 / 4).await;
    };
    tokio::select! {
        () = deliver => assert_eq!(world.lock().table("").held.len(), 100),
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

/// Returns a process that reads the source into a store, and has had its first turn.
async fn started<'s>(store: &'s MemoryStore, process: &str) -> Protocol<'s> {
    let source = Box::new(MemorySource::new(Arc::clone(&store.world), "", store.index));
    let mut protocol = Protocol::new(source, String::new(), store, process, MAX_ROWS);
    protocol.turn(Instant::now()).await.unwrap();
    protocol
}

/// Runs a turn after each second, and returns the last result.
async fn turns(protocol: &mut Protocol<'_>, seconds: u32) -> Result<Turn, SourceError> {
    for _ in 1..seconds {
        sleep(Duration::from_secs(1)).await;
        let _ = protocol.turn(Instant::now()).await;
    }
    sleep(Duration::from_secs(1)).await;
    protocol.turn(Instant::now()).await
}

#[tokio::test(start_paused = true)]
async fn a_second_store_stands_by_until_the_first_has_left_rows_alone_for_a_lease() {
    let (world, store) = store_with_backlog(1);
    let other = MemoryStore { world: Arc::clone(&world), index: 1 };
    let (mut first, mut second) = (started(&store, "first#1").await, started(&other, "second#2").await);
    let standby = Turn::Standby("first#1".to_owned());
    for seq in 2..6 {
        // The second store sees each row before the first one does, and the table is empty in between.
        world.lock().table("").rows.insert(seq, 'a');
        assert_eq!(turns(&mut second, 10).await.unwrap(), standby);
        turns(&mut first, 2).await.unwrap();
        world.lock().stores[0].unfinished.clear();
        assert_eq!(turns(&mut first, 2).await.unwrap(), Turn::Empty);
        assert_eq!(turns(&mut second, 30).await.unwrap(), standby);
    }
    world.lock().table("").rows.insert(6, 'a');
    assert_eq!(turns(&mut second, 16).await.unwrap(), standby);
    turns(&mut second, 2).await.unwrap();
    assert_eq!(world.lock().stores[1].unfinished.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_cannot_write_to_the_store_releases_the_lease() {
    let (world, store) = store_with_backlog(1);
    let mut protocol = started(&store, "relay#1").await;
    world.lock().leased_to = Some(holder("relay#1", ""));
    world.lock().is_store_read_only = true;
    assert!(matches!(turns(&mut protocol, 1).await, Err(SourceError::Store(_))));
    assert_eq!(world.lock().leased_to, None);
}

#[tokio::test(start_paused = true)]
async fn a_second_replacement_within_a_minute_is_an_error_for_that_minute() {
    let (world, store) = store_with_backlog(1);
    let mut protocol = started(&store, "relay#1").await;
    world.lock().table("").token = 1;
    turns(&mut protocol, 1).await.unwrap();
    world.lock().table("").token = 2;
    assert!(turns(&mut protocol, 59).await.unwrap_err().to_string().contains("the same source.url"));
    assert_eq!(turns(&mut protocol, 2).await.unwrap(), Turn::CaughtUp);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_was_read_under_another_name_is_left_unchanged() {
    let (world, store) = store_with_backlog(1);
    let holder = Some("relay#1/tenant_acme".to_owned());
    world.lock().table("").holder.clone_from(&holder);
    let error = reader(&store).copy_backlog().await.unwrap_err().to_string();
    assert!(error.contains("last read in a pattern, as tenant_acme"), "{error}");
    assert_eq!(world.lock().table("").holder, holder);
    world.lock().table("").holder = None;
    reader(&store).copy_backlog().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_drain_finds_a_mark_without_a_record_behind_a_page_of_others() {
    let (world, store) = store_with_backlog(2 * MAX_ROWS);
    reader(&store).copy_backlog().await.unwrap();
    let seq = 11 * 137;
    world.lock().table("").rows.insert(seq, 'a');
    world.lock().table("").held.insert(seq);
    reader(&store).copy_backlog().await.unwrap();
    assert_eq!(world.lock().stores[0].unfinished.last().unwrap().row.seq, seq);
}

#[tokio::test(start_paused = true)]
async fn the_records_do_not_grow_under_steady_traffic() {
    let (world, store) = store_with_backlog(1);
    let mut protocol = started(&store, "relay#1").await;
    for seq in 2..200 {
        world.lock().table("").rows.insert(seq, 'a');
        // Some events finish before their hand-over, and others after it.
        turns(&mut protocol, 1 + u32::from(seq % 3 == 0)).await.unwrap();
        world.lock().stores[0].unfinished.clear();
        assert!(world.lock().stores[0].records.len() <= 2);
    }
}

/// Runs a reader for each of 500 tenants beside `test`.
async fn beside_many_tenants(test: impl AsyncFnOnce(&Mutex<World>)) {
    let names: Vec<&str> = (0..500).map(|number| &*format!("t{number}").leak()).collect();
    let store = MemoryStore { world: World::new(&names, 1, &[]), index: 0 };
    let scheduler = Arc::new(Scheduler::new(4));
    let readers = names.iter().map(async |name| {
        let source = Box::new(MemorySource::new(Arc::clone(&store.world), name, store.index));
        let protocol = Protocol::new(source, (*name).to_owned(), &store, "relay#1", MAX_ROWS);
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

#[tokio::test(start_paused = true)]
async fn an_idle_tenant_waits_behind_few_busy_ones() {
    const TURN_TIME: Duration = Duration::from_millis(2);
    let scheduler = Scheduler::new(4);
    let busy = (0..500).map(async |_| {
        loop {
            let _slot = scheduler.slot(Activity::Busy).await;
            sleep(TURN_TIME).await;
        }
    });
    tokio::select! {
        biased;
        _ = join_all(busy) => unreachable!(),
        slot = timeout(3 * TURN_TIME, sleep(TURN_TIME).then(|()| scheduler.slot(Activity::Idle))) => assert!(slot.is_ok()),
    }
}
