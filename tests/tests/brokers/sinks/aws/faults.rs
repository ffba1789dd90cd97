//! Delivers to FIFO destinations while requests are throttled, connections are cut, entries fail and relays are killed.
#![allow(clippy::print_stderr)] // Tests print their statistics.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::checker::{self, Attempt};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::Relay;
use outbox_tests::proxy::Condition;
use outbox_tests::writers::{Load, write_postgres, write_sqlite};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::gateway::Fault;
use super::{Cloud, Service};
use crate::sinks::{Broker, Received, relay_config};

const QUEUE: &str = "lease = \"10s\"\npublish_timeout = \"8s\"\nmax_retries = 100\nbatch = 50\n\
                     retry = { initial = \"100ms\", factor = 1.5, max = \"500ms\", jitter = 0.2 }";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqs_keeps_every_event_and_its_order_under_faults() -> Result<()> {
    run(Service::Sqs, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sns_keeps_every_event_and_its_order_under_faults() -> Result<()> {
    run(Service::Sns, Engine::Sqlite).await
}

async fn run(service: Service, engine: Engine) -> Result<()> {
    let cloud = Cloud::start(service, true).await?;
    let destination = cloud.new_destination("raw").await?;
    let mut fixture = Fixture::new(engine, relay_config(&cloud, &destination, QUEUE)).await?;
    let mut relays = [fixture.relay("a")?, fixture.relay("b")?];

    // Throttling and outages must use up no attempts, even if they hit the same event repeatedly.
    let throttling = [Fault::Request(400, "RequestThrottled", "slow down"), Fault::Entry("Throttled", false)];
    inject_randomly(&cloud, throttling);
    let mut attempts = write_during(&fixture.url, engine, "throttled", async {
        for _ in 0..3 {
            sleep(Duration::from_millis(1200)).await;
            cloud.network.set_condition(Condition::Reset);
            sleep(Duration::from_millis(700)).await;
            cloud.network.set_condition(Condition::Healthy);
        }
        Ok(())
    })
    .await?;
    drain(&mut fixture, &cloud, &relays).await?;
    assert_eq!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await?, 0);

    inject_randomly(&cloud, [Fault::Entry("InternalError", false), Fault::Omitted]);
    let killing = async {
        for turn in 0..3 {
            sleep(Duration::from_millis(1200)).await;
            // The emulator stores messages whose responses are lost.
            cloud.network.set_condition(Condition::DropResponses);
            sleep(Duration::from_millis(300)).await;
            relays[turn % 2].kill();
            cloud.network.set_condition(Condition::Reset);
            sleep(Duration::from_millis(50)).await;
            cloud.network.set_condition(Condition::Healthy);
            relays[turn % 2] = fixture.relay(&format!("after-{turn}"))?;
        }
        Ok(())
    };
    attempts.extend(write_during(&fixture.url, engine, "killed", killing).await?);
    drain(&mut fixture, &cloud, &relays).await?;

    let ids = cloud.consume(&destination).await?.iter().map(Received::id).collect::<Result<Vec<_>>>()?;
    let report = checker::check(&attempts, &ids);
    let lost_claims = fixture.number("SELECT count(*) FROM outbox_tasks WHERE lost_count > 0").await?;
    eprintln!(
        "{service:?}: {} events, {} duplicates, {lost_claims} recovered",
        report.committed, report.duplicates
    );
    report.assert_clean();
    assert_eq!(fixture.count("FAILED").await?, 0);
    fixture.check_invariants().await
}

/// Gives each of the faults to a tenth of the entries.
fn inject_randomly(cloud: &Cloud, faults: [Fault; 2]) {
    let mut rng = StdRng::seed_from_u64(5);
    cloud.gateway.inject(move |entry| entry.and(faults.get(rng.random_range(0..10)).copied()));
}

/// Writes events for a few keys until `faults` ends.
async fn write_during(
    url: &str,
    engine: Engine,
    prefix: &'static str,
    faults: impl Future<Output = Result<()>>,
) -> Result<Vec<Attempt>> {
    let (max_commit_delay, pause) = (Duration::from_millis(1), Duration::from_millis(100));
    let load =
        Load { prefix, keys: 12, writers: 2, rollbacks: 0.05, late: 0.0, max_commit_delay, pause, seed: 3 };
    let stop = CancellationToken::new();
    let writing = async {
        match engine {
            Engine::Postgres => write_postgres(url, load, stop.clone()).await,
            Engine::Sqlite => write_sqlite(url, load, stop.clone()).await,
        }
    };
    let faults = async {
        let _stop = stop.drop_guard_ref();
        faults.await
    };
    let (attempts, outcome) = tokio::join!(writing, faults);
    outcome.map(|()| attempts)
}

async fn drain(fixture: &mut Fixture, cloud: &Cloud, relays: &[Relay]) -> Result<()> {
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, Duration::from_secs(180)).await.with_context(|| relays[0].log())?;
    let (_, faults) = cloud.gateway.take_calls()?;
    ensure!(faults >= 5, "only {faults} faults were injected");
    Ok(())
}
