//! Kills relays while they hold claims, and checks that exactly the committed events are delivered, in order.
#![allow(clippy::print_stderr)] // Tests print their seed and statistics.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::process::Relay;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::checker;
use crate::fixture::{Engine, Fixture};
use crate::writers::{Load, write_postgres, write_sqlite};

const LEASE: Duration = Duration::from_secs(3);
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

/// A run is inconclusive unless it commits more events than this.
const MIN_EVENTS: usize = 1000;

/// How much longer an inconclusive run continues before it fails.
const MAX_EXTRA_TIME: Duration = Duration::from_secs(180);

/// Extra time allowed for a sweep on a busy machine.
const MARGIN: Duration = Duration::from_secs(3);

/// The parameters of one chaos test.
struct ChaosRun {
    engine: Engine,
    relays: usize,
    load: Load,
    duration: Duration,
    kills: usize,
}

pub(crate) fn seed() -> u64 {
    std::env::var("OUTBOX_TEST_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random)
}

/// Returns the parameters of a chaos test. The test lasts at least 10 seconds, or 75 with `scripts/test --long`.
fn chaos_run(engine: Engine, relays: usize, load: Load) -> ChaosRun {
    let long = outbox_tests::is_long_run();
    let (duration, kills) = if long { (Duration::from_secs(75), 40) } else { (Duration::from_secs(10), 10) };
    ChaosRun { engine, relays, load, duration, kills }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_relays_cause_no_loss_or_reordering_on_postgres() -> Result<()> {
    let load = Load {
        prefix: "k",
        keys: 500,
        writers: 20,
        rollbacks: 0.2,
        late: 0.02,
        max_commit_delay: Duration::from_secs(2),
        pause: Duration::from_millis(25),
        seed: seed(),
    };
    chaos_run(Engine::Postgres, 4, load).run().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_relays_cause_no_loss_or_reordering_on_sqlite() -> Result<()> {
    // Delay only a few commits. An open transaction holds SQLite's only write lock, so frequent delays would
    // starve the other writers.
    let load = Load {
        prefix: "k",
        keys: 500,
        writers: 4,
        rollbacks: 0.2,
        late: 0.002,
        max_commit_delay: Duration::from_secs(2),
        pause: Duration::from_millis(10),
        seed: seed(),
    };
    chaos_run(Engine::Sqlite, 2, load).run().await
}

impl ChaosRun {
    async fn run(self) -> Result<()> {
        eprintln!("OUTBOX_TEST_SEED={}", self.load.seed);
        let mut rng = StdRng::seed_from_u64(self.load.seed);
        // A slow acknowledgement makes the relay settle the rest of its claim early.
        let script = move |_: &_| match rng.random_range(0..100) {
            0..2 => Reply::Nack("scripted".to_owned()),
            2..4 => Reply::AckAfter(Duration::from_millis(100)),
            _ => Reply::AckAfter(Duration::from_millis(2)),
        };
        let sink = Controller::bind(script).await?;
        let config = format!(
            "[queues.default]\nsink = \"scripted\"\nbatch = 100\nmax_retries = 20\nlease = \"{}ms\"\npublish_timeout = \"1500ms\"\n\
             retry = {{ initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }}\n\
             [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n[sweeper]\ninterval = \"{}ms\"\n",
            LEASE.as_millis(),
            sink.address(),
            SWEEP_INTERVAL.as_millis()
        );
        let mut fixture = Fixture::new(self.engine, config).await?;
        let stop = CancellationToken::new();
        // These few keys build up a backlog after each kill, which claims then park.
        let busy = Load {
            prefix: "busy",
            keys: 2,
            writers: 1,
            late: 0.0,
            pause: Duration::from_millis(5),
            ..self.load
        };
        let [writers, busy_writer] = [self.load, busy].map(|load| {
            let (url, stop) = (fixture.url.clone(), stop.clone());
            match self.engine {
                Engine::Postgres => tokio::spawn(async move { write_postgres(&url, load, stop).await }),
                Engine::Sqlite => tokio::spawn(async move { write_sqlite(&url, load, stop).await }),
            }
        });
        let (mut relays, killed_holding) = self.kill_relays(&mut fixture).await?;
        check_claims_recovered(&mut fixture).await?;
        stop.cancel();
        let mut attempts = writers.await?;
        attempts.extend(busy_writer.await?);
        fixture.check_invariants().await?;
        drain(&mut fixture).await?;
        fixture.check_invariants().await?;

        let deliveries: Vec<Uuid> = sink.delivered().into_iter().map(|delivery| delivery.id).collect();
        let report = checker::check(&attempts, &deliveries);
        let retried = fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await?;
        eprintln!(
            "{:?}: {} committed of {} attempted, {} delivered, {} duplicates, {} retried, {killed_holding} kills of a relay that held a claim",
            self.engine,
            report.committed,
            attempts.len(),
            report.delivered,
            report.duplicates,
            retried
        );
        report.assert_clean();
        let ids: HashSet<Uuid> = deliveries.into_iter().collect();
        ensure!(ids.len() == report.delivered, "the checker and the sink disagree on the delivery count");
        ensure!(fixture.count("FAILED").await? == 0, "a valid event became a dead letter");
        ensure!(report.committed > MIN_EVENTS && retried > 0, "inconclusive: too few events or no retries");
        ensure!(
            killed_holding >= self.kills,
            "only {killed_holding} relays were killed while holding a claim"
        );
        for relay in &mut relays {
            relay.terminate();
            ensure!(
                relay.wait(Duration::from_secs(15))?.success(),
                "unclean exit on SIGTERM: {}",
                relay.log()
            );
        }
        Ok(())
    }

    /// Kills and restarts one relay per second, in rotation, as soon as that relay holds a claim. Returns the
    /// running relays and the number of kills that left a claim behind.
    async fn kill_relays(&self, fixture: &mut Fixture) -> Result<(Vec<Relay>, usize)> {
        let names: Vec<String> = (0..self.relays).map(|n| format!("relay-{n}")).collect();
        let mut relays = names.iter().map(|name| fixture.relay(name)).collect::<Result<Vec<_>>>()?;
        let (end, mut killed, mut ticks) =
            (Instant::now() + self.duration, 0, tokio::time::interval(Duration::from_secs(1)));
        // The first tick completes immediately. Consume it so that the relays have a second to start.
        ticks.tick().await;
        for turn in (0..self.relays).cycle() {
            ticks.tick().await;
            // A slow machine needs longer to reach enough kills and events.
            let is_conclusive = killed >= self.kills
                && fixture.number("SELECT count(*) FROM outbox_tasks").await? > MIN_EVENTS as i64;
            if Instant::now() >= if is_conclusive { end } else { end + MAX_EXTRA_TIME } {
                break;
            }
            if holds_a_claim(fixture, &names[turn]).await? {
                relays[turn].kill();
                killed += usize::from(fixture.number(&claims_of(&names[turn])).await? > 0);
                relays[turn] = fixture.relay(&names[turn])?;
            }
        }
        Ok((relays, killed))
    }
}

fn claims_of(relay: &str) -> String {
    format!("SELECT count(*) FROM outbox_claims WHERE relay = '{relay}'")
}

/// Waits up to a second for the relay to hold a claim, and returns whether it does.
async fn holds_a_claim(fixture: &mut Fixture, relay: &str) -> Result<bool> {
    let end = Instant::now() + Duration::from_secs(1);
    while Instant::now() < end {
        if fixture.number(&claims_of(relay)).await? > 0 {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(false)
}

/// Checks that every current claim is settled or recovered, even if its relay was killed. The time limit is
/// one lease plus one sweep interval.
async fn check_claims_recovered(fixture: &mut Fixture) -> Result<()> {
    let tokens = fixture.texts("SELECT CAST(token AS TEXT) FROM outbox_claims").await?;
    ensure!(!tokens.is_empty(), "the last killed relay left no claim behind");
    let rows = "SELECT count(*) FROM outbox_tasks WHERE status = 'PROCESSING' AND claim_token IN";
    fixture.until(&format!("{rows} ({})", tokens.join(", ")), 0, LEASE + SWEEP_INTERVAL + MARGIN).await
}

/// Waits until all events are settled and no claims remain.
async fn drain(fixture: &mut Fixture) -> Result<()> {
    let timeout = LEASE + SWEEP_INTERVAL + Duration::from_secs(60);
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL", 0, timeout).await?;
    fixture.until("SELECT count(*) FROM outbox_claims", 0, timeout).await
}
