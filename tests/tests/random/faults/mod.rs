//! Soak tests that inject overlapping faults into the relays, the broker, the database and the network.
//! Exactly the committed events must be delivered, in order and within a time limit. The soak tests for jobs share
//! the modules that are not specific to events.
//!
//! Set `OUTBOX_TEST_SEED` to repeat the settings and the sequence of faults, and `OUTBOX_TEST_SOAK` to the minimum
//! number of seconds to inject faults for.
#![allow(clippy::print_stderr)] // Tests print their seed, faults and statistics.

mod disk;
pub(crate) mod failing_rows;
mod fan_out;
mod fixed_settings;
mod full_disk;
mod inject;
pub(crate) mod limit_overrides;
pub(crate) mod opening;
pub(crate) mod plan;
mod producer;
pub(crate) mod progress;
mod scenario;
pub(crate) mod settings;
pub(crate) mod store;
mod system;
mod webhook;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::checker::{self, Attempt};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::seed;
use outbox_tests::writers::{write_postgres, write_sqlite};
use producer::Producer;
use progress::{ORPHANS_RECOVERED, wait_for_current_claims};
use scenario::{QUEUE, Scenario, Sink};
use settings::{FailingRows, Retention};
use store::failed_refusal;
use system::{Broker, System};
use tokio_util::sync::CancellationToken;

