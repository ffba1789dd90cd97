//! Tests the previous release beside a move that has changed only some of its events.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Fixture, on_both_engines};
use outbox_tests::process::{Relay, outbox_bin};
use outbox_tests::stall::kill_in_second_batch;
use uuid::Uuid;

use crate::previous_bin;

const CONFIG: &str =
    "[queues]\ndefault.sink = \"null\"\naside.sink = \"null\"\n[sinks]\nnull.type = \"null\"\n";
const DELIVERED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

fn start(fixture: &Fixture, program: &Path, command: &str) -> Result<Relay> {
    let (config, log) = fixture.relay_files(&Uuid::now_v7().to_string(), "off")?;
    let config = format!("--config={}", config.display());
    Relay::start_program(program, &Vec::from_iter([&*config].into_iter().chain(command.split(' '))), &log)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_move_keeps_its_queues_paused_until_either_release_ends_it() -> Result<()> {
    let (previous, current) = (previous_bin()?, outbox_bin()?);
    on_both_engines(async |engine| {
        for ending in [(&current, "actions resume 1"), (&previous, "actions abort 1 --allow-reordering")] {
            let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
            fixture.enqueue((0..600).map(|n| NewEvent::new("Order", (n % 10).to_string())).collect()).await?;
            kill_in_second_batch(&mut fixture, &["move", "--queue=default", "--to=aside"]).await?;
            fixture.enqueue(vec![NewEvent::new("Order", "unwanted")]).await?;
            // A relay ends other actions after a week, and a cancel ends its own hold of the queue.
            fixture.backdate("outbox_actions", "lease_until", Duration::from_hours(8 * 24)).await?;
            for command in ["cancel --key Order/unwanted", "run --once"] {
                let mut process = start(&fixture, &previous, command)?;
                ensure!(process.wait(HANG_TIMEOUT)?.success(), "{command}: {}", process.log());
            }
            assert_eq!(fixture.number(DELIVERED).await?, 0, "{engine:?}");

            fixture.execute("DELETE FROM outbox_relays").await?;
            let relay = start(&fixture, &previous, "run")?;
            fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
            let mut process = start(&fixture, ending.0, ending.1)?;
            ensure!(process.wait(HANG_TIMEOUT)?.success(), "{}: {}", ending.1, process.log());
            fixture.until(DELIVERED, 600, HANG_TIMEOUT).await.with_context(|| relay.log())?;
        }
        Ok(())
    })
    .await
}
