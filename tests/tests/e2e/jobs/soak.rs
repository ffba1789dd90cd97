//! Kills and suspends workers and relays at random, and crashes PostgreSQL, while an operator changes the jobs.
#![allow(clippy::print_stderr)] // The tests print their faults and statistics.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::postgres::{Options, Postgres};
use outbox_tests::process::Relay;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{COUNT_UNFINISHED, TIMEOUT, config, declare_policy, operator, start_worker};
use crate::chaos::seed;
use crate::faults::plan::{Plan, Step};
use crate::faults::soak_duration_or;
use crate::fixture::{Engine, Fixture};
use crate::zombie::free_address;

const LEASE: Duration = Duration::from_secs(2);
const CONCURRENCY: usize = 3;
/// This is less than the workers could run together.
const MAX_IN_FLIGHT: i64 = 9;

/// Records a new lease with the number of other leases of its key, and the number of all leases. It reads the keys from
/// the jobs, so it does not depend on the columns of the unique index that is meant to prevent a second lease.
const RECORD_LEASE: &str = "
    INSERT INTO leases SELECT job.seq, job.last_error LIKE '%snoozed%', (
        SELECT count(*) FROM outbox_claims claim JOIN outbox_tasks other ON other.id = claim.job_id
        WHERE claim.token <> NEW.token AND other.aggregate_id = job.aggregate_id), (SELECT count(*) FROM outbox_claims)
    FROM outbox_tasks job WHERE job.id = NEW.job_id AND job.aggregate_type = 'Account';";

/// Rows that show that the faults and actions had an effect. A run continues until all of them exist.
const EFFECTS: [&str; 10] = [
    "entries WHERE worker LIKE 'Library%'",
    "entries WHERE worker LIKE 'Http%'",
    "outbox_tasks WHERE lost_count > 0",
    "outbox_tasks WHERE retry_count > 0",
    "leases WHERE was_snoozed",
    "leases WHERE all_leases >= (SELECT max_in_flight FROM outbox_limits)",
    "outbox_actions WHERE events > 0 AND filter LIKE '--running%'",
    "outbox_actions WHERE events > 0 AND what = 'cancel'",
    "outbox_actions WHERE events > 0 AND what = 'move'",
    "outbox_actions WHERE events > 0 AND what = 'retry'",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Relay,
    LibraryWorker,
    HttpWorker,
}

