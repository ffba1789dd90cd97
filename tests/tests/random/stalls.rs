//! Injects stalls in random order, with short alert times. Each must be reported for as long as it lasts, and the
//! healthy queues beside it never.
#![allow(clippy::print_stderr)] // The test prints its seed and stalls.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::diagnosis::{apply_fix, why};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::http::{free_address, scrape};
use outbox_tests::process::{Relay, wait_until};
use outbox_tests::seed;
use serde_json::Value;
use tokio::time::sleep;

use crate::faults::plan::{Plan, soak_duration_or};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(700);

/// The `alert_after_waiting` of the queues `jobs`, `events`, `starved` and `lost`.
const ALERT_TIME: Duration = Duration::from_secs(2);

const CONFIG: &str = r#"
[sinks.null]
type = "null"
[queues]
jobs = { workers = true, alert_after_waiting = "2s", on_failed = "block", retry.initial = "500ms" }
events = { sink = "null", alert_after_waiting = "2s" }
starved = { workers = true, alert_after_waiting = "2s", ordering = "none" }
lost = { workers = true, alert_after_waiting = "2s", lease = "5s", max_retries = 1000 }
limited = { sink = "null", rate_limit = "1/s" }
paused = { sink = "null" }
delayed = { sink = "null" }
"#;

/// These queues have work that is two hours old, and default alert times.
const HEALTHY_QUEUES: [&str; 4] = ["limited", "paused", "delayed", "long"];

/// Does what the job's type says for as long as the file `$0` exists.
const HANDLER: &str = r#"while [ -e "$0" ]; do case $JOB_TYPE in
    hang) sleep 1 ;; slow) exec sleep 1 ;; crash) kill -9 $PPID; exit ;;
    snooze) echo 'the bank is closed' >&2; exit 75 ;; reject) exit 65 ;; fail) exit 1 ;; *) break ;;
esac; done"#;

const STRANDED: &str = "event_type = 'stranded' AND settled_at IS NULL";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    HungKey,
    HungWorker,
    FrozenWorker,
    Snoozing,
    DeadLetter,
    ProcessingWithoutClaim,
    ParkedBehindNothing,
}

impl Stall {
    const ALL: [Self; 7] = [
        Self::HungKey,
        Self::HungWorker,
        Self::FrozenWorker,
        Self::Snoozing,
        Self::DeadLetter,
        Self::ProcessingWithoutClaim,
        Self::ParkedBehindNothing,
    ];

    /// Returns the stall's queue, the start of its code in `outbox why`, and whether other work keeps completing.
    fn expected(self) -> (&'static str, &'static str, bool) {
        match self {
            Self::HungKey => ("jobs", "long-running", true),
            Self::HungWorker => ("jobs", "long-running", false),
            // The code depends on how long ago the worker sent its last heartbeat.
            Self::FrozenWorker => ("jobs", "no-", false),
            Self::Snoozing => ("jobs", "snoozed", false),
            Self::DeadLetter => ("jobs", "blocked-key", true),
            Self::ProcessingWithoutClaim | Self::ParkedBehindNothing => ("events", "no-progress", true),
        }
    }
}

