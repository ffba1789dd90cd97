//! The producer and the operator of the soak test. They take turns, while workers run and faults occur.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::scripted_job::ScriptedJob;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::ledger::Ledger;
use crate::faults::plan::Plan;
use crate::faults::settings::{MAX_DELAY, Settings};

const ACCOUNTS: u32 = 24;
/// The accounts with lower numbers have their jobs cancelled or moved, so later jobs may overtake those.
const FIRST_ORDERED_ACCOUNT: u32 = 2;
/// The average time for which a job occupies a worker, including its claim and its ack.
pub(super) const JOB_TIME: Duration = Duration::from_millis(300);

const COUNT_BACKLOG: &str =
    "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED' AND aggregate_type <> 'Failing'";

const RETRY: &str = "failed retry --all";
/// Stands for an application that cancels the waiting jobs of one account, and reschedules those of another.
const APPLICATION_CHANGES: &str = "application changes";

/// Each action is a sequence of commands or SQL statements that leaves no job cancelled, moved or paused, and no override.
const ACTIONS: [&[&str]; 9] = [
    &["pause jobs", "resume jobs"],
    // A higher `max_in_flight` would defeat the checks for overlapping runs.
    &["limit jobs --rate 20/s", "limit jobs --max-in-flight 1", "limit jobs --reset"],
    // With `--queue`, the error calls a row a job even if it has been deleted in the meantime.
    &["cancel --queue jobs --key Account/0", "failed restore --all"],
    &["cancel --running --queue jobs --key Account/1", "failed restore --all"],
    &[
        "UPDATE outbox_tasks SET queue = 'aside' WHERE aggregate_id = '1' AND status = 'PENDING'",
        "move --queue aside --to jobs --allow-reordering",
    ],
    &["UPDATE outbox_tasks SET status = 'PENDING' WHERE status = 'PROCESSING' AND seq % 2 = 0"],
    &[APPLICATION_CHANGES, "failed restore --all"],
    &[RETRY],
    &[RETRY],
];

/// The jobs to produce.
pub(super) struct Workload {
    pub(super) settings: Settings,
    /// The number of unfinished jobs that the producer maintains.
    pub(super) backlog: u32,
    /// The fields that all jobs have in common.
    pub(super) template: ScriptedJob,
}

/// Runs until `stop`, and returns the enqueued bookings and the fixture. The database must not crash while `uptime`
/// is locked, so that every step is known to have committed.
pub(super) async fn run(
    mut fixture: Fixture,
    workload: Workload,
    seed: u64,
    uptime: Arc<Mutex<()>>,
    stop: CancellationToken,
) -> Result<(Ledger, Fixture)> {
    let (mut plan, mut rng) = (Plan::new(seed, ACTIONS.to_vec()), StdRng::seed_from_u64(seed));
    let mut ledger = {
        let _up = uptime.lock().await;
        fixture.reconnect().await?;
        Ledger::create(&mut fixture).await?
    };
    while !stop.is_cancelled() {
        for step in plan.next_step().fault {
            sleep(Duration::from_millis(rng.random_range(100..500))).await;
            let _up = uptime.lock().await;
            if fixture.execute("SELECT 1").await.is_err() {
                fixture.reconnect().await?;
            }
            let missing = fixture.number(COUNT_BACKLOG).await?..workload.backlog.into();
            let mut jobs: Vec<_> =
                missing.map(|_| random_job(&workload, &mut ledger, &mut rng)).collect::<Result<_>>()?;
            // Delayed jobs ensure that there is something to cancel or move. They would swamp a slow queue.
            if !workload.settings.has_low_limits() {
                for account in 0..FIRST_ORDERED_ACCOUNT {
                    jobs.push(
                        ledger.booking_job(workload.template.clone(), account, false)?.delay(MAX_DELAY),
                    );
                }
            }
            fixture.enqueue(jobs).await?;
            perform(&mut fixture, step).await.context(*step)?;
            fixture.check_invariants().await.context(*step)?;
        }
    }
    Ok((ledger, fixture))
}

/// Keeps retrying the dead letters of jobs that can succeed. Returns only if that fails.
pub(super) async fn retry_dead_letters(fixture: &mut Fixture) -> Result<()> {
    fixture.reconnect().await?;
    loop {
        if fixture.number(&format!("{COUNT_BACKLOG} AND status = 'FAILED'")).await? > 0 {
            perform(fixture, RETRY).await?;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

async fn perform(fixture: &mut Fixture, step: &str) -> Result<()> {
    if step.starts_with("UPDATE") {
        return fixture.execute(step).await;
    }
    if step == APPLICATION_CHANGES {
        return change_jobs(fixture).await;
    }
    let mut command = fixture.start(&step.split(' ').collect::<Vec<_>>())?;
    let status = block_in_place(|| command.wait(Duration::from_secs(60)))?;
    // A cancel fails if one of its jobs is running, or has just finished.
    ensure!(status.success() || command.log().contains("already completed or running"), "{}", command.log());
    Ok(())
}

async fn change_jobs(fixture: &mut Fixture) -> Result<()> {
    let waiting =
        |account| format!("FROM outbox_tasks WHERE aggregate_id = '{account}' AND status = 'PENDING'");
    let statements = match fixture.engine() {
        Engine::Sqlite => [
            format!("DELETE FROM outbox_waiting_jobs WHERE id IN (SELECT id {})", waiting(0)),
            format!(
                "UPDATE outbox_waiting_jobs SET available_at = unixepoch() * 1000 + 500 WHERE id IN (SELECT id {})",
                waiting(1)
            ),
        ],
        Engine::Postgres => [
            format!("SELECT outbox_cancel_job(id) {}", waiting(0)),
            format!("SELECT outbox_reschedule_job(id, seq % 2 * interval '500 ms') {}", waiting(1)),
        ],
    };
    for statement in statements {
        fixture.execute(&statement).await?;
    }
    Ok(())
}

fn random_job(workload: &Workload, ledger: &mut Ledger, rng: &mut StdRng) -> Result<NewEvent> {
    // A few jobs last long enough to need a heartbeat.
    let millis = if rng.random_bool(0.05) { 1000 } else { rng.random_range(0..300) };
    // At one job per second, a streak of bad luck could exceed the time limit for progress.
    let flaky = rng.random_bool(0.2) && workload.settings.rate_per_second != Some(1);
    let job = ScriptedJob { millis, flaky, ..workload.template.clone() };
    let account = rng.random_range(0..ACCOUNTS);
    let Settings { is_ordered, dead_letters_block, has_delays, .. } = workload.settings;
    // A flaky job can become a dead letter, which later jobs overtake unless it blocks them.
    let keeps_order = is_ordered && account >= FIRST_ORDERED_ACCOUNT && (dead_letters_block || !job.flaky);
    Ok(match rng.random_range(0..12) {
        0 => NewEvent::job(&job)?.priority(i16::try_from(account % 3)?),
        1 => NewEvent::job(&job)?.aggregate("Account", account.to_string()),
        2 => NewEvent::job(&job)?.aggregate("Account", account.to_string()).priority(1),
        3 if has_delays => ledger.booking_job(job, account, false)?.delay(MAX_DELAY.mul_f64(rng.random())),
        4 | 5 => ledger.unique_job(&job, format!("doc-{}", account % 3))?,
        _ => ledger.booking_job(job, account, keeps_order)?,
    })
}
