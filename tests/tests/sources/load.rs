//! Tests the relay under concurrent writers, faults and large backlogs.
#![allow(clippy::print_stderr)] // Tests print their statistics.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::Reply;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::mysql::{self, MySql};
use outbox_tests::{HANG_TIMEOUT, is_long_run, seed};

use super::chaos;
use super::kinds::{Kind, Session, all_kinds, on_each};
use super::setup::{Setup, until, until_within};
use super::writers::{self, Writers};

const BULK_QUEUE: &str = "[queues.bulk]\nsink = \"null\"";

/// Counts how often any session has waited for a row lock.
const LOCK_WAITS: &str = "Innodb_row_lock_waits";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_cause_no_loss_or_reordering() -> Result<()> {
    let cases = [(Kind::MySql, Engine::Postgres), (Kind::MySql, Engine::Sqlite)];
    on_each(cases, async |kind, engine| chaos::run(kind, engine, Duration::ZERO).await).await
}

/// The other tests of patterns pair the stores the other way, and the random group has all pairs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_cause_no_loss_or_reordering_among_tenants_with_the_same_keys_and_ids() -> Result<()> {
    let cases = [(Kind::MySqlDatabases, Engine::Sqlite), (Kind::Files, Engine::Postgres)];
    on_each(cases, async |kind, engine| chaos::run(kind, engine, Duration::ZERO).await).await
}

