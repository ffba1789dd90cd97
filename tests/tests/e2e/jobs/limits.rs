//! Tests `max_in_flight` with several worker processes.

use std::fs;

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::on_both_engines;
use outbox_tests::job_queue::{COUNT_UNFINISHED, job_queue, start_worker};
use outbox_tests::process::Relay;
use outbox_tests::scripted_job::{RUN_STARTED, ScriptedJob};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_processes_share_the_limit_and_a_killed_one_leaks_no_slot() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine, "max_in_flight = 4\nlease = \"1h\"\nordering = \"none\"").await?;
        let gate = fixture.path("gate");
        let job = ScriptedJob { gate: Some(gate.clone()), ..ScriptedJob::default() };
        fixture.enqueue((0..40).map(|_| NewEvent::job(&job)).collect::<Result<_, _>>()?).await?;
        let running_on = |worker| format!("SELECT count(*) FROM outbox_claims WHERE worker LIKE '{worker}'");

        let mut killed = start_worker(&fixture, "killed", 3, &[])?;
        fixture.until(&running_on("killed"), 3, HANG_TIMEOUT).await?;
        let others = [start_worker(&fixture, "other-1", 3, &[])?, start_worker(&fixture, "other-2", 3, &[])?];
        fixture.until(&running_on("other-%"), 1, HANG_TIMEOUT).await?;
        killed.kill();
        // With a short lease instead, the other workers could lose their jobs too.
        fixture.execute("UPDATE outbox_claims SET lease_until = claimed_at WHERE worker = 'killed'").await?;
        fixture.until(&running_on("other-%"), 4, HANG_TIMEOUT).await?;
        let logs: String = others.iter().map(Relay::log).collect();
        ensure!(logs.matches(RUN_STARTED).count() <= 4, "{logs}");

        fs::write(gate, "")?;
        fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await
    })
    .await
}
