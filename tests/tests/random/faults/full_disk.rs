//! Tests that a relay survives a temporarily full disk on SQLite.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::wait_until;

use super::disk::SmallDisk;

const ROWS: u32 = 500;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resumes_after_a_full_disk_on_sqlite() -> Result<()> {
    let Some(disk) = SmallDisk::mount(8)? else {
        outbox_tests::skip("the current user cannot mount a tmpfs");
        return Ok(());
    };
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let config = format!(
        "[queues.default]\nsink = \"scripted\"\nbatch = 100\nlease = \"3s\"\npublish_timeout = \"1500ms\"\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\n[sweeper]\ninterval = \"500ms\"\n",
        sink.address()
    );
    let mut fixture = Fixture::with_url(Engine::Sqlite, disk.url(), config).await?;
    // Run the relay once to register the queue before the disk fills up. This makes a claim the first write
    // to fail.
    fixture.outbox(&["run", "--once"])?;
    fixture.insert("k", ROWS).await?;
    disk.fill()?;
    let mut relay = fixture.relay("relay")?;
    wait_until("the relay logs that the disk is full", Duration::from_secs(30), || {
        relay.log().contains("disk is full")
    })
    .with_context(|| relay.log())?;
    ensure!(relay.try_status()?.is_none(), "the relay exited: {}", relay.log());

    disk.make_room()?;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, Duration::from_secs(60)).await.with_context(|| relay.log())?;
    ensure!(fixture.count("PUBLISHED").await? == i64::from(ROWS), "some events were not delivered");
    ensure!(fixture.number("SELECT count(*) FROM outbox_claims").await? == 0, "a claim was left behind");
    let mut seen = std::collections::HashSet::new();
    let first: Vec<i64> = sink
        .delivered()
        .iter()
        .filter(|delivery| seen.insert(delivery.id))
        .map(|delivery| delivery.seq)
        .collect();
    ensure!(first.len() == ROWS as usize && first.is_sorted(), "events are missing or out of order");
    relay.terminate();
    ensure!(relay.wait(Duration::from_secs(15))?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}
