//! Tests what happens when the address of the source leads to another server, and when a relay loses its way to the store.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::fixture::Engine;
use outbox_tests::mysql::MySql;
use outbox_tests::proxy::{Condition, Proxy};
use outbox_tests::{HANG_TIMEOUT, postgres};

use super::cluster::{Cluster, Replicated};
use super::kinds::{Session, on_each, patterns};
use super::setup::{Setup, source_seq, until, until_within};

const MAX_SWITCHOVER_TIME: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Switchover {
    EmptyTable,
    /// Some rows are held, and others have not been read.
    FullTable,
    /// The table is empty, and the old server is not made read-only.
    OldServerStaysWritable,
}

async fn switch_over<S: Replicated>(cluster: &Cluster<S>, engine: Engine, case: Switchover) -> Result<()> {
    let mut setup = cluster.setup(engine).await?;
    let relay = setup.store.relay("relay")?;
    setup.delivers("before", &relay).await?;
    setup.until_empty(&relay).await?;
    let mut rows = 101;
    if case == Switchover::FullTable {
        setup.succeeds(&["pause", "default"]).await?;
        setup.insert_many("default", 1200, "n").await?;
        setup.until_rows("held", 1200, &relay).await?;
        rows += 1200 + 300;
    }
    if case != Switchover::OldServerStaysWritable {
        S::make_read_only(&mut setup.sources[0].session).await?;
    }
    if case == Switchover::FullTable {
        relay.wait_for_log("read-only", HANG_TIMEOUT).await?;
        setup.insert_many("default", 300, "n").await?;
        setup.succeeds(&["resume", "default"]).await?;
    }
    cluster.catch_up().await?.execute(S::PROMOTE).await?;
    cluster.address.move_to(cluster.replica.port());

    let new_primary = Session::open(&cluster.replica.url(&setup.database)).await?;
    let mut old_primary = std::mem::replace(&mut setup.sources[0].session, new_primary);
    setup.insert_many("default", 100, "n").await?;
    let is_empty = async || Ok(setup.rows("TRUE").await? == 0);
    until_within(MAX_SWITCHOVER_TIME, "the delivery of all rows", is_empty)
        .await
        .with_context(|| relay.log())?;
    let mut delivered = setup.sink.delivered();
    assert_eq!(delivered.len(), rows);
    delivered.sort_by(|a, b| a.aggregate_id.cmp(&b.aggregate_id));
    assert!(
        delivered.is_sorted_by(|a, b| (&a.aggregate_id, source_seq(a)) < (&b.aggregate_id, source_seq(b)))
    );
    let left = old_primary.number("SELECT count(*) FROM outbox_tasks").await?;
    assert_eq!(usize::try_from(left)?, rows - 101, "the old primary has been changed");
    Ok(())
}

pub(super) async fn switch_over_in_each_way<S: Replicated>() -> Result<()> {
    // Starting and stopping a server blocks this task, so it must not happen while a case runs.
    let clusters = [Cluster::<S>::start().await?, Cluster::start().await?, Cluster::start().await?];
    let run = async |index: usize, engine, case| {
        Box::pin(switch_over(&clusters[index], engine, case)).await.with_context(|| format!("{case:?}"))
    };
    tokio::try_join!(
        run(0, Engine::Sqlite, Switchover::EmptyTable),
        run(1, Engine::Postgres, Switchover::FullTable),
        run(2, Engine::Sqlite, Switchover::OldServerStaysWritable),
    )
    .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resumes_within_a_minute_of_a_switchover() -> Result<()> {
    switch_over_in_each_way::<MySql>().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_privileged_relay_changes_nothing_on_a_replica() -> Result<()> {
    let cluster = Cluster::<MySql>::start().await?;
    let mut setup = cluster.setup(Engine::Sqlite).await?;
    setup.insert(&[("payload", "'waiting'")]).await?;
    cluster.catch_up().await?;
    cluster.address.move_to(cluster.replica.port());
    for command in [&["check"][..], &["migrate", "up"]] {
        setup.exits(command, 1, &["read-only", "primary"]).await?;
    }
    let relay = setup.store.relay("relay")?;
    relay.wait_for_log("read-only", HANG_TIMEOUT).await?;

    cluster.address.move_to(cluster.primary.port());
    setup.until_empty(&relay).await?;
    assert_eq!(setup.payloads(), ["waiting"]);
    cluster.catch_up().await.map(drop)
}

/// A reader with an open batch does not look at the table first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_privileged_relay_stops_writing_when_the_server_becomes_read_only() -> Result<()> {
    let server = MySql::start(&[])?;
    let mut setup = Setup::on(&server, Engine::Sqlite, "").await?;
    setup.set("OUTBOX_SOURCE__POLL_INTERVAL", "10s".to_owned());
    setup.insert(&[]).await?;
    setup.insert(&[("aggregate_id", "'later'"), ("delay_seconds", "3600")]).await?;
    let relay = setup.store.relay("relay")?;
    until("the delivery", async || Ok(setup.sink.arrived() == 1)).await?;
    setup.execute("SET GLOBAL read_only = ON").await?;
    let state = "SELECT CAST(count(*) + 10 * sum(held) AS SIGNED) FROM outbox_tasks";
    let before = setup.application.number(state).await?;
    relay.wait_for_log("read-only", HANG_TIMEOUT).await?;
    assert_eq!(setup.application.number(state).await?, before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_that_cannot_reach_the_store_leaves_the_lease_to_another() -> Result<()> {
    let mut setup = Setup::new(Engine::Postgres, "").await?;
    let (port, environment) = (postgres::shared().port(), setup.store.environment.clone());
    let proxy = Proxy::to(port).await?;
    setup.set(
        "OUTBOX_STORE__URL",
        setup.store.url.replace(&format!(":{port}/"), &format!(":{}/", proxy.port())),
    );
    let cut_off = setup.store.relay("cut-off")?;
    // A held row makes the reader keep its lease.
    setup.insert(&[("aggregate_id", "'later'"), ("delay_seconds", "3600")]).await?;
    setup.until_rows("held", 1, &cut_off).await?;

    setup.store.environment = environment;
    let healthy = setup.store.relay("healthy")?;
    proxy.set_condition(Condition::Reset);
    setup.delivers("after", &healthy).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_ends_in_an_hour_counts_as_expired() -> Result<()> {
    on_each(patterns(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        let later = kind.dialect(
            "UTC_TIMESTAMP() + INTERVAL 1 HOUR",
            "unixepoch() + 3600",
            "now() + interval '1 hour'",
        );
        setup.execute(&format!("UPDATE outbox_reader SET holder = 'other#1', lease_until = {later}")).await?;
        setup.insert(&[]).await?;
        setup.succeeds(&["run", "--once"]).await.map(drop)
    })
    .await
}
