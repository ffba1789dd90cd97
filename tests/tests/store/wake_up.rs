//! Tests wake-up notifications on PostgreSQL. Producers must notify only while a claimer is asleep, and a
//! claimer must never sleep through a new event.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::{ClaimLimits, Claimed, QueuePolicy, Store};
use outbox_tests::contract::{BatchClaimer, Harness, StoreExt, When, insert, row};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{shared, until_true};
use outbox_tests::proxy::{Condition, Proxy};
use sqlx::postgres::PgListener;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::time::timeout;

/// A wait limit far longer than any test, so that a missed wake-up makes the test time out.
const FOREVER: Duration = Duration::from_secs(3600);
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

async fn store(h: &PostgresHarness) -> PostgresStore {
    PostgresStore::connect(PostgresOptions::from_url(h.url()).expect("options")).await.expect("connect")
}

fn claimer(store: &PostgresStore) -> BatchClaimer {
    store.batch_claimer(Arc::new(QueuePolicy::named("default")))
}

const COUNT_SLEEPERS: &str =
    "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND mode = 'ExclusiveLock' AND granted
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

async fn count_sleepers(h: &PostgresHarness) -> i64 {
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    sqlx::query_scalar(COUNT_SLEEPERS).fetch_one(&mut db).await.expect("locks")
}

async fn expect_empty(claimer: &mut BatchClaimer) {
    let claimed = claimer.claim().await.expect("claim");
    assert!(matches!(claimed, Claimed::Empty { .. }), "{claimed:?}");
}

async fn expect_rows(claimer: &mut BatchClaimer, rows: usize) {
    match claimer.claim().await.expect("claim") {
        Claimed::Rows(claim) => assert_eq!(claim.events.len(), rows),
        other => panic!("{other:?}"),
    }
}

/// Polls an empty queue until the claimer goes to sleep. A sleeping claimer holds an advisory lock, which
/// tells producers to send notifications.
async fn fall_asleep(h: &PostgresHarness, claimer: &mut BatchClaimer) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while count_sleepers(h).await == 0 {
        assert!(Instant::now() < deadline, "the claimer did not go to sleep");
        expect_empty(claimer).await;
        timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("the claimer slept without a final claim");
    }
    expect_empty(claimer).await;
}

/// Counts the notifications since the last call. Sends a marker notification to know when all have arrived.
async fn count_notifications(h: &PostgresHarness, listener: &mut PgListener) -> usize {
    h.edit("SELECT pg_notify('outbox_wake_up', 'mark')").await;
    let mut count = 0;
    while listener.recv().await.expect("notification").payload() != "mark" {
        count += 1;
    }
    count
}

async fn listen(h: &PostgresHarness) -> PgListener {
    let mut listener = PgListener::connect(h.url()).await.expect("connect");
    listener.listen("outbox_wake_up").await.expect("listen");
    listener
}

#[tokio::test]
async fn a_commit_wakes_a_sleeping_claimer_with_one_notification() {
    let h = PostgresHarness::new(shared()).await;
    let (store, mut listener) = (store(&h).await, listen(&h).await);
    store.register_queues(&["default", "other"]).await.expect("register");
    let mut claimer = claimer(&store);
    fall_asleep(&h, &mut claimer).await;

    // Neither a rolled-back insert nor an insert into another queue sends a notification.
    let mut writer = h.begin().await;
    writer.insert(&row("A", "A0")).await;
    writer.rollback().await;
    h.edit("INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('other', 'Order', 'B')")
        .await;
    assert_eq!(count_notifications(&h, &mut listener).await, 0);

    let role = format!("writer_{}", std::process::id());
    h.edit(&format!("CREATE ROLE {role}")).await;
    h.edit(&format!("GRANT INSERT ON outbox_tasks TO {role}")).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    let as_role = format!("SET ROLE {role}");
    sqlx::query(AssertSqlSafe(as_role)).execute(&mut db).await.expect("role");
    let rows = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) SELECT 'Order', i::text FROM generate_series(1, 50) i";
    sqlx::query(rows).execute(&mut db).await.expect("insert");
    timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("the claimer was not woken");
    assert_eq!(count_notifications(&h, &mut listener).await, 1);
    expect_rows(&mut claimer, 50).await;
    drop(db);
    h.edit(&format!("DROP OWNED BY {role}")).await;
    h.edit(&format!("DROP ROLE {role}")).await;
}

