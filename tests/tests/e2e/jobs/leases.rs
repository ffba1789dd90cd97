//! Tests that a job runs only once, although the database becomes unavailable or its worker is suspended.

use std::fs;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::job_queue::{COUNT_UNFINISHED, config, declare_policy, job_queue, start_worker, stop};
use outbox_tests::postgres::{Options, Postgres, shared, until_true};
use outbox_tests::proxy::{Condition, Proxy};
use outbox_tests::scripted_job::{RUN_STARTED, ScriptedJob};
use sqlx::{Connection, PgConnection};

const LEASE_MILLIS: u64 = 2000;

/// The outage is a network failure on PostgreSQL, and a write lock that outlasts the busy timeout on SQLite.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_finishes_during_an_outage_is_acked_afterwards() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine, "lease = \"10m\"").await?;
        let link = Proxy::to(shared().port()).await?;
        fixture.relays_through(shared().port(), link.port());
        let gate = fixture.path("gate");
        let job = ScriptedJob { gate: Some(gate.clone()), ..ScriptedJob::default() };
        for _ in 0..2 {
            fixture.enqueue(vec![NewEvent::job(&job)?.aggregate("Account", "1")]).await?;
        }
        let mut worker = start_worker(&fixture, "worker", 2, &[])?;
        worker.wait_for_log(RUN_STARTED, HANG_TIMEOUT).await?;

        match engine {
            Engine::Postgres => link.set_condition(Condition::Reset),
            Engine::Sqlite => fixture.execute("BEGIN IMMEDIATE").await?,
        }
        fs::write(gate, "")?;
        worker.wait_for_log("record job outcomes", HANG_TIMEOUT).await?;
        match engine {
            Engine::Postgres => link.set_condition(Condition::Healthy),
            Engine::Sqlite => fixture.execute("ROLLBACK").await?,
        }

        fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await.with_context(|| worker.log())?;
        let log = stop(&mut worker)?;
        ensure!(log.matches(RUN_STARTED).count() == 2, "{log}");
        Ok(())
    })
    .await
}

/// A missing standby delays the last statement of the claim, so that its result arrives while the worker is suspended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_is_suspended_during_its_claim_does_not_start_the_job() -> Result<()> {
    let settings = vec!["synchronous_commit=off".to_owned()];
    let server = Postgres::start(Options { fsync: false, settings, ..Options::installed()? })?;
    let (url, policy) = (server.url("postgres"), format!("lease = \"{LEASE_MILLIS}ms\""));
    let mut fixture = Fixture::with_url(Engine::Postgres, url.clone(), config(&policy)).await?;
    declare_policy(&fixture)?;
    fixture.enqueue(vec![NewEvent::job(&ScriptedJob::default())?]).await?;

    server.require_absent_standby(true).await?;
    let mut suspended = start_worker(&fixture, "suspended", 1, &[])?;
    until_true(&mut PgConnection::connect(&url).await?, Postgres::WAITS_FOR_STANDBY).await?;
    suspended.pause();
    server.require_absent_standby(false).await?;
    fixture.until("SELECT count(*) FROM outbox_claims WHERE lease_until < now()", 1, HANG_TIMEOUT).await?;
    fixture.outbox(&["work", "jobs", "--once", "--lease=1h", "--", "true"])?;
    ensure!(fixture.number(COUNT_UNFINISHED).await? == 0, "the other worker has not run the job");

    // The worker has one slot, so it runs this job only after it has dealt with the first one.
    suspended.resume();
    fixture.enqueue(vec![NewEvent::job(&ScriptedJob::default())?]).await?;
    fixture.until(COUNT_UNFINISHED, 0, HANG_TIMEOUT).await.with_context(|| suspended.log())?;
    let log = stop(&mut suspended)?;
    ensure!(log.matches(RUN_STARTED).count() == 1, "{log}");
    Ok(())
}
