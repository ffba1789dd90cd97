//! The processes and the database of the soak test for jobs, and the injection of faults into them.
#![allow(clippy::print_stderr)] // The tests print their faults.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::clock::{CLOCK_STEP, Direction};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{TOKEN_FILE, free_address};
use outbox_tests::job_queue::{declare_policy, start_worker};
use outbox_tests::process::Relay;
use outbox_tests::run_log;
use outbox_tests::scripted_job::ScriptedJob;
use outbox_worker::JobArgs;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::operator::JOB_TIME;
use super::scenario::{Fault, ROLES, Role, Scenario};
use crate::faults::opening;
use crate::faults::plan::Step;
use crate::faults::store::{OPPORTUNITY_TIMEOUT, Store, without_proxy};

pub(super) struct System {
    /// Two processes for each of [`ROLES`], in that order.
    pub(super) processes: Vec<Relay>,
    relay_addresses: [String; 2],
    pub(super) fixture: Fixture,
    store: Store,
    scenario: Scenario,
    /// See [`super::operator::run`]. Faults that can make an operator's command fail hold this lock.
    pub(super) uptime: Arc<Mutex<()>>,
    pub(super) run_log: PathBuf,
    /// Jobs that start while this file is missing wait for it.
    gate: PathBuf,
    /// The periods in which the clock stepped forward, by [`run_log::now`].
    pub(super) clock_steps: Vec<Range<Duration>>,
}

impl System {
    /// Creates the database, without starting any process.
    pub(super) async fn build(scenario: &Scenario) -> Result<Self> {
        let Scenario { engine, settings, .. } = scenario;
        let config = settings.config(*engine, ScriptedJob::QUEUE) + "workers = true\n";
        let (store, fixture) = Store::start(*engine, settings, config, None).await?;
        declare_policy(&fixture)?;
        let (run_log, gate) = (fixture.path("runs"), fixture.path("gate"));
        fs::write(&run_log, "")?;
        fs::write(&gate, "")?;
        Ok(Self {
            processes: Vec::new(),
            relay_addresses: [free_address()?, free_address()?],
            fixture,
            store,
            scenario: scenario.clone(),
            uptime: Arc::default(),
            run_log,
            gate,
            clock_steps: Vec::new(),
        })
    }

    /// Returns a job that records its runs, and that a crash can be timed to.
    pub(super) fn job_template(&self) -> ScriptedJob {
        ScriptedJob {
            run_log: Some(self.run_log.clone()),
            gate: Some(self.gate.clone()),
            ..ScriptedJob::default()
        }
    }

    /// Starts the processes, and injects the faults that the run starts with.
    pub(super) async fn open(&mut self) -> Result<()> {
        let (queue, progress) = (ScriptedJob::QUEUE, self.scenario.progress());
        let freezes =
            self.scenario.settings.starts_with_frozen_claim && self.store.engine == Engine::Postgres;
        if freezes {
            // The proxy's buffers would take in the large claim.
            let concurrency = self.scenario.concurrency as usize;
            let start = |fixture: &Fixture| start_worker(fixture, &process_name(0), concurrency, &[]);
            let worker = without_proxy(&mut self.fixture, start)?;
            opening::freeze_in_large_claim(&mut self.fixture, queue, &worker).await?;
            self.processes.push(worker);
        }
        for index in self.processes.len()..2 * ROLES.len() {
            let process = self.start_process(index)?;
            self.processes.push(process);
        }
        if freezes {
            opening::check_frozen_claim_is_passed(&mut self.fixture, queue, &progress).await?;
            self.processes[0].resume();
        }
        if self.scenario.settings.starts_with_clock_ahead {
            opening::correct_clock_that_was_ahead(&mut self.fixture, queue, &self.store, &progress).await?;
        }
        Ok(())
    }

    fn start_process(&mut self, index: usize) -> Result<Relay> {
        let (role, n, concurrency) = (ROLES[index / 2], index % 2, self.scenario.concurrency as usize);
        let name = process_name(index);
        match role {
            Role::Relay => {
                self.fixture.environment.push(("OUTBOX_WORKERS__LISTEN", self.relay_addresses[n].clone()));
                self.fixture.environment.push(("OUTBOX_WORKERS__TOKEN_FILE", TOKEN_FILE.to_owned()));
                let relay = self.fixture.relay(&name);
                self.fixture.environment.retain(|(name, _)| !name.starts_with("OUTBOX_WORKERS__"));
                relay
            }
            Role::LibraryWorker => start_worker(&self.fixture, &name, concurrency, &[]),
            Role::HttpWorker => start_worker(&self.fixture, &name, concurrency, &self.relay_addresses),
        }
    }

