//! Tests that an empty table that the relay cannot use never looks like a healthy one.

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use outbox_tests::fixture::Engine;
use outbox_tests::postgres::Postgres;

use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::setup::Setup;
use crate::stalls::{Monitored, until_healthy};

/// A change that keeps the relay from reading, the cause that is reported, and the repair. `RELAY` stands for the relay's role.
const DAMAGES: &[[&str; 3]] = &[
    [
        "REVOKE SELECT ON outbox_tasks FROM RELAY",
        "permission denied",
        "GRANT SELECT ON outbox_tasks TO RELAY",
    ],
    [
        "REVOKE USAGE ON SCHEMA public FROM PUBLIC, RELAY",
        "permission denied",
        "GRANT USAGE ON SCHEMA public TO RELAY",
    ],
    [
        "ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY",
        "row-level security",
        "ALTER ROLE RELAY BYPASSRLS",
    ],
];

async fn recovers(mut setup: Setup<'_>, monitored: Monitored) -> Result<()> {
    setup.delivers("after", &monitored.relay).await?;
    until_healthy(&setup).await?;
    monitored.until_stalled_tables(0.0).await
}

async fn damage_and_repair([damage, cause, repair]: [&str; 3]) -> Result<()> {
    let mut setup = Setup::of(Kind::Postgres, Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    setup.delivers("before", &monitored.relay).await?;
    setup.until_empty(&monitored.relay).await?;
    setup.execute(&damage.replace("RELAY", &setup.database)).await?;
    monitored.reports(&setup, cause).await?;
    setup.execute(&repair.replace("RELAY", &setup.database)).await?;
    recovers(setup, monitored).await
}

async fn read_a_standby() -> Result<()> {
    let cluster = Cluster::<Postgres>::start().await?;
    let mut setup = cluster.setup(Engine::Sqlite).await?;
    cluster.catch_up().await?;
    cluster.address.move_to(cluster.replica.port());
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    monitored.reports(&setup, "read-only").await?;
    cluster.address.move_to(cluster.primary.port());
    recovers(setup, monitored).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_a_missing_grant_and_a_policy_are_reported_until_they_are_repaired() -> Result<()> {
    // Each takes 30 seconds to count as a stall, so all cases run at once.
    let damages = DAMAGES.iter().map(async |&damage| damage_and_repair(damage).await.context(damage[0]));
    tokio::try_join!(try_join_all(damages), Box::pin(read_a_standby())).map(drop)
}
