//! Tests that many worker processes can share a SQLite file with an application that keeps writing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use outbox_tests::job_queue::{COUNT_UNFINISHED, job_queue, start_worker, stop};
use outbox_tests::scripted_job::{RUN_STARTED, ScriptedJob};
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;

const WORKERS: usize = 8;
const MIN_TRANSACTIONS: u32 = 200;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eight_workers_and_an_application_share_a_sqlite_file() -> Result<()> {
    let mut fixture = job_queue(Engine::Sqlite, "").await?;
    fixture.execute("PRAGMA busy_timeout = 5000").await?;
    let mut ledger = Ledger::create(&mut fixture).await?;
    let workers = (0..WORKERS).map(|n| start_worker(&fixture, &format!("worker-{n}"), 2, &[]));
    let mut workers = workers.collect::<Result<Vec<_>>>()?;

    let job = ScriptedJob { millis: 5, ..ScriptedJob::default() };
    let (mut transactions, deadline) = (0, Instant::now() + HANG_TIMEOUT);
    while transactions < MIN_TRANSACTIONS || !workers.iter().all(|worker| worker.log().contains(RUN_STARTED))
    {
        ensure!(Instant::now() < deadline, "not all workers ran a job in {transactions} transactions");
        let mut jobs = (0..4).map(|_| NewEvent::job(&job)).collect::<Result<Vec<_>, _>>()?;
        jobs.push(ledger.booking_job(job.clone(), transactions % 20, true)?);
        fixture.enqueue(jobs).await.context("the application cannot write")?;
        transactions += 1;
        sleep(Duration::from_millis(2)).await;
    }

    fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await?;
    for worker in &mut workers {
        let log = stop(worker)?;
        ensure!(!log.contains("locked") && !log.contains("failed"), "{log}");
    }
    ledger.check(&mut fixture).await
}
