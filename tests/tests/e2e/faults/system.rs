//! What a run plays in: a database server, a broker, relays, and proxies between them.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::redis::Redis;
use outbox_tests::postgres::{Options, Postgres};
use outbox_tests::process::Relay;
use outbox_tests::proxy::{Proxy, Weather};
use uuid::Uuid;

use super::disk::SmallDisk;
use super::plan::Fault;
use crate::fixture::{Engine, Stage};
use crate::sinks::{Received, consume};
use crate::zombie::{free_address, scrape};

pub(crate) const LEASE: Duration = Duration::from_secs(3);
pub(crate) const SWEEP: Duration = Duration::from_millis(500);
const STREAM: &str = "events";
const HOUR: i32 = 3600;

/// Room for all that a long reader keeps in the WAL.
const DISK_MIB: u32 = 64;

/// A database server and the way to it.
pub(crate) struct Store {
    pub(crate) server: Postgres,
    pub(crate) link: Proxy,
}

/// A relay that is started again under the same name.
pub(crate) struct Player {
    pub(crate) name: String,
    pub(crate) relay: Relay,
}

/// A relay that nobody harms and that has its own way to the database, so that its safety scans go on through everything.
struct Witness {
    relay: Relay,
    /// Where its metrics are.
    address: String,
}

pub(crate) struct World {
    pub(crate) stage: Stage,
    pub(crate) players: Vec<Player>,
    /// `None`: SQLite has no safety scans.
    witness: Option<Witness>,
    pub(crate) servers: Servers,
}

/// What is no relay.
pub(crate) struct Servers {
    pub(crate) url: String,
    /// `None`: a file.
    pub(crate) store: Option<Store>,
    /// Where the file lies, if this user may fill a disk.
    pub(crate) disk: Option<SmallDisk>,
    pub(crate) broker: Redis,
    pub(crate) broker_link: Proxy,
}

impl World {
    pub(crate) async fn build(engine: Engine) -> Result<Self> {
        let broker = Redis::start(&[])?;
        broker.command(&format!("XGROUP CREATE {STREAM} readers $ MKSTREAM"))?;
        let broker_link = Proxy::to(broker.port()).await?;
        let play = play(engine, broker_link.port());
        let (mut store, mut disk, mut witness) = (None, None, None);
        let stage = match engine {
            Engine::Postgres => {
                let server = Postgres::start(Options::installed()?)?;
                let link = Proxy::to(server.port()).await?;
                let mut stage = Stage::on(engine, server.create_database(None).await?, play).await?;
                witness = Some(Witness::start(&stage)?);
                stage.relays_through(server.port(), link.port());
                store = Some(Store { server, link });
                stage
            }
            Engine::Sqlite => {
                disk = SmallDisk::mount(DISK_MIB)?;
                match &disk {
                    Some(disk) => Stage::on(engine, disk.url(), play).await?,
                    None => Stage::set(engine, play).await?,
                }
            }
        };
        let relays = if store.is_some() { 3 } else { 2 };
        let players =
            (0..relays).map(|n| Player::start(&stage, format!("relay-{n}"))).collect::<Result<_>>()?;
        let servers = Servers { url: stage.url.clone(), store, disk, broker, broker_link };
        Ok(Self { stage, players, witness, servers })
    }

    /// What can go wrong here: with relays, and with what is around them.
    pub(crate) fn faults(&self) -> (Vec<Fault>, Vec<Fault>) {
        let mut relays = vec![Fault::KillRelay, Fault::KillRelay, Fault::StopRelay];
        if self.servers.store.is_some() {
            relays.extend([Fault::WrongClock(HOUR), Fault::WrongClock(-HOUR)]);
        }
        let weathers =
            [Weather::Slow(Duration::from_millis(50)), Weather::Deaf, Weather::Silent, Weather::Reset];
        let mut servers: Vec<_> = weathers.map(Fault::BrokerLink).to_vec();
        servers.extend([Fault::KillBroker, Fault::PlainSql]);
        if self.servers.store.is_some() {
            servers.extend(weathers.map(Fault::StoreLink));
            servers.extend([Fault::StopStore, Fault::KillStore]);
        } else {
            servers.push(Fault::LongReader);
        }
        if self.servers.disk.is_some() {
            servers.push(Fault::FullDisk);
        }
        (relays, servers)
    }

    /// What the broker has got, in its order.
    pub(crate) async fn delivered(&self) -> Result<Vec<Uuid>> {
        let port = self.servers.broker.port().to_string();
        let received = consume("redis_streams.py", &[&port, STREAM]).await?;
        received.iter().map(Received::id).collect()
    }

    fn relays(&self) -> impl Iterator<Item = &Relay> {
        let witness = self.witness.iter().map(|witness| &witness.relay);
        self.players.iter().map(|player| &player.relay).chain(witness)
    }

    /// How often the relays, those that were killed too, have logged this.
    pub(crate) fn logged(&self, what: &str) -> usize {
        self.relays().map(|relay| relay.log().matches(what).count()).sum()
    }

    /// A counter of the relay that nobody harms, over all queues; `None` where there is none.
    pub(crate) fn witnessed(&self, counter: &str) -> Result<Option<f64>> {
        self.witness.as_ref().map(|witness| witness.counter(counter)).transpose()
    }

    /// The last lines of each relay.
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

    /// Ends the relays by SIGTERM.
    pub(crate) fn end(mut self) -> Result<()> {
        let witness = self.witness.iter_mut().map(|witness| &mut witness.relay);
        for relay in self.players.iter_mut().map(|player| &mut player.relay).chain(witness) {
            relay.terminate();
            let ended = relay.wait(Duration::from_secs(20))?;
            ensure!(ended.success(), "SIGTERM: {}", relay.log());
        }
        Ok(())
    }
}

/// The configuration of all relays.
fn play(engine: Engine, broker: u16) -> String {
    let (lease, sweep) = (LEASE.as_millis(), SWEEP.as_millis());
    let store = if engine == Engine::Postgres { "[store.postgres]\nsafety_scan = \"1s\"\n" } else { "" };
    format!(
        "{store}[queues.default]\nsink = \"broker\"\ndestination = \"{STREAM}\"\nbatch = 100\nlease = \"{lease}ms\"\n\
         publish_timeout = \"1500ms\"\nkeep_for = \"2s\"\nmax_retries = 100\n\
         retry = {{ initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }}\n\
         [sinks.broker]\ntype = \"redis\"\nurl = \"redis://127.0.0.1:{broker}\"\n[sweeper]\ninterval = \"{sweep}ms\"\n"
    )
}

impl Witness {
    fn start(stage: &Stage) -> Result<Self> {
        let address = free_address()?;
        Ok(Self { relay: stage.relay_listening("witness", &address)?, address })
    }

    fn counter(&self, name: &str) -> Result<f64> {
        let text = scrape(&self.address).with_context(|| self.relay.log())?;
        let lines = text.lines().filter(|line| line.starts_with(name));
        lines.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
    }
}

impl Player {
    fn start(stage: &Stage, name: String) -> Result<Self> {
        let relay = stage.relay(&name)?;
        Ok(Self { name, relay })
    }

    /// Kills it and starts it again.
    pub(crate) fn restart(&mut self, stage: &Stage) -> Result<()> {
        self.relay.kill();
        self.relay = stage.relay(&self.name)?;
        Ok(())
    }

    /// The same with a clock that is so many seconds off.
    pub(crate) fn restart_with_clock(&mut self, stage: &Stage, off: i32) -> Result<()> {
        self.relay.kill();
        self.relay = stage.relay_with_clock(&self.name, off)?;
        Ok(())
    }
}
