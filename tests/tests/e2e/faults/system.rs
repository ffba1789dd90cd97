//! The system that a soak test runs against: a database, a broker, relays, and the proxies between them.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::redis::Redis;
use outbox_tests::postgres::{Options, Postgres};
use outbox_tests::process::Relay;
use outbox_tests::proxy::{Condition, Proxy};
use uuid::Uuid;

use super::disk::SmallDisk;
use super::plan::Fault;
use crate::fixture::{Engine, Fixture};
use crate::sinks::{Received, consume};
use crate::zombie::{free_address, scrape};

pub(crate) const LEASE: Duration = Duration::from_secs(3);
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
const STREAM: &str = "events";
const HOUR: i32 = 3600;

/// The size of the SQLite test disk, which must allow for the WAL growth that a long read transaction causes.
const DISK_MIB: u32 = 64;

/// A PostgreSQL server and the proxy in front of it.
pub(crate) struct Store {
    pub(crate) server: Postgres,
    pub(crate) link: Proxy,
}

/// A relay that faults are injected into. It keeps its name across restarts.
pub(crate) struct TargetRelay {
    pub(crate) name: String,
    pub(crate) relay: Relay,
}

/// A relay that is never killed or suspended. It connects directly to the database, so network faults do not
/// interrupt its safety scans.
struct Observer {
    relay: Relay,
    /// The address of the relay's metrics endpoint.
    address: String,
}

pub(crate) struct System {
    pub(crate) fixture: Fixture,
    pub(crate) targets: Vec<TargetRelay>,
    /// The relay that runs safety scans undisturbed by faults. `None` on SQLite, which has no safety scans.
    observer: Option<Observer>,
    pub(crate) servers: Servers,
}

/// The database, the broker and their proxies.
pub(crate) struct Servers {
    pub(crate) url: String,
    /// The PostgreSQL server and its proxy. `None` on SQLite.
    pub(crate) store: Option<Store>,
    /// The tmpfs that holds the SQLite file, if the current user is allowed to mount one.
    pub(crate) disk: Option<SmallDisk>,
    pub(crate) broker: Redis,
    pub(crate) broker_link: Proxy,
}

impl System {
    /// With `is_limited`, the queue has limits that it reaches only after a fault.
    pub(crate) async fn build(engine: Engine, is_limited: bool) -> Result<Self> {
        let broker = Redis::start(&[])?;
        broker.command(&format!("XGROUP CREATE {STREAM} readers $ MKSTREAM"))?;
        let broker_link = Proxy::to(broker.port()).await?;
        let config = relay_config(engine, broker_link.port(), is_limited);
        let (mut store, mut disk, mut observer) = (None, None, None);
        let fixture = match engine {
            Engine::Postgres => {
                let server = Postgres::start(Options::installed()?)?;
                let link = Proxy::to(server.port()).await?;
                let mut fixture =
                    Fixture::with_url(engine, server.create_database(None).await?, config).await?;
                observer = Some(Observer::start(&fixture)?);
                fixture.relays_through(server.port(), link.port());
                store = Some(Store { server, link });
                fixture
            }
            Engine::Sqlite => {
                disk = SmallDisk::mount(DISK_MIB)?;
                match &disk {
                    Some(disk) => Fixture::with_url(engine, disk.url(), config).await?,
                    None => Fixture::new(engine, config).await?,
                }
            }
        };
        let relays = if store.is_some() { 3 } else { 2 };
        let targets =
            (0..relays).map(|n| TargetRelay::start(&fixture, format!("relay-{n}"))).collect::<Result<_>>()?;
        let servers = Servers { url: fixture.url.clone(), store, disk, broker, broker_link };
        Ok(Self { fixture, targets, observer, servers })
    }

    /// Returns the relay faults and the server faults that apply to this setup.
    pub(crate) fn faults(&self) -> (Vec<Fault>, Vec<Fault>) {
        let mut relays = vec![Fault::KillRelay, Fault::KillRelay, Fault::StopRelay];
        if self.servers.store.is_some() {
            relays.extend([Fault::WrongClock(HOUR), Fault::WrongClock(-HOUR)]);
        }
        let conditions = [
            Condition::Slow(Duration::from_millis(50)),
            Condition::DropResponses,
            Condition::Blackhole,
            Condition::Reset,
        ];
        let mut servers: Vec<_> = conditions.map(Fault::BrokerLink).to_vec();
        servers.extend([Fault::KillBroker, Fault::PlainSql]);
        if self.servers.store.is_some() {
            servers.extend(conditions.map(Fault::StoreLink));
            servers.extend([Fault::StopStore, Fault::KillStore]);
        } else {
            servers.push(Fault::LongReader);
        }
        if self.servers.disk.is_some() {
            servers.push(Fault::FullDisk);
        }
        (relays, servers)
    }