struct System {
    fixture: Fixture,
    engine: Engine,
    worker: Relay,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stall_is_reported_and_healthy_queues_are_not() -> Result<()> {
    let seed = seed();
    eprintln!("OUTBOX_TEST_SEED={seed}");
    on_both_engines(async |engine| soak(engine, seed).await).await
}

async fn soak(engine: Engine, seed: u64) -> Result<()> {
    let fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
    fs::write(fixture.path("forever"), "")?;
    let _workers =
        [start_worker(&fixture, "long", "forever")?, start_worker(&fixture, "failing", "forever")?];
    let mut system = System { worker: start_worker(&fixture, "jobs", "stalled")?, fixture, engine };
    system.add_lasting_work().await?;
    let _crashing = start_worker(&system.fixture, "lost", "forever")?;
    let _starved = start_worker(&system.fixture, "starved", "forever")?;
    let address = free_address()?;
    let relay = system.fixture.relay_listening("relay", &address)?;
    let has_delivered = "SELECT count(DISTINCT queue) FROM outbox_tasks WHERE queue IN ('events', 'limited') AND status = 'PUBLISHED'";
    system.fixture.until(has_delivered, 2, TIMEOUT).await.with_context(|| relay.log())?;

    let (mut plan, mut injected) = (Plan::new(seed, Stall::ALL.to_vec()), 0);
    // The lasting backlogs would drain during a longer run.
    let end = Instant::now() + soak_duration_or(0).min(Duration::from_mins(5));
    while plan.continues(injected, end) {
        let stall = plan.next_step().fault;
        eprintln!("{engine:?}: {stall:?}");
        system.check(stall).await.with_context(|| format!("{stall:?}"))?;
        injected += 1;
    }

    for (queue, code) in [("failing", "retried-key"), ("starved", "workers-busy")] {
        system.wait_for_report(queue, code, false).await?;
    }
    let reason = system.wait_for_report("lost", "retried-key", false).await?;
    ensure!(reason["text"].to_string().contains("Leases have expired for 1 job"), "{reason}");
    let is_exported = |text: String| {
        let is_zero = |queue| text.contains(&format!("outbox_stalled_seconds{{queue=\"{queue}\"}} 0\n"));
        HEALTHY_QUEUES.into_iter().all(is_zero)
            && !is_zero("failing")
            && !is_zero("starved")
            && text.contains("outbox_stalled_tables 1")
    };
    wait_until("the gauges", TIMEOUT, || scrape(&address).is_ok_and(is_exported))
        .with_context(|| format!("{:?}", scrape(&address)))?;
    ensure!(
        relay.log().contains("work has stalled") && relay.log().contains("adopted table"),
        "{}",
        relay.log()
    );
    system.repair_adopted_table()
}

fn start_worker(fixture: &Fixture, queue: &str, switch: &str) -> Result<Relay> {
    let switch = fixture.path(switch).display().to_string();
    fixture.start(&["work", queue, "--concurrency", "2", "--", "sh", "-c", HANDLER, &switch])
}

impl System {
    /// Adds the work of the healthy queues, and the stalls that last for the whole run.
    async fn add_lasting_work(&mut self) -> Result<()> {
        self.fixture.outbox(&["pause", "paused"])?;
        for (queue, kind, count) in
            [("failing", "fail", 3), ("long", "hang", 1), ("paused", "", 1), ("delayed", "", 1)]
        {
            self.insert(queue, kind, None, count).await?;
        }
        self.insert("lost", "crash", None, 1).await?;
        self.insert("limited", "", None, 3000).await?;
        self.insert("starved", "slow", None, 3000).await?;
        self.fixture.until("SELECT count(*) FROM outbox_claims WHERE queue = 'long'", 1, TIMEOUT).await?;
        let hours = if self.engine == Engine::Postgres { "interval '2 hours'" } else { "7200000" };
        // The relay's first sweep repairs this row. Once it is delivered, a stranded row stays stranded.
        self.insert("events", "", None, 1).await?;
        for statement in [
            format!("UPDATE outbox_tasks SET status = 'PROCESSING', updated_at = updated_at - {hours} WHERE queue = 'events'"),
            "UPDATE outbox_tasks SET priority = 1 WHERE queue = 'starved' AND aggregate_id NOT LIKE '%-1'".to_owned(),
            format!("UPDATE outbox_tasks SET available_at = created_at + {hours} WHERE queue = 'delayed'"),
            format!("UPDATE outbox_tasks SET created_at = created_at - {hours} WHERE queue <> 'failing'"),
            format!("UPDATE outbox_claims SET claimed_at = claimed_at - {hours} WHERE queue = 'long'"),
            "CREATE TABLE app (n integer PRIMARY KEY, aggregate_type text, aggregate_id text, payload text, status text)".to_owned(),
            "INSERT INTO app VALUES (1, 'Order', '1', '{}', 'PUBLISHED')".to_owned(),
        ] {
            self.fixture.execute(&statement).await?;
        }
        self.fixture.outbox(&["adopt", "app", "--preset", "textbook"])?;
        // The trigger is intact, so only a count of the pending rows can find this one.
        self.fixture.execute("UPDATE app SET status = 'PENDING'").await
    }

    fn repair_adopted_table(&self) -> Result<()> {
        let find = || {
            let reasons = why(&self.fixture, &[]).ok()?;
            reasons.as_array()?.iter().find(|reason| reason["code"] == "broken-adoption").cloned()
        };
        wait_until("the table to be reported", TIMEOUT, || find().is_some())?;
        apply_fix(&self.fixture, &find().context("the report has ended")?)?;
        wait_until("the report to end", TIMEOUT, || find().is_none())
    }

    /// Inserts `count` rows, which have different keys unless `key` is set.
    async fn insert(&mut self, queue: &str, kind: &str, key: Option<&str>, count: u32) -> Result<()> {
        let key = key.map_or_else(|| format!("'{}-' || n", uuid::Uuid::now_v7()), |key| format!("'{key}'"));
        let statement = format!(
            "WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {count})
             INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type)
             SELECT '{queue}', 'Order', {key}, nullif('{kind}', '') FROM n ORDER BY n"
        );
        self.fixture.execute(&statement).await
    }

