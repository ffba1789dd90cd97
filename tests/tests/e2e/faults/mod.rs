//! Soak tests that inject overlapping faults into the relays, the broker, the database and the network.
//! Exactly the committed events must be delivered, in order, and no events or claims may remain afterwards.
//!
//! Set `OUTBOX_TEST_SEED` to repeat a sequence of faults, and `OUTBOX_TEST_SOAK` to the minimum number of
//! seconds to inject faults for.
#![allow(clippy::print_stderr)] // Tests print their seed, faults and statistics.

mod disk;
mod full_disk;
mod inject;
pub(crate) mod plan;
mod system;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::process::fake_clock;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::checker;
use crate::fixture::Engine;
use crate::writers::{Load, write_postgres, write_sqlite};
use plan::Plan;
use system::System;

/// The time allowed for all events to be delivered and deleted after the last fault. This usually takes
/// seconds. However, a long operation such as a sweep needs 105 s to time out if its connection stopped
/// responding.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_cause_no_loss_or_reordering_on_postgres() -> Result<()> {
    if fake_clock().is_none() {
        outbox_tests::skip("libfaketime is not installed, so clock skew cannot be simulated");
        return Ok(());
    }
    run(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_cause_no_loss_or_reordering_on_sqlite() -> Result<()> {
    run(Engine::Sqlite).await
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Returns the minimum duration of fault injection. A run also continues until every fault has occurred once.
fn soak_duration() -> Duration {
    soak_duration_or(25)
}

/// Returns the duration that the environment sets for soak tests, or else `default_secs`.
pub(crate) fn soak_duration_or(default_secs: u64) -> Duration {
    let usual = if std::env::var_os("OUTBOX_TEST_LONG").is_some() { 75 } else { default_secs };
    Duration::from_secs(number("OUTBOX_TEST_SOAK").unwrap_or(usual))
}

/// Returns two workloads. The first workload commits immediately. The second workload commits some
/// transactions long after `seq` was assigned, and then immediately writes to the same keys again.
fn loads(engine: Engine, seed: u64) -> [Load; 2] {
    let (writers, late) = match engine {
        Engine::Postgres => (8, 0.5),
        // Delay only a few commits, because an open transaction holds SQLite's only write lock.
        Engine::Sqlite => (2, 0.01),
    };
    let usual = Load {
        prefix: "k",
        keys: 200,
        writers,
        rollbacks: 0.2,
        late: 0.0,
        max_commit_delay: Duration::from_millis(1),
        pause: Duration::from_millis(30),
        seed,
    };
    let long = Load {
        prefix: "long",
        keys: 8,
        writers: 2,
        late,
        max_commit_delay: Duration::from_secs(if engine == Engine::Postgres { 6 } else { 2 }),
        seed: !seed,
        ..usual
    };
    [usual, long]
}

async fn run(engine: Engine) -> Result<()> {
    let _permit = outbox_tests::heavy_test_permit().await;
    let seed = number("OUTBOX_TEST_SEED").unwrap_or_else(rand::random);
    let reproduce_with = format!("OUTBOX_TEST_SEED={seed} OUTBOX_TEST_SOAK={}", soak_duration().as_secs());
    eprintln!("{engine:?}: {reproduce_with}");
    run_soak(engine, seed).await.context(reproduce_with)
}

async fn run_soak(engine: Engine, seed: u64) -> Result<()> {
    let mut system = System::build(engine, seed.is_multiple_of(2)).await?;
    if engine == Engine::Sqlite && system.servers.disk.is_none() {
        eprintln!("{engine:?}: the current user cannot mount a tmpfs, so the disk is never full");
    }
    let stop = CancellationToken::new();
    let writers = loads(engine, seed).map(|load| {
        let (url, stop) = (system.fixture.url.clone(), stop.clone());
        tokio::spawn(async move {
            match engine {
                Engine::Postgres => write_postgres(&url, load, stop).await,
                Engine::Sqlite => write_sqlite(&url, load, stop).await,
            }
        })
    });
    let (for_relays, for_servers) = system.faults();
    let plans = [Plan::new(seed, for_relays), Plan::new(seed.rotate_left(32), for_servers)];
    let done = inject::run_plans(&mut system, plans, soak_duration()).await?;
    inject::repeat_full_disk_until_noticed(&system).await?;
    wait_for_safety_scans(&system).await?;
    stop.cancel();
    let mut attempts = Vec::new();
    for writer in writers {
        attempts.extend(writer.await?);
    }
    system.fixture.reconnect().await?;
    system.fixture.check_invariants().await?;
    let quiet = Instant::now();
    drain(&mut system).await.with_context(|| system.logs())?;
    let quiet = quiet.elapsed();
    system.fixture.check_invariants().await?;

    let deliveries: Vec<Uuid> = system.delivered().await?;
    let report = checker::check(&attempts, &deliveries);
    eprintln!(
        "{engine:?}: {done} faults, drained in {quiet:.1?}; {} committed of {} attempted, {} delivered, {} duplicates; \
         {} lost, {} unexpected, {} inversions",
        report.committed,
        attempts.len(),
        report.delivered,
        report.duplicates,
        report.lost.len(),
        report.unexpected.len(),
        report.inversions.len(),
    );
    // Check the safety scans first. If claims missed any events, that would explain an ordering failure
    // below.
    check_scans(&system)?;
    report.assert_clean();
    ensure!(report.committed > 500, "inconclusive: too few events");
    check_faults_had_effect(&system, report.duplicates)?;
    system.end()
}

/// Waits until the observer relay has run two safety scans, plus one for each minute of the soak test. A
/// relay limits the time it spends on safety scans, so on a busy machine they run less often than configured.
async fn wait_for_safety_scans(system: &System) -> Result<()> {
    let (enough, end) = (soak_duration().as_secs_f64() / 60.0 + 2.0, Instant::now() + RECOVERY_TIMEOUT);
    while system.observer_counter("outbox_safety_scans_total")?.is_some_and(|scans| scans < enough) {
        ensure!(Instant::now() < end, "inconclusive: too few safety scans: {}", system.logs());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Checks that regular claims missed no events. A safety scan would find any missed event, because it reads
/// the queue from its first row.
fn check_scans(system: &System) -> Result<()> {
    let Some(scans) = system.observer_counter("outbox_safety_scans_total")? else { return Ok(()) };
    let misses = system.observer_counter("outbox_scan_misses_total")?.unwrap_or_default();
    let logged = system.logged("regular claims had missed");
    eprintln!("{scans} safety scans by the observer, {misses} misses; {logged} misses logged by all relays");
    ensure!(misses == 0.0 && logged == 0, "a safety scan found events that claims had missed");
    Ok(())
}

/// Checks that the faults had an effect. Every soak test suspends relays with events in flight and drops
/// broker responses, so a run should produce duplicates and expired claims. A run that does not is
/// inconclusive.
fn check_faults_had_effect(system: &System, duplicates: usize) -> Result<()> {
    let expired = system.logged("claim expired; its events were requeued");
    let full = system.logged("disk is full");
    eprintln!("{expired} claims expired, {full} disk-full errors");
    ensure!(duplicates > 0, "inconclusive: the faults caused no duplicates");
    ensure!(expired > 0, "inconclusive: no claim expired");
    ensure!(system.servers.disk.is_none() || full > 0, "inconclusive: no relay hit the full disk");
    Ok(())
}

/// Waits until all events are delivered, no claims remain and retention has emptied the table.
async fn drain(system: &mut System) -> Result<()> {
    let fixture = &mut system.fixture;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, RECOVERY_TIMEOUT).await?;
    ensure!(fixture.count("PROCESSING").await? == 0, "rows are left PROCESSING");
    ensure!(fixture.count("FAILED").await? == 0, "a valid event became a dead letter");
    fixture.until("SELECT count(*) FROM outbox_claims", 0, RECOVERY_TIMEOUT).await?;
    fixture.until("SELECT count(*) FROM outbox_tasks", 0, RECOVERY_TIMEOUT).await
}