    /// Returns the ids of the events that the broker received, in arrival order.
    pub(crate) async fn delivered(&self) -> Result<Vec<Uuid>> {
        let port = self.servers.broker.port().to_string();
        let received = consume("redis_streams.py", &[&port, STREAM]).await?;
        received.iter().map(Received::id).collect()
    }

    fn relays(&self) -> impl Iterator<Item = &Relay> {
        let observer = self.observer.iter().map(|observer| &observer.relay);
        self.targets.iter().map(|target| &target.relay).chain(observer)
    }

    /// Counts the occurrences of a message in all relay logs, including the logs of killed processes.
    pub(crate) fn logged(&self, message: &str) -> usize {
        self.relays().map(|relay| relay.log().matches(message).count()).sum()
    }

    /// Returns the value of a counter metric on the observer relay, summed over all queues. Returns `None` if
    /// there is no observer.
    pub(crate) fn observer_counter(&self, counter: &str) -> Result<Option<f64>> {
        self.observer.as_ref().map(|observer| observer.counter(counter)).transpose()
    }

    /// Returns the last lines of each relay's log.
    pub(crate) fn logs(&self) -> String {
        let mut text = String::new();
        for relay in self.relays() {
            let log = relay.log();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(30)..].join("\n");
            let _ = writeln!(text, "process {}:\n{last}", relay.pid());
        }
        text
    }

    /// Stops the relays with SIGTERM, and checks that they exit successfully.
    pub(crate) fn end(mut self) -> Result<()> {
        let observer = self.observer.iter_mut().map(|observer| &mut observer.relay);
        for relay in self.targets.iter_mut().map(|target| &mut target.relay).chain(observer) {
            relay.terminate();
            let ended = relay.wait(Duration::from_secs(20))?;
            ensure!(ended.success(), "unclean exit on SIGTERM: {}", relay.log());
        }
        Ok(())
    }
}

/// Returns the configuration that all relays share.
fn relay_config(engine: Engine, broker: u16, is_limited: bool) -> String {
    let limits = if is_limited { "max_in_flight = 450\nrate_limit = \"5000/s\"\n" } else { "" };
    let (lease, sweep) = (LEASE.as_millis(), SWEEP_INTERVAL.as_millis());
    let store = if engine == Engine::Postgres { "[store.postgres]\nsafety_scan = \"1s\"\n" } else { "" };
    format!(
        "{store}[queues.default]\nsink = \"broker\"\ndestination = \"{STREAM}\"\nbatch = 100\nlease = \"{lease}ms\"\n\
         publish_timeout = \"1500ms\"\nkeep_for = \"2s\"\nmax_retries = 100\n{limits}\
         retry = {{ initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }}\n\
         [sinks.broker]\ntype = \"redis\"\nurl = \"redis://127.0.0.1:{broker}\"\n[sweeper]\ninterval = \"{sweep}ms\"\n"
    )
}

impl Observer {
    fn start(fixture: &Fixture) -> Result<Self> {
        let address = free_address()?;
        Ok(Self { relay: fixture.relay_listening("witness", &address)?, address })
    }

    fn counter(&self, name: &str) -> Result<f64> {
        let text = scrape(&self.address).with_context(|| self.relay.log())?;
        let lines = text.lines().filter(|line| line.starts_with(name));
        lines.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
    }
}

impl TargetRelay {
    fn start(fixture: &Fixture, name: String) -> Result<Self> {
        let relay = fixture.relay(&name)?;
        Ok(Self { name, relay })
    }

    /// Kills and restarts the relay.
    pub(crate) fn restart(&mut self, fixture: &Fixture) -> Result<()> {
        self.relay.kill();
        self.relay = fixture.relay(&self.name)?;
        Ok(())
    }

    /// Kills the relay and restarts it with its clock offset by `offset_secs`.
    pub(crate) fn restart_with_clock(&mut self, fixture: &Fixture, offset_secs: i32) -> Result<()> {
        self.relay.kill();
        self.relay = fixture.relay_with_clock(&self.name, offset_secs)?;
        Ok(())
    }
}
