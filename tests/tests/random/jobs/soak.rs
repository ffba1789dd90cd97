//! Kills and suspends workers and relays at random, and crashes PostgreSQL, while an operator changes the jobs.
#![allow(clippy::print_stderr)] // The tests print their faults and statistics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::job_queue::config;
use outbox_tests::scripted_job::{Failure, ScriptedJob};
use outbox_tests::{HANG_TIMEOUT, run_log, seed};
use tokio_util::sync::CancellationToken;

use super::operator::{self, Workload};
use super::overlaps;
use super::scenario::{Fault, Scenario};
use super::system::System;
use crate::faults::failing_rows;
use crate::faults::limit_overrides::Operator;
use crate::faults::plan::Plan;
use crate::faults::progress::{ORPHANS_RECOVERED, wait_for_current_claims};
use crate::faults::settings::{FailingRows, Settings};
use crate::faults::store::failed_refusal;

/// Records a new lease with the number of other leases of its key, and the number of all leases. It reads the keys from
/// the jobs, so it does not depend on the columns of the unique index that is meant to prevent a second lease.
/// Unlike the run log, this record covers renewed leases, but a crash can erase it.
const RECORD_LEASE: &str = "
    INSERT INTO leases SELECT job.seq, job.last_error LIKE '%snoozed%', job.lost_count, job.retry_count, (
        SELECT count(*) FROM outbox_claims claim JOIN outbox_tasks other ON other.id = claim.job_id
        WHERE claim.token <> NEW.token AND other.aggregate_id = job.aggregate_id), (SELECT count(*) FROM outbox_claims)
    FROM outbox_tasks job WHERE job.id = NEW.job_id AND job.aggregate_type = 'Account';";

/// Rows that show that the faults and actions had an effect. Unless its limits are low, a run continues until all of
/// them exist.
const EFFECTS: [&str; 10] = [
    "entries WHERE worker LIKE 'Library%'",
    "entries WHERE worker LIKE 'Http%'",
    "leases WHERE lost_count > 0",
    "leases WHERE retry_count > 0",
    "leases WHERE was_snoozed",
    "outbox_actions WHERE events > 0 AND filter LIKE '--running%'",
    "outbox_actions WHERE events > 0 AND what = 'cancel'",
    "outbox_actions WHERE events > 0 AND what = 'move'",
    "outbox_actions WHERE events > 0 AND what = 'retry'",
    "outbox_actions WHERE what = 'limit'",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_take_effect_once_despite_random_faults_on_postgres() -> Result<()> {
    let seed = seed();
    run(Scenario::draw(Engine::Postgres, seed), seed).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_take_effect_once_despite_random_faults_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Scenario::draw(Engine::Sqlite, seed), seed).await
}

/// The leases of the random runs are so short that most of them end before the server has restarted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn database_crashes_do_not_make_runs_overlap() -> Result<()> {
    let settings = Settings { rate_per_second: Some(15), ..Settings::plain(Duration::from_secs(8)) };
    let faults = vec![Fault::CrashAfterClaim; 2];
    run(
        Scenario { engine: Engine::Postgres, settings, concurrency: 10, faults, duration: Duration::ZERO },
        seed(),
    )
    .await
}

async fn run(scenario: Scenario, seed: u64) -> Result<()> {
    let description = format!("OUTBOX_TEST_SEED={seed} {scenario:?}");
    eprintln!("{description}");
    let mut system = System::build(&scenario).await?;
    let result = soak(&mut system, &scenario, seed).await;
    result.with_context(|| format!("{}\n{description}", system.last_warnings()))
}

