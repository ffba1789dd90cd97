//! Tests many renewals of a short lease. A stall of the machine can lose such a lease, so this is not in the gate.

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::on_both_engines;
use outbox_tests::job_queue::{COUNT_UNFINISHED, job_queue, start_worker, stop};
use outbox_tests::scripted_job::{RUN_STARTED, ScriptedJob};

const LEASE_MILLIS: u64 = 2000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_lasts_ten_leases_runs_once() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine, &format!("lease = \"{LEASE_MILLIS}ms\"")).await?;
        // The idle worker would sweep an expired lease and take over the job.
        let mut workers = [start_worker(&fixture, "a", 1, &[])?, start_worker(&fixture, "b", 1, &[])?];
        let job = ScriptedJob { millis: 10 * LEASE_MILLIS, ..ScriptedJob::default() };
        fixture.enqueue(vec![NewEvent::job(&job)?]).await?;
        let finished = fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await;
        let logs = workers.iter_mut().map(stop).collect::<Result<String>>()?;
        ensure!(logs.matches(RUN_STARTED).count() == 1, "{logs}");
        finished.context(logs)
    })
    .await
}
