//! Runs schedules in several processes, which are killed at random.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::process::Relay;
use outbox_tests::schedules::{EVERY_SECOND, expect_every_tick};
use outbox_tests::seed;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use time::OffsetDateTime;
use tokio::time::sleep;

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