/// Makes the relay copy, mark, sweep and reset among the writers' transactions, and one that stays open.
async fn write_beside_a_relay(setup: &mut Setup<'_>) -> Result<()> {
    setup.set("OUTBOX_SOURCE__POLL_INTERVAL", "5ms".to_owned());
    // Half of the events take long enough for their rows to be marked.
    setup.sink.set_script(|delivery| Reply::AckAfter(Duration::from_millis(delivery.number % 2 * 50)));
    let writers = Writers::start(setup, seed()).await?;
    let mut open = Session::open(&setup.sources[0].url).await?;
    open.execute("BEGIN").await?;
    for name in ["first", "second"] {
        setup.store = setup.empty_store().await?;
        let relay = setup.store.relay(name)?;
        for _ in 0..10 {
            let expected = setup.sink.arrived() + 15;
            until("deliveries", async || Ok(setup.sink.arrived() >= expected))
                .await
                .with_context(|| relay.log())?;
            // A suspended relay holds no lock in the source, wherever it stops.
            relay.pause();
            open.execute(&setup.kind.insert(&[])).await?;
            relay.resume();
        }
        setup.succeeds(&["pause", "default"]).await?;
        until("marked rows", async || Ok(setup.rows_of_each("held").await?.iter().all(|&rows| rows >= 10)))
            .await?;
        // The counter would also show a statement that waits for the previous relay's last one.
        drop(relay);
        let sessions =
            format!("SELECT count(*) FROM information_schema.processlist WHERE user = '{}'", setup.database);
        until("the session to end", async || Ok(setup.application.number(&sessions).await? == 0)).await?;
        setup.expire_lease().await?;
    }
    let attempts = writers.stop().await?;
    setup.store = setup.empty_store().await?;
    let relay = setup.store.relay("last")?;
    setup.until_empty(&relay).await?;
    writers::check(setup, &attempts).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inserts_never_wait_for_the_relay() -> Result<()> {
    let server = MySql::start(&[])?;
    // A SQLite file has one lock for all writers, and PostgreSQL has no counter of lock waits.
    let cases = all_kinds().into_iter().filter(|&(kind, _)| kind.dialect(true, false, false));
    on_each(cases, async |kind, engine| {
        let mut setup = Setup::of_on(kind, &server, engine, "").await?;
        setup.use_least_privileges().await?;
        write_beside_a_relay(&mut setup).await
    })
    .await?;
    let mut setup = Setup::on(&server, Engine::Sqlite, "").await?;
    assert_eq!(server.status(LOCK_WAITS).await?, 0);

    // The control: the counter does show the gap lock of a textbook poller.
    let mut poller = server.connect(&setup.database).await?;
    mysql::execute(&mut poller, "BEGIN; SELECT seq FROM outbox_tasks FOR UPDATE SKIP LOCKED").await?;
    setup.execute("SET innodb_lock_wait_timeout = 1").await?;
    let before = server.status(LOCK_WAITS).await?;
    ensure!(setup.insert(&[]).await.is_err());
    ensure!(server.status(LOCK_WAITS).await? > before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_does_not_wait_for_the_poll() -> Result<()> {
    const POLL_SECONDS: u64 = 10;
    // With one poll per batch of 1,000 rows, this backlog would take longer than the timeout.
    let rows = i64::try_from(HANG_TIMEOUT.as_secs() / POLL_SECONDS + 2)? * 1000;
    // This takes much CPU time, so only a long run repeats it with the other kinds.
    for (kind, engine) in all_kinds().into_iter().filter(|&(kind, _)| kind == Kind::MySql || is_long_run()) {
        let mut setup = Setup::of(kind, engine, BULK_QUEUE).await?;
        setup.set("OUTBOX_SOURCE__POLL_INTERVAL", format!("{POLL_SECONDS}s"));
        setup.insert_many("bulk", rows, "n").await?;
        let relay = setup.store.relay("relay")?;
        setup.until_stored("status = 'PUBLISHED'", rows, &relay).await?;
        setup.until_empty(&relay).await?;
    }
    Ok(())
}

/// Returns how many rows and index entries the server has read.
async fn reads(server: &MySql) -> Result<u64> {
    let counters = ["first", "key", "last", "next", "prev", "rnd", "rnd_next"];
    let counts = counters.map(async |name| server.status(&format!("Handler_read_{name}")).await);
    Ok(try_join_all(counts).await?.into_iter().sum())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reads_of_a_poll_and_a_sweep_do_not_grow_with_the_waiting_rows() -> Result<()> {
    const ROWS: i64 = 20_000;
    let server = MySql::start(&[])?;
    let mut setup = Setup::on(&server, Engine::Sqlite, BULK_QUEUE).await?;
    setup.succeeds(&["pause", "bulk"]).await?;
    setup.insert_many("bulk", ROWS, "n").await?;
    let relay = setup.store.relay("relay")?;
    setup.until_rows("held", ROWS, &relay).await?;
    let (started, before) = (Instant::now(), reads(&server).await?);
    for number in 0..20 {
        setup.delivers(&number.to_string(), &relay).await?;
    }
    let reads = reads(&server).await? - before;
    // A sweep reads one page each second, and the server passes it through temporary tables. A scan in each poll would read far more.
    let limit = 5000 * (started.elapsed().as_secs() + 2);
    ensure!(reads < limit, "{reads} reads in {:?}", started.elapsed());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_forgets_the_rows_that_have_been_deleted() -> Result<()> {
    const RECORDS: &str = "SELECT count(*) FROM outbox_source_rows";
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "[queues.all.fan_out]\ndefault = true").await?;
        let sources = i64::try_from(setup.sources.len())?;
        let mut relay = setup.store.relay("first")?;
        for _ in 0..10 {
            setup.insert(&[("queue", "'all'")]).await?;
            setup.until_empty(&relay).await?;
            ensure!(setup.store.number(RECORDS).await? <= 2 * sources);
        }
        // The next relay does not know which rows this one has deleted.
        relay.kill();
        setup.expire_lease().await?;
        setup.insert(&[kind.in_an_hour()]).await?;
        let relay = setup.store.relay("second")?;
        setup.until_rows("held", 1, &relay).await?;
        assert_eq!(setup.store.number(RECORDS).await?, sources);
        Ok(())
    })
    .await
}

/// Copies a whole backlog into a paused queue, and then delivers it. Returns the relay's peak resident memory.
async fn peak_kib(engine: Engine, rows: i64, bytes: i64) -> Result<i64> {
    const DRAIN_TIMEOUT: Duration = Duration::from_secs(3600);
    let server = MySql::start(&["--innodb-flush-log-at-trx-commit=2"])?;
    let mut setup = Setup::on(&server, engine, BULK_QUEUE).await?;
    setup.succeeds(&["pause", "bulk"]).await?;
    setup.insert_many("bulk", rows, &format!("REPEAT('x', {bytes})")).await?;
    let relay = setup.store.relay("relay")?;
    for (condition, command) in [("held = 0", "resume"), ("held = 1", "pause")] {
        let exists =
            format!("SELECT count(*) FROM (SELECT seq FROM outbox_tasks WHERE {condition} LIMIT 1) found");
        let is_gone = async || Ok(setup.application.number(&exists).await? == 0);
        until_within(DRAIN_TIMEOUT, condition, is_gone).await.with_context(|| relay.log())?;
        setup.succeeds(&[command, "bulk"]).await?;
    }
    assert_eq!(setup.stored("status = 'PUBLISHED'").await?, rows);
    let status = fs::read_to_string(format!("/proc/{}/status", relay.pid()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}

/// The number of batches in flight depends on timing, so the peaks differ. A relay that kept the rows in memory would
/// need all of the additional bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_does_not_grow_with_the_backlog() -> Result<()> {
    let (few, many, bytes) = if is_long_run() { (50_000, 1_000_000, 100) } else { (4_000, 16_000, 6_000) };
    on_both_engines(async |engine| {
        let (short, long) = (peak_kib(engine, few, bytes).await?, peak_kib(engine, many, bytes).await?);
        let peaks = format!("{engine:?}: the peak is {short} KiB for {few} rows, and {long} KiB for {many}");
        eprintln!("{peaks}");
        ensure!(long < short + (many - few) * bytes / 1024 / 3, peaks);
        Ok(())
    })
    .await
}