/// The new event is delayed, so that the idle claimer's poll cannot find it.
#[tokio::test]
async fn an_idle_claimer_is_woken_if_the_holder_of_the_lock_does_not_claim() {
    let h = PostgresHarness::new(shared()).await;
    let stores = [store(&h).await, store(&h).await];
    stores[0].register_queues(&["default"]).await.expect("register");
    let [mut busy, mut idle] = stores.each_ref().map(claimer);
    fall_asleep(&h, &mut busy).await;
    expect_empty(&mut idle).await;
    while timeout(Duration::from_secs(1), idle.wait(FOREVER)).await.is_ok() {
        expect_empty(&mut idle).await;
    }
    insert(&h, &[row("A", "A1").when(When::In(FOREVER))]).await;
    timeout(TEST_TIMEOUT, idle.wait(FOREVER)).await.expect("the idle claimer was not woken");
}

/// A burst of rows causes one notification, or none if it commits before the lock is taken.
#[tokio::test]
async fn a_claimer_that_leaves_rows_behind_releases_the_lock() {
    let h = PostgresHarness::new(shared()).await;
    let store = store(&h).await;
    store.register_queues(&["default"]).await.expect("register");
    let mut policy = QueuePolicy::named("default");
    policy.batch = 1;
    let mut claimer = store.batch_claimer(Arc::new(policy));
    insert(&h, &[row("A", "A1"), row("B", "B1")]).await;
    while count_sleepers(&h).await == 0 {
        claimer.wait(FOREVER).await;
    }
    expect_rows(&mut claimer, 1).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    until_true(&mut db, &format!("({COUNT_SLEEPERS}) = 0")).await.expect("the lock was not released");
}

/// Application test suites truncate tables while a relay is running. The relay must still find new events
/// without notifications, which are unavailable behind a pooler.
#[tokio::test]
async fn polling_finds_events_inserted_after_a_truncate() {
    let h = PostgresHarness::new(shared()).await;
    let mut options = PostgresOptions::from_url(h.url()).expect("options");
    options.wake_up = false;
    let store = PostgresStore::connect(options).await.expect("connect");
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    let rows = ["A", "B", "C"].map(|key| row(key, key));
    insert(&h, &rows).await;
    expect_rows(&mut claimer, 3).await;
    h.edit("DELETE FROM outbox_claims").await;
    h.edit("DELETE FROM outbox_tasks").await;
    expect_empty(&mut claimer).await;
    while timeout(Duration::from_secs(2), claimer.wait(FOREVER)).await.is_ok() {
        expect_empty(&mut claimer).await;
    }

    h.edit("TRUNCATE outbox_tasks RESTART IDENTITY").await;
    insert(&h, &rows).await;
    timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("polling missed the new events");
    expect_rows(&mut claimer, 3).await;
}

#[tokio::test]
async fn producers_do_not_notify_while_claimers_are_awake() {
    let h = PostgresHarness::new(shared()).await;
    let (store, mut listener) = (store(&h).await, listen(&h).await);
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    insert(&h, &[row("A", "A1")]).await;
    assert_eq!(count_notifications(&h, &mut listener).await, 0);

    expect_rows(&mut claimer, 1).await;
    h.edit("DELETE FROM outbox_claims").await;
    h.edit("DELETE FROM outbox_tasks").await;
    fall_asleep(&h, &mut claimer).await;
    // After several claims with many events, the claimer stops requesting notifications.
    for key in ["B", "C", "D"] {
        insert(&h, &[(); 25].map(|()| row(key, key))).await;
        expect_rows(&mut claimer, 25).await;
    }
    let deadline = Instant::now() + TEST_TIMEOUT;
    while count_sleepers(&h).await > 0 {
        assert!(Instant::now() < deadline, "the busy claimer still requests notifications");
        tokio::task::yield_now().await;
    }
    count_notifications(&h, &mut listener).await;
    insert(&h, &[row("E", "E1")]).await;
    assert_eq!(count_notifications(&h, &mut listener).await, 0);
}

/// A transaction sends no notification if it inserts an event while all claimers are awake. Claimers must
/// therefore stay awake until that transaction ends. Before sleeping, each claimer checks once more for
/// events that were just committed.
#[tokio::test]
async fn a_transaction_that_did_not_notify_is_not_missed() {
    let h = PostgresHarness::new(shared()).await;
    let (store, mut listener) = (store(&h).await, listen(&h).await);
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    let mut writer = h.begin().await;
    writer.insert(&row("A", "A1")).await;
    for _ in 0..8 {
        expect_empty(&mut claimer).await;
        claimer.wait(FOREVER).await;
        assert_eq!(count_sleepers(&h).await, 0);
    }
    expect_empty(&mut claimer).await;
    writer.commit().await;
    assert_eq!(count_notifications(&h, &mut listener).await, 0);
    timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("the claimer slept through the commit");
    assert_eq!(count_sleepers(&h).await, 1);
    expect_rows(&mut claimer, 1).await;
}

