//! Injects two sequences of faults concurrently: one for the relays, and one for the servers and the network.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::clock::CLOCK_STEP;
use outbox_tests::fixture::Fixture;
use outbox_tests::proxy::Condition;
use tokio::time::sleep;

use super::limit_overrides::Operator;
use super::plan::{Fault, Plan, Step};
use super::producer::Producer;
use super::scenario::{LEASE, QUEUE, Scenario, Sink};
use super::settings::SWEEP_INTERVAL;
use super::store::{OPPORTUNITY_TIMEOUT, Store};
use super::system::{Broker, Servers, System, TargetRelay};

/// How long to wait for a relay of a busy queue to hold a claim before injecting the fault anyway.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns 1 if a claim has been settled in part. With `published = "delete"`, no trace of that remains.
const HAS_PARTLY_SETTLED_CLAIM: &str = "SELECT count(*) FROM (SELECT 1 FROM outbox_tasks
    WHERE status = 'PUBLISHED' AND claim_token IN (SELECT token FROM outbox_claims) LIMIT 1) settled";

/// How often to repeat a full disk that no relay has noticed.
const FULL_DISK_REPEATS: usize = 5;

/// Injects the scenario's faults while `producer` writes. Returns the number injected.
pub(super) async fn run_plans(
    system: &mut System,
    scenario: &Scenario,
    producer: &mut Producer,
    seed: u64,
) -> Result<usize> {
    let has_overrides = scenario.server_faults.contains(&Fault::OverrideLimits);
    if has_overrides {
        // The first relay registers the queue and stores its configured limits.
        system.wait_for_relays()?;
    }
    let System { fixture, targets, servers, .. } = system;
    let mut operator = Operator::new(fixture, QUEUE, &scenario.settings);
    let end = Instant::now() + scenario.duration;
    let for_relays = Plan::new(seed, scenario.relay_faults.clone());
    let mut for_servers = scenario.server_faults.clone();
    for_servers.retain(|fault| *fault != Fault::FullDisk || servers.disk.is_some());
    let claim_timeout = if scenario.sink == Sink::Redis { CLAIM_TIMEOUT } else { OPPORTUNITY_TIMEOUT };
    let faults = async {
        tokio::try_join!(
            inject_relay_faults(fixture, &servers.store, targets, for_relays, claim_timeout, end),
            inject_server_faults(servers, &mut operator, Plan::new(seed.rotate_left(32), for_servers), end)
        )
    };
    let (relays, others) = producer.run_during(&servers.store, faults).await?;
    if has_overrides {
        operator.reset().await?;
    }
    Ok(relays + others)
}

async fn inject_relay_faults(
    fixture: &mut Fixture,
    store: &Store,
    targets: &mut [TargetRelay],
    mut plan: Plan,
    claim_timeout: Duration,
    end: Instant,
) -> Result<usize> {
    let (mut done, relays) = (0, targets.len());
    while plan.continues(done, end) {
        let Step { delay, fault, .. } = plan.next_step();
        sleep(delay).await;
        let target = &mut targets[done % relays];
        eprintln!("relay {}: {fault:?}", done % relays);
        // A concurrent fault may have stopped the database.
        if fault != Fault::StopRelayInStatement || store.freeze_in_statement(&target.relay).await.is_err() {
            stop_with_a_claim(fixture, target, claim_timeout).await;
        }
        match fault {
            Fault::KillRelay => target.restart(fixture)?,
            Fault::WrongClock(offset_secs) => target.restart_with_clock(fixture, offset_secs)?,
            Fault::StopRelay | Fault::StopRelayInStatement => {
                sleep(LEASE + SWEEP_INTERVAL * 2).await;
                target.relay.resume();
            }
            other => unreachable!("{other:?} is not a relay fault"),
        }
        done += 1;
    }
    Ok(done)
}

/// Suspends a relay while it holds a claim, because a fault in an idle relay would not test recovery.
async fn stop_with_a_claim(fixture: &mut Fixture, target: &TargetRelay, timeout: Duration) {
    let claims =
        format!("SELECT count(*) FROM outbox_claims WHERE queue = '{QUEUE}' AND relay = '{}'", target.name);
    let end = Instant::now() + timeout;
    loop {
        target.relay.pause();
        let claims = fixture.number(&claims).await;
        if claims.as_ref().is_ok_and(|claims| *claims > 0) || Instant::now() > end {
            return;
        }
        target.relay.resume();
        sleep(Duration::from_millis(5)).await;
        if claims.is_err() {
            // A concurrent fault may have stopped the database. If reconnecting fails, the next iteration
            // retries.
            let _ = fixture.reconnect().await;
        }
    }
}