    /// Injects a fault and ends it. `n` selects one of the role's two processes.
    pub(super) async fn inject(
        &mut self,
        Step { delay, fault, duration }: Step<Fault>,
        n: usize,
    ) -> Result<()> {
        sleep(delay).await;
        eprintln!("{fault:?}");
        let (index, suspension) = (|role| 2 * role as usize + n, self.scenario.settings.lease + duration / 2);
        match fault {
            Fault::Kill(role) => {
                let process = &mut self.processes[index(role)];
                ensure!(process.try_status()?.is_none(), "a process has exited: {}", process.log());
                process.kill();
                self.processes[index(role)] = self.start_process(index(role))?;
            }
            Fault::Suspend(role) => {
                self.fixture.pause(&self.processes[index(role)]).await?;
                sleep(suspension).await;
                self.processes[index(role)].resume();
            }
            Fault::SuspendInStatement(role) => {
                let _locked = self.uptime.lock().await;
                self.store.freeze_in_statement(&self.processes[index(role)]).await?;
                sleep(suspension).await;
                self.processes[index(role)].resume();
            }
            Fault::CrashPostgres => {
                let _down = Arc::clone(&self.uptime).lock_owned().await;
                self.crash(duration).await?;
            }
            Fault::CrashAfterClaim => self.crash_after_claim().await?,
            Fault::StoreLink(condition) => self.store.link()?.disrupt(condition, duration).await,
            Fault::RewriteTable => {
                let _locked = self.uptime.lock().await;
                self.store.rewrite_table().await?;
            }
            Fault::OldSnapshot => self.store.hold_snapshot(duration).await?,
            Fault::StepClock(direction) => {
                let _locked = self.uptime.lock().await;
                let before = run_log::now();
                self.store.step_clock(direction, CLOCK_STEP)?;
                self.clock_steps.extend((direction == Direction::Forward).then(|| before..run_log::now()));
            }
        }
        Ok(())
    }

    async fn crash(&mut self, downtime: Duration) -> Result<()> {
        self.store.server()?.kill()?;
        sleep(downtime).await;
        self.store.server()?.launch()?;
        self.fixture.reconnect().await
    }

    /// Crashes PostgreSQL while a claim is recent enough to be lost, unless it was made durable. The claimed job keeps
    /// running until the other workers have reconnected.
    async fn crash_after_claim(&mut self) -> Result<()> {
        let down = Arc::clone(&self.uptime).lock_owned().await;
        fs::remove_file(&self.gate)?;
        // Let the running jobs finish first, because the commit of a booking would also flush the claim.
        sleep(2 * JOB_TIME).await;
        let (key, enqueued_at) = (Uuid::now_v7().to_string(), run_log::now());
        self.fixture.enqueue(vec![NewEvent::job(&self.job_template())?.aggregate("Crash", key)]).await?;
        self.wait_for_run_since(enqueued_at, OPPORTUNITY_TIMEOUT).await?;
        self.crash(Duration::ZERO).await?;
        drop(down);
        self.wait_for_run_since(run_log::now(), self.scenario.settings.lease / 3).await?;
        sleep(JOB_TIME).await;
        Ok(fs::write(&self.gate, "")?)
    }

    /// Waits until a run has started at `since` or later, or until the timeout.
    async fn wait_for_run_since(&self, since: Duration, timeout: Duration) -> Result<()> {
        let end = Instant::now() + timeout;
        while Instant::now() < end && run_log::read(&self.run_log)?.iter().all(|run| run.start < since) {
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Returns a line that contains `text`, from the log of any running or killed process.
    pub(super) fn log_line(&self, text: &str) -> Option<String> {
        let mut logs = self.processes.iter().map(Relay::log);
        logs.find_map(|log| log.lines().find(|line| line.contains(text)).map(str::to_owned))
    }

    /// Returns the last warnings and errors of each process, newest first.
    pub(super) fn last_warnings(&self) -> String {
        let logs: Vec<_> = self.processes.iter().map(Relay::log).collect();
        let lines =
            logs.iter().flat_map(|log| log.lines().rev().filter(|line| !line.contains("INFO")).take(10));
        lines.collect::<Vec<_>>().join("\n")
    }
}

fn process_name(index: usize) -> String {
    format!("{:?}-{}", ROLES[index / 2], index % 2)
}