    async fn check(&mut self, stall: Stall) -> Result<()> {
        let (queue, code, is_moving) = stall.expected();
        self.inject(stall).await?;
        let reason = self.wait_for_report(queue, code, is_moving).await?;
        ensure!(
            stall != Stall::Snoozing || reason["text"].to_string().contains("the bank is closed"),
            "{reason}"
        );
        let check = self.fixture.outbox_fails(&["check"])?;
        let fails = |line: &str| line.starts_with("FAIL") && line.contains(&format!("queue {queue} "));
        ensure!(check.lines().any(fails), "{check}");
        self.fixture.outbox(&["resume", queue])?;
        ensure!(self.is_stalled(queue)?, "the report ended before its cause");
        self.repair(stall, &reason).await?;
        let unfinished =
            format!("SELECT count(*) FROM outbox_tasks WHERE queue = '{queue}' AND status <> 'PUBLISHED'");
        self.fixture.until(&unfinished, 0, TIMEOUT).await?;

        // New work is not stalled, although the other queue has had no success for longer than its alert time.
        for queue in ["jobs", "events"] {
            let started = Instant::now();
            self.insert(queue, "", None, 3).await?;
            ensure!(
                !self.is_stalled(queue)? || started.elapsed() >= ALERT_TIME,
                "{}",
                why(&self.fixture, &[queue])?
            );
        }
        let busy =
            "SELECT count(*) FROM outbox_tasks WHERE queue IN ('jobs', 'events') AND settled_at IS NULL";
        self.fixture.until(busy, 0, TIMEOUT).await
    }

    async fn inject(&mut self, stall: Stall) -> Result<()> {
        fs::write(self.fixture.path("stalled"), "")?;
        let (column, value) = match stall {
            Stall::HungKey => return self.insert("jobs", "hang", Some("one"), 2).await,
            Stall::HungWorker => return self.insert("jobs", "hang", None, 3).await,
            Stall::Snoozing => return self.insert("jobs", "snooze", None, 2).await,
            Stall::DeadLetter => return self.insert("jobs", "reject", Some("one"), 2).await,
            Stall::FrozenWorker => {
                self.fixture.pause(&self.worker).await?;
                return self.insert("jobs", "", None, 1).await;
            }
            Stall::ProcessingWithoutClaim => ("status", "'PROCESSING'"),
            Stall::ParkedBehindNothing => ("available_at", self.engine.infinity()),
        };
        self.fixture.outbox(&["pause", "events"])?;
        self.insert("events", "stranded", None, 1).await?;
        self.fixture.execute(&format!("UPDATE outbox_tasks SET {column} = {value} WHERE {STRANDED}")).await?;
        self.fixture.outbox(&["resume", "events"]).map(drop)
    }

    /// Ends the stall in the way that its report suggests.
    async fn repair(&mut self, stall: Stall, reason: &Value) -> Result<()> {
        fs::remove_file(self.fixture.path("stalled"))?;
        match stall {
            Stall::HungKey | Stall::HungWorker | Stall::Snoozing => {}
            Stall::FrozenWorker => self.worker.resume(),
            Stall::DeadLetter => apply_fix(&self.fixture, reason)?,
            Stall::ProcessingWithoutClaim => {
                // A sweep leaves the row alone until it has been unchanged for a lease.
                let hour = if self.engine == Engine::Postgres { "interval '1 hour'" } else { "3600000" };
                self.fixture
                    .execute(&format!(
                        "UPDATE outbox_tasks SET updated_at = updated_at - {hour} WHERE {STRANDED}"
                    ))
                    .await?;
                apply_fix(&self.fixture, reason)?;
            }
            Stall::ParkedBehindNothing => {
                let id = self
                    .fixture
                    .texts(&format!("SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE {STRANDED}"))
                    .await?
                    .remove(0);
                ensure!(reason["text"].to_string().contains(&id), "{reason}");
                apply_fix(&self.fixture, reason)?;
            }
        }
        Ok(())
    }

    /// Waits until `outbox status` shows a stall, and `outbox why` has more than a notice whose code starts with `code`.
    async fn wait_for_report(&mut self, queue: &str, code: &str, is_moving: bool) -> Result<Value> {
        let end = Instant::now() + TIMEOUT;
        loop {
            if is_moving {
                self.insert(queue, "", None, 1).await?;
            }
            sleep(POLL_INTERVAL).await;
            if self.is_stalled(queue)? {
                let reasons = why(&self.fixture, &[queue])?;
                let is_expected = |reason: &&Value| {
                    reason["code"].as_str().is_some_and(|found| found.starts_with(code))
                        && reason["severity"] != "can-wait"
                };
                if let Some(reason) = reasons.as_array().into_iter().flatten().find(is_expected) {
                    return Ok(reason.clone());
                }
            }
            ensure!(
                Instant::now() < end,
                "expected {code} in {queue}, got {}",
                why(&self.fixture, &[queue])?
            );
        }
    }

    /// Returns whether `outbox status` shows a stall of the queue. Fails if it shows one of a healthy queue.
    fn is_stalled(&self, queue: &str) -> Result<bool> {
        let output = self.fixture.outbox(&["status", "--format", "json"])?;
        let json = output.lines().filter(|line| !line.starts_with("warning:")).collect::<String>();
        let queues: Vec<Value> = serde_json::from_str(&json).with_context(|| output.clone())?;
        let is_stalled =
            |name: &str| queues.iter().any(|one| one["queue"] == name && !one["stalled_seconds"].is_null());
        ensure!(!HEALTHY_QUEUES.into_iter().any(is_stalled), "a healthy queue is reported: {output}");
        Ok(is_stalled(queue))
    }
}
