//! Everything goes wrong, several things at a time: relays, the broker, the database and the links between them.
//! Nothing is lost, invented or put out of order, and nothing is left behind.
//!
//! `OUTBOX_TEST_SEED` repeats a run's plan, `OUTBOX_TEST_SOAK` says how many seconds faults go on for at least.
#![allow(clippy::print_stderr)] // Tests print their seed, faults and statistics.

mod disk;
mod full_disk;
mod inject;
mod plan;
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

/// Longest time until all is delivered and deleted once nothing goes wrong any more. Seconds as a rule; but long work,
/// such as a sweep, that was under way on a link that went silent is given up only after 105 s.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_loss_and_order_on_postgres_whatever_goes_wrong() -> Result<()> {
    if fake_clock().is_none() {
        outbox_tests::skip("libfaketime is not installed, so clock skew cannot be simulated");
        return Ok(());
    }
    run(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_loss_and_order_on_sqlite_whatever_goes_wrong() -> Result<()> {
    run(Engine::Sqlite).await
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// How long faults go on for, at least: until each has come once.
fn soak_duration() -> Duration {
    let usual = if std::env::var_os("OUTBOX_TEST_LONG").is_some() { 75 } else { 25 };
    Duration::from_secs(number("OUTBOX_TEST_SOAK").unwrap_or(usual))
}

/// The first load commits at once. The second draws its seqs early and commits many of them late, and goes on with the
/// same keys right afterwards.
fn loads(engine: Engine, seed: u64) -> [Load; 2] {
    let (writers, late) = match engine {
        Engine::Postgres => (8, 0.5),
        // A late commit holds the one write lock that there is.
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
    let seed = number("OUTBOX_TEST_SEED").unwrap_or_else(rand::random);
    let reproduce_with = format!("OUTBOX_TEST_SEED={seed} OUTBOX_TEST_SOAK={}", soak_duration().as_secs());
    eprintln!("{engine:?}: {reproduce_with}");
    run_soak(engine, seed).await.context(reproduce_with)
}

async fn run_soak(engine: Engine, seed: u64) -> Result<()> {
    let mut system = System::build(engine).await?;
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
    // First, for it tells why others may be out of order.
    check_scans(&system)?;
    report.assert_clean();
    ensure!(report.committed > 500, "inconclusive: too few events");
    check_faults_had_effect(&system, report.duplicates)?;
    system.end()
}

/// Until the relay that nobody harms has made its safety scans, one a minute and two more: on a busy machine they are rarer
/// than they should be, because they may take only so much of its time.
async fn wait_for_safety_scans(system: &System) -> Result<()> {
    let (enough, end) = (soak_duration().as_secs_f64() / 60.0 + 2.0, Instant::now() + RECOVERY_TIMEOUT);
    while system.observer_counter("outbox_safety_scans_total")?.is_some_and(|scans| scans < enough) {
        ensure!(Instant::now() < end, "inconclusive: too few safety scans: {}", system.logs());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// The claims remember right where rows may still come: scans from the first row on find nothing more.
fn check_scans(system: &System) -> Result<()> {
    let Some(scans) = system.observer_counter("outbox_safety_scans_total")? else { return Ok(()) };
    let misses = system.observer_counter("outbox_scan_misses_total")?.unwrap_or_default();
    let logged = system.logged("only the safety scan found them");
    eprintln!("{scans} safety scans by the observer, {misses} misses; {logged} misses logged by all relays");
    ensure!(misses == 0.0 && logged == 0, "a safety scan found events that claims had missed");
    Ok(())
}

/// Each plan stops relays that have rows in hand and swallows the broker's answers: a run in which that cost nothing has
/// shown nothing.
fn check_faults_had_effect(system: &System, duplicates: usize) -> Result<()> {
    let expired = system.logged("a claim's lease ran out");
    let full = system.logged("disk is full");
    eprintln!("{expired} claims expired, {full} disk-full errors");
    ensure!(duplicates > 0, "inconclusive: the faults caused no duplicates");
    ensure!(expired > 0, "inconclusive: no claim expired");
    ensure!(system.servers.disk.is_none() || full > 0, "inconclusive: no relay hit the full disk");
    Ok(())
}

/// Once nothing goes wrong any more all is delivered, and retention deletes it; no claim is left.
async fn drain(system: &mut System) -> Result<()> {
    let fixture = &mut system.fixture;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, RECOVERY_TIMEOUT).await?;
    ensure!(fixture.count("PROCESSING").await? == 0, "rows are left PROCESSING");
    ensure!(fixture.count("FAILED").await? == 0, "a valid event became a dead letter");
    fixture.until("SELECT count(*) FROM outbox_claims", 0, RECOVERY_TIMEOUT).await?;
    fixture.until("SELECT count(*) FROM outbox_tasks", 0, RECOVERY_TIMEOUT).await
}