#[tokio::test]
async fn a_sleeping_claimer_polls_after_losing_its_session() {
    let h = PostgresHarness::new(shared()).await;
    let store = store(&h).await;
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    fall_asleep(&h, &mut claimer).await;
    h.edit(
        "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ExclusiveLock'
         AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
    )
    .await;
    timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("the claimer was not woken");
    insert(&h, &[row("A", "A1")]).await;
    expect_rows(&mut claimer, 1).await;
}

/// The proxy accepts the `LISTEN` connection but never serves it. Claims must continue in the meantime.
#[tokio::test]
async fn a_stalled_listen_connection_does_not_block_claims() {
    /// The time allowed for claiming, which is shorter than the store's connection timeout.
    const CLAIM_TIMEOUT: Duration = Duration::from_secs(8);
    let server = shared();
    let h = PostgresHarness::new(server).await;
    let proxy = Proxy::to(server.port()).await.expect("start proxy");
    let url = h.url().replace(&format!(":{}/", server.port()), &format!(":{}/", proxy.port()));
    let store =
        PostgresStore::connect(PostgresOptions::from_url(&url).expect("options")).await.expect("connect");
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    expect_empty(&mut claimer).await;
    proxy.set_condition(Condition::StallNew);
    let waits = async {
        for _ in 0..20 {
            claimer.wait(Duration::from_millis(10)).await;
        }
        insert(&h, &[row("A", "A1")]).await;
        loop {
            match claimer.claim().await.expect("claim") {
                Claimed::Rows(claim) => return claim.events.len(),
                _ => claimer.wait(FOREVER).await,
            }
        }
    };
    assert_eq!(timeout(CLAIM_TIMEOUT, waits).await.expect("the claimer blocked on the LISTEN connection"), 1);
}

/// A claimer polls if `wake_up = "poll"` is set. It also polls behind a transaction pooler, where session
/// locks and `LISTEN` do not work.
#[tokio::test]
async fn claimers_poll_when_notifications_are_disabled() {
    for (behind_pooler, wake_up) in [(true, true), (false, false)] {
        let h = PostgresHarness::new(shared()).await;
        let mut options = PostgresOptions::from_url(h.url()).expect("options");
        (options.behind_pooler, options.wake_up) = (behind_pooler, wake_up);
        let (store, mut listener) =
            (PostgresStore::connect(options).await.expect("connect"), listen(&h).await);
        store.register_queues(&["default"]).await.expect("register");
        let mut claimer = claimer(&store);
        // Run twice as many empty claims as it normally takes for a claimer to go to sleep.
        for _ in 0..8 {
            expect_empty(&mut claimer).await;
            claimer.wait(Duration::from_millis(20)).await;
            assert_eq!(count_sleepers(&h).await, 0);
        }
        insert(&h, &[row("A", "A1")]).await;
        timeout(TEST_TIMEOUT, claimer.wait(FOREVER)).await.expect("the claimer did not poll");
        expect_rows(&mut claimer, 1).await;
        assert_eq!(count_notifications(&h, &mut listener).await, 0);
    }
}

/// A drain would end if the claimer took the idle poll's word that the queue is empty.
#[tokio::test]
async fn a_queue_with_rows_in_flight_stays_held_while_its_claimer_sleeps() {
    let h = PostgresHarness::new(shared()).await;
    let store = store(&h).await;
    store.register_queues(&["default"]).await.expect("register");
    insert(&h, &[row("A", "A1")]).await;
    expect_rows(&mut claimer(&store), 1).await;
    let mut waiting = claimer(&store);
    for _ in 0..12 {
        let claimed = waiting.claim().await.expect("claim");
        assert!(matches!(claimed, Claimed::Held), "{claimed:?}");
        waiting.wait(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
async fn a_claimer_with_a_saturated_sink_releases_the_lock() {
    let h = PostgresHarness::new(shared()).await;
    let store = store(&h).await;
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = claimer(&store);
    fall_asleep(&h, &mut claimer).await;
    // An unanswered notification would release the lock too.
    h.edit("ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_on_insert").await;
    insert(&h, &[row("A", "A1")]).await;
    let mut limits = ClaimLimits::of(&QueuePolicy::named("default"));
    limits.is_saturated = true;
    assert!(matches!(claimer.claim_within(limits).await.expect("claim").claimed, Claimed::Rows(_)));
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    until_true(&mut db, &format!("({COUNT_SLEEPERS}) = 0")).await.expect("the lock was not released");
}
