//! Takes an override through several deployments. The test of the previous release runs this with that release's binary.

use std::path::Path;

use anyhow::{Context, Result};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::job_queue::stop;
use outbox_tests::process::Relay;
use serde_json::{Value, json};
use uuid::Uuid;

const DONE: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Consumer {
    Sink,
    Workers,
}

impl Consumer {
    pub(crate) const ALL: [Self; 2] = [Self::Sink, Self::Workers];

    /// Creates a database, and a configuration in which this consumer serves the queue `mail`.
    pub(crate) async fn fixture(self, engine: Engine) -> Result<Fixture> {
        let settings = match self {
            Self::Sink => "sink = \"null\"\n[sinks.null]\ntype = \"null\"",
            Self::Workers => "workers = true",
        };
        Fixture::new(engine, format!("[queues.mail]\nlease = \"1h\"\n{settings}\n")).await
    }

    /// Starts a process that adds `limit`, such as `rate_limit=1/h`, to the queue's configuration.
    pub(crate) fn start(self, fixture: &Fixture, binary: &Path, limit: Option<&str>) -> Result<Relay> {
        let (config, log) = fixture.relay_files(&Uuid::now_v7().to_string(), "off")?;
        let config = format!("--config={}", config.display());
        let limit = limit.map(|limit| format!("--set=queues.mail.{limit}"));
        let command: &[&str] = match self {
            Self::Sink => &["run"],
            Self::Workers => &["work", "mail", "--concurrency=4", "--", "true"],
        };
        let options = Vec::from_iter([config.as_str()].into_iter().chain(limit.as_deref()));
        Relay::start_program(binary, &[&options, command].concat(), &log)
    }
}

/// Runs `outbox limit mail`, and returns its JSON.
pub(crate) fn limit(fixture: &Fixture, options: &[&str]) -> Result<Value> {
    let output = fixture.outbox(&[&["limit", "mail", "--format=json"], options].concat())?;
    output.lines().find_map(|line| serde_json::from_str(line).ok()).context(output)
}

/// Returns `rate_limit` and `max_in_flight` in force, and then as configured.
pub(crate) fn values(limits: &Value) -> Value {
    json!([limits, &limits["configured"]].map(|limits| [&limits["rate_limit"], &limits["max_in_flight"]]))
}

async fn enqueue(fixture: &mut Fixture, count: u32) -> Result<()> {
    fixture
        .enqueue((0..count).map(|key| NewEvent::new("User", key.to_string()).queue("mail")).collect())
        .await
}

/// Waits until `done` rows are finished, and checks that the process has claimed no other row when it stops.
async fn finish(fixture: &mut Fixture, mut process: Relay, done: i64) -> Result<()> {
    fixture.until(DONE, done, HANG_TIMEOUT).await.with_context(|| process.log())?;
    let log = stop(&mut process)?;
    assert_eq!(fixture.number(DONE).await?, done, "{log}");
    Ok(())
}

/// `binary` runs the consumer, and the current build runs the commands. No low rate gains a token during the test.
pub(crate) async fn check_override_survives(engine: Engine, consumer: Consumer, binary: &Path) -> Result<()> {
    let fixture = &mut consumer.fixture(engine).await?;
    enqueue(fixture, 5).await?;
    let process = consumer.start(fixture, binary, Some("rate_limit=1/h"))?;
    fixture.until(DONE, 1, HANG_TIMEOUT).await.with_context(|| process.log())?;
    limit(fixture, &["--rate=1000/s"])?;
    fixture.until(DONE, 5, HANG_TIMEOUT).await.context("after raising the rate")?;

    // From here on, the test fills the bucket before each step, which gives the queue one token.
    let refill = "UPDATE outbox_limits SET bucket_full_at = '19700101'";
    limit(fixture, &["--rate=2/h"])?;
    fixture.execute(refill).await?;
    enqueue(fixture, 10).await?;
    finish(fixture, process, 6).await.context("after lowering the rate")?;

    for (done, (deployed, expected)) in (7..).zip([
        (Some("rate_limit=2/h"), json!([["2/h", null], ["2/h", null]])),
        (None, json!([["2/h", null], [null, null]])),
        (Some("max_in_flight=3"), json!([["2/h", 3], [null, 3]])),
    ]) {
        fixture.execute(refill).await?;
        let process = consumer.start(fixture, binary, deployed)?;
        finish(fixture, process, done).await.with_context(|| format!("after deploying {deployed:?}"))?;
        assert_eq!(values(&limit(fixture, &[])?), expected);
    }

    fixture.execute(refill).await?;
    let process = consumer.start(fixture, binary, Some("max_in_flight=2"))?;
    fixture.until(DONE, 10, HANG_TIMEOUT).await.with_context(|| process.log())?;
    assert_eq!(values(&limit(fixture, &["--reset"])?), json!([[null, 2], [null, 2]]));
    finish(fixture, process, 15).await.context("after the reset")?;
    fixture.check_invariants().await
}