async fn soak(system: &mut System, scenario: &Scenario, seed: u64) -> Result<()> {
    let (Scenario { engine, settings, .. }, progress) = (scenario, scenario.progress());
    record_leases(&mut system.fixture, *engine).await?;
    system.open().await?;
    if settings.failing_rows == FailingRows::BeforeFaults {
        enqueue_failing_jobs(system).await?;
    }
    let stop = CancellationToken::new();
    let workload =
        Workload { settings: settings.clone(), backlog: progress.backlog(), template: system.job_template() };
    let (fixture, uptime) = (operators_fixture(system, *engine).await?, Arc::clone(&system.uptime));
    let operator = tokio::spawn(operator::run(fixture, workload, !seed, uptime, stop.clone()));

    let (mut plan, mut injected) = (Plan::new(seed, scenario.faults.clone()), 0);
    let end = Instant::now() + scenario.duration;
    while !operator.is_finished() {
        if !plan.continues(injected, end) {
            let Some(effect) = missing_effect(system, scenario).await? else { break };
            ensure!(Instant::now() < end + HANG_TIMEOUT, "inconclusive: no {effect}");
        }
        system.inject(plan.next_step(), injected % 2).await?;
        injected += 1;
    }
    stop.cancel();
    let (ledger, mut operators_fixture) = operator.await??;
    Operator::new(&operators_fixture, "jobs", settings).reset().await?;
    if settings.failing_rows == FailingRows::AfterFaults {
        enqueue_failing_jobs(system).await?;
    }

    let fixture = &mut system.fixture;
    tokio::select! {
        result = progress.check(fixture) => result?,
        result = operator::retry_dead_letters(&mut operators_fixture) => result?,
    }
    wait_for_current_claims(fixture, HANG_TIMEOUT).await?;
    fixture.check_invariants().await?;
    ledger.check(fixture).await?;
    failing_rows::check(fixture, settings).await?;
    check_leases(fixture, settings).await?;
    let runs = run_log::read(&system.run_log)?;
    eprintln!("{engine:?}: {injected} faults, {} runs", runs.len());
    ensure!(runs.iter().any(|run| run.start < run.end), "inconclusive: no run was recorded");
    ledger.check_requests(&runs)?;
    overlaps::check(&runs, &system.clock_steps, settings)?;
    for process in &mut system.processes {
        ensure!(process.try_status()?.is_none(), "a process has exited: {}", process.log());
    }
    let refusal = failed_refusal();
    for text in
        ["unique constraint", "UNIQUE constraint", "deadlock", "panicked", ORPHANS_RECOVERED, &refusal]
    {
        ensure!(system.log_line(text).is_none(), "{:?}", system.log_line(text));
    }
    Ok(())
}

async fn operators_fixture(system: &System, engine: Engine) -> Result<Fixture> {
    let config = config("[queues.aside]\nworkers = true");
    let mut fixture = Fixture::with_url(engine, system.fixture.url.clone(), config).await?;
    fixture.environment.clone_from(&system.fixture.environment);
    Ok(fixture)
}

async fn enqueue_failing_jobs(system: &mut System) -> Result<()> {
    let template = system.job_template();
    let job = |failure| Ok(NewEvent::job(&ScriptedJob { failure, millis: 50, ..template.clone() })?);
    let (nacked, snoozed) = (|| job(Some(Failure::Nack)), || job(Some(Failure::Snooze)));
    failing_rows::enqueue(&mut system.fixture, [&nacked, &snoozed], || job(None)).await
}

async fn missing_effect(system: &mut System, scenario: &Scenario) -> Result<Option<String>> {
    if scenario.settings.has_low_limits() {
        return Ok(None);
    }
    // With a small burst, the producer keeps too short a backlog to have that many keys at once.
    let parallelism = scenario.slots().min(scenario.settings.rate_burst.unwrap_or(u32::MAX));
    let reachable_limit = scenario.settings.max_in_flight.filter(|limit| *limit <= parallelism);
    let limit_reached = reachable_limit.map(|limit| format!("leases WHERE all_leases >= {limit}"));
    for rows in EFFECTS.map(str::to_owned).into_iter().chain(limit_reached) {
        if system.fixture.number(&format!("SELECT count(*) FROM {rows}")).await? == 0 {
            return Ok(Some(rows));
        }
    }
    Ok(system.log_line("outbox_lease_lost").is_none().then(|| "ack with a stale token".to_owned()))
}

async fn check_leases(fixture: &mut Fixture, settings: &Settings) -> Result<()> {
    if let Some(limit) = settings.max_runs_per_key() {
        let overlaps = fixture
            .texts(&format!("SELECT CAST(seq AS TEXT) FROM leases WHERE other_leases >= {limit}"))
            .await?;
        ensure!(overlaps.is_empty(), "these jobs were leased while their key was at its limit: {overlaps:?}");
    }
    let peak = fixture.number("SELECT coalesce(max(all_leases), 0) FROM leases").await?;
    ensure!(
        settings.max_in_flight.is_none_or(|limit| peak <= limit.into()),
        "{peak} jobs were leased at once"
    );
    Ok(())
}

async fn record_leases(fixture: &mut Fixture, engine: Engine) -> Result<()> {
    let columns = "seq bigint, was_snoozed boolean, lost_count int, retry_count int,
        other_leases bigint, all_leases bigint";
    fixture.execute(&format!("CREATE TABLE leases ({columns})")).await?;
    let trigger = "CREATE TRIGGER record_lease AFTER INSERT ON outbox_claims FOR EACH ROW";
    if engine == Engine::Sqlite {
        return fixture.execute(&format!("{trigger} BEGIN {RECORD_LEASE} END")).await;
    }
    let function = "CREATE FUNCTION record_lease() RETURNS trigger LANGUAGE plpgsql SET search_path = public";
    fixture.execute(&format!("{function} AS $$ BEGIN {RECORD_LEASE} RETURN NULL; END $$")).await?;
    fixture.execute(&format!("{trigger} EXECUTE FUNCTION record_lease()")).await
}