const ROLES: [Role; 3] = [Role::Relay, Role::LibraryWorker, Role::HttpWorker];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(Role),
    /// Suspends a process for longer than a lease.
    Suspend(Role),
    CrashPostgres,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_take_effect_once_despite_random_faults_on_postgres() -> Result<()> {
    run(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_take_effect_once_despite_random_faults_on_sqlite() -> Result<()> {
    run(Engine::Sqlite).await
}

async fn run(engine: Engine) -> Result<()> {
    let _permit = outbox_tests::heavy_test_permit().await;
    let (seed, mut system) = (seed(), System::start(engine).await?);
    let result = soak(&mut system, engine, seed).await;
    result.with_context(|| format!("{}\nOUTBOX_TEST_SEED={seed}", system.last_warnings()))
}

async fn soak(system: &mut System, engine: Engine, seed: u64) -> Result<()> {
    let stop = CancellationToken::new();
    let operators_fixture =
        Fixture::with_url(engine, system.fixture.url.clone(), config("[queues.aside]\nworkers = true"))
            .await?;
    let operator =
        tokio::spawn(operator::run(operators_fixture, !seed, Arc::clone(&system.uptime), stop.clone()));

    let mut faults = [ROLES.map(Fault::Kill), ROLES.map(Fault::Suspend)].concat();
    faults.extend(system.server.as_ref().map(|_| Fault::CrashPostgres));
    let (mut plan, mut injected) = (Plan::new(seed, faults), 0);
    let end = Instant::now() + soak_duration_or(12);
    while !operator.is_finished() {
        system.inject(plan.next_step(), injected % 2).await?;
        injected += 1;
        if Instant::now() >= end && injected >= plan.round() {
            let Some(effect) = system.missing_effect().await? else { break };
            ensure!(Instant::now() < end + TIMEOUT, "inconclusive: no {effect}");
        }
    }
    stop.cancel();
    let ledger = operator.await??;

    let fixture = &mut system.fixture;
    drain(fixture).await?;
    fixture.check_invariants().await?;
    ledger.check(fixture).await?;
    let overlaps = fixture.texts("SELECT CAST(seq AS TEXT) FROM leases WHERE other_leases > 0").await?;
    ensure!(overlaps.is_empty(), "these jobs were leased while their key had a lease: {overlaps:?}");
    let peak = fixture.number("SELECT max(all_leases) FROM leases").await?;
    ensure!(peak <= MAX_IN_FLIGHT, "{peak} jobs were leased at once");
    let jobs = fixture.count("PUBLISHED").await?;
    let lost = fixture.number("SELECT sum(lost_count) FROM outbox_tasks").await?;
    eprintln!("{engine:?}: {injected} faults, {jobs} jobs, {lost} expired leases");
    for process in system.processes.iter_mut().flatten() {
        ensure!(process.try_status()?.is_none(), "a process has exited: {}", process.log());
    }
    for text in ["unique constraint", "UNIQUE constraint", "deadlock", "panicked"] {
        ensure!(system.log_line(text).is_none(), "{:?}", system.log_line(text));
    }
    Ok(())
}

/// Retries dead letters until every job has succeeded and no lease is left.
async fn drain(fixture: &mut Fixture) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while fixture.number(COUNT_UNFINISHED).await? > 0 {
        ensure!(Instant::now() < deadline, "jobs are stuck: {}", fixture.outbox(&["list"])?);
        if fixture.count("FAILED").await? > 0 {
            fixture.outbox(&["failed", "retry", "--all"])?;
        }
        sleep(Duration::from_millis(200)).await;
    }
    fixture.until("SELECT count(*) FROM outbox_claims", 0, TIMEOUT).await
}

async fn record_leases(fixture: &mut Fixture, engine: Engine) -> Result<()> {
    fixture
        .execute(
            "CREATE TABLE leases (seq bigint, was_snoozed boolean, other_leases bigint, all_leases bigint)",
        )
        .await?;
    let trigger = "CREATE TRIGGER record_lease AFTER INSERT ON outbox_claims FOR EACH ROW";
    if engine == Engine::Sqlite {
        return fixture.execute(&format!("{trigger} BEGIN {RECORD_LEASE} END")).await;
    }
    let function = "CREATE FUNCTION record_lease() RETURNS trigger LANGUAGE plpgsql SET search_path = public";
    fixture.execute(&format!("{function} AS $$ BEGIN {RECORD_LEASE} RETURN NULL; END $$")).await?;
    fixture.execute(&format!("{trigger} EXECUTE FUNCTION record_lease()")).await
}

struct System {
    /// Two processes for each of [`ROLES`].
    processes: Vec<[Relay; 2]>,
    relay_addresses: [String; 2],
    fixture: Fixture,
    server: Option<Postgres>,
    /// See [`operator::run`].
    uptime: Arc<Mutex<()>>,
}

impl System {
    async fn start(engine: Engine) -> Result<Self> {
        let config = config(&format!(
            "lease = \"{LEASE:?}\"\nmax_retries = 100\non_failed = \"block\"\n\
             max_in_flight = {MAX_IN_FLIGHT}\nrate_limit = \"200/s\"\n\
             retry = {{ initial = \"100ms\", factor = 2.0, max = \"500ms\", jitter = 0.2 }}"
        ));
        let server = match engine {
            Engine::Postgres => Some(Postgres::start(Options { fsync: false, ..Options::installed()? })?),
            Engine::Sqlite => None,
        };
        let mut fixture = match &server {
            Some(server) => Fixture::with_url(engine, server.create_database(None).await?, config).await?,
            None => Fixture::new(engine, config).await?,
        };
        declare_policy(&fixture)?;
        record_leases(&mut fixture, engine).await?;
        let relay_addresses = [free_address()?, free_address()?];
        let mut system =
            Self { processes: Vec::new(), relay_addresses, fixture, server, uptime: Arc::default() };
        for role in ROLES {
            let pair = [system.start_process(role, 0)?, system.start_process(role, 1)?];
            system.processes.push(pair);
        }
        Ok(system)
    }

    fn start_process(&mut self, role: Role, n: usize) -> Result<Relay> {
        let name = format!("{role:?}-{n}");
        match role {
            Role::Relay => {
                self.fixture.environment = vec![("OUTBOX_WORKERS__LISTEN", self.relay_addresses[n].clone())];
                self.fixture.relay(&name)
            }
            Role::LibraryWorker => start_worker(&self.fixture, &name, CONCURRENCY, &[]),
            Role::HttpWorker => start_worker(&self.fixture, &name, CONCURRENCY, &self.relay_addresses),
        }
    }

    /// Injects a fault and ends it. `n` selects one of the role's two processes.
    async fn inject(&mut self, Step { delay, fault, duration }: Step<Fault>, n: usize) -> Result<()> {
        sleep(delay).await;
        eprintln!("{fault:?}");
        match fault {
            Fault::Kill(role) => {
                let process = &mut self.processes[role as usize][n];
                ensure!(process.try_status()?.is_none(), "a process has exited: {}", process.log());
                process.kill();
                self.processes[role as usize][n] = self.start_process(role, n)?;
            }
            Fault::Suspend(role) => {
                let process = &self.processes[role as usize][n];
                self.fixture.pause(process).await?;
                sleep(LEASE + duration / 2).await;
                process.resume();
            }
            Fault::CrashPostgres => {
                let server = self.server.as_ref().context("this fault requires PostgreSQL")?;
                let _down = self.uptime.lock().await;
                server.kill()?;
                sleep(duration).await;
                server.launch()?;
                self.fixture.reconnect().await?;
            }
        }
        Ok(())
    }

    async fn missing_effect(&mut self) -> Result<Option<&'static str>> {
        for rows in EFFECTS {
            if self.fixture.number(&format!("SELECT count(*) FROM {rows}")).await? == 0 {
                return Ok(Some(rows));
            }
        }
        Ok(self.log_line("outbox_lease_lost").is_none().then_some("ack with a stale token"))
    }

    /// Returns a line that contains `text`, from the log of any running or killed process.
    fn log_line(&self, text: &str) -> Option<String> {
        let mut logs = self.processes.iter().flatten().map(Relay::log);
        logs.find_map(|log| log.lines().find(|line| line.contains(text)).map(str::to_owned))
    }

    /// Returns the last warnings and errors of each process, newest first.
    fn last_warnings(&self) -> String {
        let logs: Vec<_> = self.processes.iter().flatten().map(Relay::log).collect();
        let lines =
            logs.iter().flat_map(|log| log.lines().rev().filter(|line| !line.contains("INFO")).take(10));
        lines.collect::<Vec<_>>().join("\n")
    }
}