/// The time allowed for sweeps and safety scans after the last fault. They usually take seconds. However, a sweep
/// needs 105 s to time out if its connection stopped responding.
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_cause_no_loss_or_reordering_on_postgres() -> Result<()> {
    let seed = seed();
    run(Scenario::busy(Engine::Postgres, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_cause_no_loss_or_reordering_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Scenario::busy(Engine::Sqlite, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_keep_moving_under_random_settings_on_postgres() -> Result<()> {
    let seed = seed();
    run(Scenario::draw(Engine::Postgres, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_keep_moving_under_random_settings_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Scenario::draw(Engine::Sqlite, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fan_out_reaches_every_receiver_despite_random_faults_on_postgres() -> Result<()> {
    let seed = seed();
    run(Scenario::fan_out(Engine::Postgres, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fan_out_reaches_every_receiver_despite_random_faults_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Scenario::fan_out(Engine::Sqlite, seed), seed).await
}

async fn run(scenario: Scenario, seed: u64) -> Result<()> {
    let description = format!("OUTBOX_TEST_SEED={seed} {scenario:?}");
    eprintln!("{description}");
    let mut system = System::build(&scenario).await?;
    soak(&mut system, &scenario, seed).await.with_context(|| format!("{}{description}", system.logs()))?;
    system.end(&scenario)
}

async fn soak(system: &mut System, scenario: &Scenario, seed: u64) -> Result<()> {
    let (Scenario { engine, settings, .. }, progress) = (scenario, scenario.progress());
    open(system, scenario).await?;
    if settings.failing_rows == FailingRows::BeforeFaults {
        enqueue_failing_events(&mut system.fixture).await?;
    }
    let stop = CancellationToken::new();
    let writers = scenario.loads(seed).into_iter().map(|load| {
        let (engine, url, stop) = (*engine, system.fixture.url.clone(), stop.clone());
        tokio::spawn(async move {
            match engine {
                Engine::Postgres => write_postgres(&url, load, stop).await,
                Engine::Sqlite => write_sqlite(&url, load, stop).await,
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    let mut producer = Producer::new(seed, progress.backlog(), settings.has_delays);
    let faults = inject::run_plans(system, scenario, &mut producer, seed).await?;
    eprintln!("{engine:?}: {faults} faults");
    if scenario.sink == Sink::Redis {
        inject::repeat_full_disk_until_noticed(system).await?;
        inject::drop_responses_until_duplicate(system).await?;
        wait_for_safety_scans(system, scenario.duration).await?;
    }
    stop.cancel();
    let mut attempts = Vec::new();
    for writer in writers {
        attempts.extend(writer.await?);
    }

    let fixture = &mut system.fixture;
    fixture.reconnect().await?;
    if settings.failing_rows == FailingRows::AfterFaults {
        enqueue_failing_events(fixture).await?;
    }
    producer.refill(&mut system.servers.store.connect().await?).await?;
    attempts.extend(producer.attempts);
    fixture.check_invariants().await?;
    progress.check(fixture).await?;
    if scenario.has_fan_out {
        // The first check did not include the copies that were made while it waited.
        progress.check(fixture).await?;
    }
    fixture.check_invariants().await?;
    failing_rows::check(fixture, settings).await?;
    wait_for_current_claims(fixture, MAINTENANCE_TIMEOUT).await?;
    if settings.retention != Retention::Keep {
        let retained =
            "SELECT count(*) FROM outbox_tasks WHERE queue = 'default' AND aggregate_type = 'Order'";
        fixture.until(retained, 0, MAINTENANCE_TIMEOUT).await?;
    }
    system.wait_for_relays()?;
    ensure!(system.logged(&failed_refusal()) == 0, "a refused connection counted as a failed statement");
    ensure!(system.logged(ORPHANS_RECOVERED) == 0, "a restarted relay found orphans");
    check_deliveries(system, scenario, &attempts).await
}

/// Starts the other relays, and injects the faults that the run starts with.
async fn open(system: &mut System, scenario: &Scenario) -> Result<()> {
    let freezes = scenario.settings.starts_with_frozen_claim && scenario.engine == Engine::Postgres;
    if freezes {
        opening::freeze_in_large_claim(&mut system.fixture, QUEUE, &system.targets[0].relay).await?;
    }
    system.start_other_relays(scenario)?;
    let (fixture, progress) = (&mut system.fixture, scenario.progress());
    if freezes {
        opening::check_frozen_claim_is_passed(fixture, QUEUE, &progress).await?;
        system.targets[0].relay.resume();
    }
    if scenario.settings.starts_with_clock_ahead {
        opening::correct_clock_that_was_ahead(fixture, QUEUE, &system.servers.store, &progress).await?;
    }
    Ok(())
}

async fn enqueue_failing_events(fixture: &mut Fixture) -> Result<()> {
    let event = || NewEvent::new("Failing", "");
    let rejected = || Ok(event().event_type(webhook::REJECTED_TYPE));
    let misrouted = || Ok(event().destination(webhook::MISSING_DESTINATION));
    failing_rows::enqueue(fixture, [&rejected, &misrouted], || Ok(event())).await
}

async fn check_deliveries(system: &System, scenario: &Scenario, attempts: &[Attempt]) -> Result<()> {
    let mut report = checker::check(attempts, &system.delivered().await?);
    if !scenario.settings.is_ordered {
        report.inversions.clear();
    }
    eprintln!(
        "{} committed of {} attempted, {} delivered, {} duplicates; {} lost, {} unexpected, {} inversions",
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
    check_scans(system)?;
    report.assert_clean();
    if let (Some(targets), Broker::Http(webhook)) = (&system.fan_out, &system.servers.broker) {
        targets.check(webhook, attempts)?;
    }
    if scenario.sink == Sink::Redis {
        ensure!(report.committed > 500, "inconclusive: too few events");
        check_faults_had_effect(system)?;
    }
    Ok(())
}

/// Waits until the observer relay has run two safety scans, plus one for each minute of the soak test. A
/// relay limits the time it spends on safety scans, so on a busy machine they run less often than configured.
async fn wait_for_safety_scans(system: &System, duration: Duration) -> Result<()> {
    let (enough, end) = (duration.as_secs_f64() / 60.0 + 2.0, Instant::now() + MAINTENANCE_TIMEOUT);
    while system.observer_counter("outbox_safety_scans_total")?.is_some_and(|scans| scans < enough) {
        ensure!(Instant::now() < end, "inconclusive: too few safety scans");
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

/// Checks that the faults had an effect. Every busy run suspends relays with events in flight, so a run
/// without expired claims is inconclusive.
fn check_faults_had_effect(system: &System) -> Result<()> {
    let expired = system.logged("claim expired; its events were requeued");
    let full = system.logged("disk is full");
    eprintln!("{expired} claims expired, {full} disk-full errors");
    ensure!(expired > 0, "inconclusive: no claim expired");
    ensure!(system.servers.disk.is_none() || full > 0, "inconclusive: no relay hit the full disk");
    Ok(())
}
