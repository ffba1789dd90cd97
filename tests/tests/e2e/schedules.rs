//! Tests that a schedule catches up after a database outage.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::grants::documented_grants;
use outbox_tests::job_queue::stop;
use outbox_tests::postgres::shared;
use outbox_tests::proxy::{Condition, Proxy};
use outbox_tests::schedules::{EVERY_SECOND, expect_every_tick};
use tokio::time::sleep;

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
    let link = Proxy::to(shared().port()).await?;
    fixture.relays_through(shared().port(), link.port());
    fixture.relays_url = fixture.relays_url.replace("postgres@", &format!("{role}@"));
    let mut relay = fixture.relay("relay")?;
    expect_every_tick(&mut fixture).await.with_context(|| relay.log())?;
    link.set_condition(Condition::Reset);
    relay.wait_for_log("cannot fire a schedule", HANG_TIMEOUT).await?;
    sleep(Duration::from_secs(2)).await;
    // The outage may have swallowed the response to a claim.
    fixture.expire_leases().await?;
    link.set_condition(Condition::Healthy);
    expect_every_tick(&mut fixture).await.with_context(|| relay.log())?;
    fixture
        .until("SELECT count(*) FROM outbox_tasks WHERE seq <= 3 AND status = 'PUBLISHED'", 3, HANG_TIMEOUT)
        .await?;
    stop(&mut relay).map(drop)
}