async fn inject_server_faults(
    servers: &Servers,
    operator: &mut Operator,
    mut plan: Plan,
    end: Instant,
) -> Result<usize> {
    let mut done = 0;
    while plan.continues(done, end) {
        let Step { delay, fault, duration } = plan.next_step();
        sleep(delay).await;
        eprintln!("{fault:?} for {duration:?}");
        match fault {
            Fault::BrokerOutage => match &servers.broker {
                Broker::Redis(redis) => {
                    redis.kill()?;
                    sleep(duration).await;
                    redis.restart()?;
                }
                Broker::Http(webhook) => webhook.fail_for(duration).await,
            },
            Fault::BrokerLink(condition) => servers.broker_link.disrupt(condition, duration).await,
            Fault::StoreLink(condition) => servers.store.link()?.disrupt(condition, duration).await,
            Fault::StopStore => {
                servers.store.server()?.stop_immediately()?;
                sleep(duration).await;
                servers.store.server()?.launch()?;
            }
            Fault::KillStore => {
                servers.store.server()?.kill()?;
                sleep(duration).await;
                servers.store.server()?.launch()?;
            }
            Fault::OldSnapshot => servers.store.hold_snapshot(duration).await?,
            Fault::RewriteTable => rewrite_during_a_claim(&servers.store).await?,
            Fault::StepClock(direction) => servers.store.step_clock(direction, CLOCK_STEP)?,
            Fault::PlainSql => requeue_in_sql(servers, duration).await?,
            Fault::OverrideLimits => operator.throttle(duration).await?,
            Fault::FullDisk => fill_disk_for(servers, duration).await?,
            other => unreachable!("{other:?} is not a server fault"),
        }
        done += 1;
    }
    Ok(done)
}

async fn rewrite_during_a_claim(store: &Store) -> Result<()> {
    let (mut database, end) = (store.connect().await?, Instant::now() + OPPORTUNITY_TIMEOUT);
    while Instant::now() < end && database.number(HAS_PARTLY_SETTLED_CLAIM).await? == 0 {
        sleep(Duration::from_millis(20)).await;
    }
    store.rewrite_table().await
}

async fn requeue_in_sql(servers: &Servers, duration: Duration) -> Result<()> {
    let mut shell = servers.store.connect().await?;
    let set_aside = "UPDATE outbox_tasks SET queue = 'aside', status = 'FAILED'
        WHERE queue = 'default' AND status = 'PENDING'";
    shell.execute("BEGIN").await?;
    // PostgreSQL also locks the rows that are claimed while the statement runs, so it can deadlock with their settle.
    while let Err(error) = shell.execute(set_aside).await {
        ensure!(error.to_string().contains("deadlock detected"), error);
        shell.execute("ROLLBACK AND CHAIN").await?;
    }
    sleep(duration).await;
    shell
        .execute("UPDATE outbox_tasks SET queue = 'default', status = 'PENDING' WHERE queue = 'aside'")
        .await?;
    shell.execute("COMMIT").await
}

/// Fills the disk again if no relay has hit a full disk yet. A planned fault can fall into a period in which
/// every relay is suspended or waiting for the broker.
pub(super) async fn repeat_full_disk_until_noticed(system: &System) -> Result<()> {
    for _ in 0..FULL_DISK_REPEATS {
        if system.servers.disk.is_none() || system.logged("disk is full") > 0 {
            break;
        }
        fill_disk_for(&system.servers, Duration::from_secs(1)).await?;
    }
    Ok(())
}

/// Drops the broker's responses until an event has arrived twice. A planned fault can fall into a period in which no
/// relay sends.
pub(super) async fn drop_responses_until_duplicate(system: &System) -> Result<()> {
    let end = Instant::now() + HANG_TIMEOUT;
    loop {
        let delivered = system.delivered().await?;
        if delivered.iter().collect::<HashSet<_>>().len() < delivered.len() {
            return Ok(());
        }
        ensure!(Instant::now() < end, "inconclusive: dropped responses caused no duplicates");
        // A batch begins with a query for the replicas, so an idle relay would lose only that response. On a slow
        // link, a batch is always in flight.
        let link = &system.servers.broker_link;
        link.set_condition(Condition::Slow(Duration::from_millis(50)));
        sleep(Duration::from_secs(1)).await;
        link.disrupt(Condition::DropResponses, Duration::from_secs(1)).await;
        sleep(LEASE).await;
    }
}

/// Fills the disk for long enough that a sweep tries to delete rows. Truncates the WAL first, because SQLite
/// could otherwise keep writing to the space that the WAL has already allocated.
async fn fill_disk_for(servers: &Servers, duration: Duration) -> Result<()> {
    let disk = servers.disk.as_ref().context("this fault requires a tmpfs")?;
    let mut database = servers.store.connect().await?;
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)").await?;
    disk.fill()?;
    sleep(duration + SWEEP_INTERVAL).await;
    disk.make_room()
}
