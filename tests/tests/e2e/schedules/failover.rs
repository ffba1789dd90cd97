//! Runs schedules in several processes, which are killed at random.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::postgres::shared;
use outbox_tests::process::Relay;
use outbox_tests::proxy::{Condition, Proxy};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use time::OffsetDateTime;
use tokio::time::sleep;

use super::{TIMEOUT, tick_of};
use crate::chaos::seed;
use crate::fixture::{Engine, Fixture, on_both_engines};
use crate::grants::documented_grants;
use crate::jobs::stop;

const EVERY_SECOND: &str = "[schedules.tick]\ncron = \"* * * * * *\"\nqueue = \"ticks\"\nmissed = \"all\"\n";

/// Returns the Unix time of each enqueued tick, in the order of insertion.
async fn ticks(fixture: &mut Fixture) -> Result<Vec<i64>> {
    let headers = fixture.texts("SELECT CAST(headers AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
    headers.iter().map(|headers| Ok(tick_of(headers)?.unix_timestamp())).collect()
}

/// Waits for a tick that is not due yet, and then checks that no tick is missing, repeated, early or out of order.
async fn expect_every_tick(fixture: &mut Fixture) -> Result<()> {
    let (start, now) = (tokio::time::Instant::now(), || OffsetDateTime::now_utc().unix_timestamp());
    let wanted = now() + 1;
    loop {
        let ticks = ticks(fixture).await?;
        ensure!(ticks.is_sorted_by(|a, b| a + 1 == *b) && ticks.last() <= Some(&now()), "{ticks:?}");
        if ticks.last() >= Some(&wanted) {
            return Ok(());
        }
        ensure!(start.elapsed() < TIMEOUT, "the schedule has stopped: {ticks:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_processes_that_are_killed_at_random_enqueue_each_tick_once() -> Result<()> {
    on_both_engines(async |engine| {
        let (seed, mut fixture) = (seed(), Fixture::new(engine, EVERY_SECOND.to_owned()).await?);
        let start = |fixture: &Fixture, n: usize| match n {
            0 => fixture.start(&["work", "other", "--", "true"]),
            // Only the database's clock counts, and SQLite has no clock of its own.
            1 if engine == Engine::Postgres => fixture.relay_with_clock("ahead", 3600),
            _ => fixture.relay(&format!("relay-{n}")),
        };
        let mut processes = (0..3).map(|n| start(&fixture, n)).collect::<Result<Vec<_>>>()?;
        expect_every_tick(&mut fixture).await?;
        let mut rng = StdRng::seed_from_u64(seed);
        for round in 0..16 {
            // The processes fire at the start of a second, so kill one soon after that.
            let until_tick = 1000 - u64::from(OffsetDateTime::now_utc().millisecond());
            sleep(Duration::from_millis(until_tick + rng.random_range(0..10))).await;
            if round == 8 {
                processes.iter_mut().for_each(Relay::kill);
                sleep(Duration::from_secs(4)).await;
                processes = (0..3).map(|n| start(&fixture, n)).collect::<Result<_>>()?;
            }
            let n = rng.random_range(0..3);
            processes[n].kill();
            processes[n] = start(&fixture, n)?;
        }
        expect_every_tick(&mut fixture).await.with_context(|| format!("OUTBOX_TEST_SEED={seed}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_with_the_documented_grants_catches_up_after_an_outage() -> Result<()> {
    let config = format!(
        "{EVERY_SECOND}[queues.ticks]\nsink = \"null\"\nrate_limit = \"9/s\"\n[sinks.null]\ntype = \"null\""
    );
    let mut fixture = Fixture::new(Engine::Postgres, config).await?;
    let role = format!("scheduler_{}", rand::random::<u32>());
    fixture.execute(&format!("CREATE ROLE {role} LOGIN")).await?;
    for grant in documented_grants(&role)?.split_terminator(";\n") {
        fixture.execute(grant).await?;
    }
    let link = Proxy::to(shared()[0].port()).await?;
    fixture.relays_through(shared()[0].port(), link.port());
    fixture.relays_url = fixture.relays_url.replace("postgres@", &format!("{role}@"));
    let mut relay = fixture.relay("relay")?;
    expect_every_tick(&mut fixture).await.with_context(|| relay.log())?;
    link.set_condition(Condition::Reset);
    relay.wait_for_log("cannot fire a schedule", TIMEOUT).await?;
    sleep(Duration::from_secs(2)).await;
    link.set_condition(Condition::Healthy);
    expect_every_tick(&mut fixture).await.with_context(|| relay.log())?;
    fixture
        .until("SELECT count(*) FROM outbox_tasks WHERE seq <= 3 AND status = 'PUBLISHED'", 3, TIMEOUT)
        .await?;
    stop(&mut relay).map(drop)
}
