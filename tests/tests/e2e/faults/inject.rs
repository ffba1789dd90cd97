//! Injects two sequences of faults concurrently: one for the relays, and one for the servers and the network.

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::proxy::{Condition, Proxy};
use tokio::time::{Instant, sleep};

use super::plan::{Fault, Plan, Step};
use super::system::{LEASE, SWEEP_INTERVAL, Servers, Store, System, TargetRelay};
use crate::fixture::{Database, Engine, Fixture};

/// How long to wait for a relay to hold a claim before injecting the fault anyway.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to repeat a full disk that no relay has noticed.
const FULL_DISK_REPEATS: usize = 5;

/// Injects faults until `duration` has elapsed and every fault has occurred. Returns the number injected.
pub(crate) async fn run_plans(system: &mut System, plans: [Plan; 2], duration: Duration) -> Result<usize> {
    let System { fixture, targets, servers, .. } = system;
    let end = Instant::now() + duration;
    let [for_relays, for_servers] = plans;
    let (relays, others) = tokio::try_join!(
        inject_relay_faults(fixture, targets, for_relays, end),
        inject_server_faults(servers, for_servers, end)
    )?;
    Ok(relays + others)
}

async fn inject_relay_faults(
    fixture: &mut Fixture,
    targets: &mut [TargetRelay],
    mut plan: Plan,
    end: Instant,
) -> Result<usize> {
    let (mut done, relays) = (0, targets.len());
    while Instant::now() < end || done < plan.round() {
        let Step { delay, fault, .. } = plan.next_step();
        sleep(delay).await;
        let target = &mut targets[done % relays];
        eprintln!("relay {}: {fault:?}", done % relays);
        stop_with_a_claim(fixture, target).await;
        match fault {
            Fault::KillRelay => target.restart(fixture)?,
            Fault::WrongClock(offset_secs) => target.restart_with_clock(fixture, offset_secs)?,
            Fault::StopRelay => {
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
async fn stop_with_a_claim(fixture: &mut Fixture, target: &TargetRelay) {
    let claims = format!("SELECT count(*) FROM outbox_claims WHERE relay = '{}'", target.name);
    let end = Instant::now() + CLAIM_TIMEOUT;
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

async fn inject_server_faults(servers: &Servers, mut plan: Plan, end: Instant) -> Result<usize> {
    let mut done = 0;
    while Instant::now() < end || done < plan.round() {
        let Step { delay, fault, duration } = plan.next_step();
        sleep(delay).await;
        eprintln!("{fault:?} for {duration:?}");
        match fault {
            Fault::KillBroker => {
                servers.broker.kill()?;
                sleep(duration).await;
                servers.broker.restart()?;
            }
            Fault::BrokerLink(condition) => disrupt_link(&servers.broker_link, condition, duration).await,
            Fault::StoreLink(condition) => disrupt_link(&store(servers)?.link, condition, duration).await,
            Fault::StopStore => {
                store(servers)?.server.stop_immediately()?;
                sleep(duration).await;
                store(servers)?.server.launch()?;
            }
            Fault::KillStore => {
                store(servers)?.server.kill()?;
                sleep(duration).await;
                store(servers)?.server.launch()?;
            }
            Fault::LongReader => read_for(&servers.url, duration).await?,
            Fault::PlainSql => requeue_in_sql(servers, duration).await?,
            Fault::FullDisk => fill_disk_for(servers, duration).await?,
            other => unreachable!("{other:?} is not a server fault"),
        }
        done += 1;
    }
    Ok(done)
}

fn store(servers: &Servers) -> Result<&Store> {
    servers.store.as_ref().context("this fault requires PostgreSQL")
}

async fn disrupt_link(link: &Proxy, condition: Condition, duration: Duration) {
    link.set_condition(condition);
    sleep(duration).await;
    link.set_condition(Condition::Healthy);
}

/// Holds a SQLite read transaction open for three times `duration`.
async fn read_for(url: &str, duration: Duration) -> Result<()> {
    let mut reader = Database::connect(Engine::Sqlite, url).await?;
    reader.execute("BEGIN").await?;
    reader.number("SELECT count(*) FROM outbox_tasks").await?;
    sleep(duration * 3).await;
    reader.execute("COMMIT").await
}

async fn requeue_in_sql(servers: &Servers, duration: Duration) -> Result<()> {
    let engine = if servers.store.is_some() { Engine::Postgres } else { Engine::Sqlite };
    let mut shell = Database::connect(engine, &servers.url).await?;
    shell.execute("BEGIN").await?;
    shell
        .execute("UPDATE outbox_tasks SET queue = 'aside', status = 'FAILED' WHERE status = 'PENDING'")
        .await?;
    sleep(duration).await;
    shell
        .execute("UPDATE outbox_tasks SET queue = 'default', status = 'PENDING' WHERE queue = 'aside'")
        .await?;
    shell.execute("COMMIT").await
}

/// Fills the disk again if no relay has hit a full disk yet. A planned fault can fall into a period in which
/// every relay is suspended or waiting for the broker.
pub(crate) async fn repeat_full_disk_until_noticed(system: &System) -> Result<()> {
    for _ in 0..FULL_DISK_REPEATS {
        if system.servers.disk.is_none() || system.logged("disk is full") > 0 {
            break;
        }
        fill_disk_for(&system.servers, Duration::from_secs(1)).await?;
    }
    Ok(())
}

/// Fills the disk for long enough that a sweep tries to delete rows. Truncates the WAL first, because SQLite
/// could otherwise keep writing to the space that the WAL has already allocated.
async fn fill_disk_for(servers: &Servers, duration: Duration) -> Result<()> {
    let disk = servers.disk.as_ref().context("this fault requires a tmpfs")?;
    let mut database = Database::connect(Engine::Sqlite, &servers.url).await?;
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)").await?;
    disk.fill()?;
    sleep(duration + SWEEP_INTERVAL).await;
    disk.make_room()
}
