//! Injects faults into two relays, their store and the source, while applications write. The random group repeats these
//! tests with a fresh seed.
#![allow(clippy::print_stderr)] // Tests print their seed, faults and statistics.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Delivery, Recorded, Reply};
use outbox_tests::checker::{Attempt, Outcome};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::process::Relay;
use outbox_tests::{HANG_TIMEOUT, postgres, seed};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::kinds::{Kind, Session};
use super::setup::{Setup, source_seq, until};
use super::writers::{self, Writers};

/// The store deletes delivered events, so it cannot drop a second copy as a repeated id.
const QUEUE: &str = r#"
published = "delete"
lease = "6s"
publish_timeout = "2s"
max_retries = 1000
retry = { initial = "200ms", max = "200ms" }
"#;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The relay that reads one of the sources is killed and restarted.
    KillReader,
    /// That relay is suspended until another one has taken over.
    FreezeReader,
    /// The server is killed and restarted. Nothing happens to SQLite files.
    CrashSource,
    /// The store is lost with undelivered events, and is replaced by an empty one.
    DeleteStore,
    /// The same, but it is replaced by an earlier backup.
    RestoreStore,
    /// The relays of a new store take over, while those of the old one still run.
    SecondStore,
}

const FAULTS_WITH_ONE_STORE: &[Fault] =
    &[Fault::KillReader, Fault::KillReader, Fault::FreezeReader, Fault::CrashSource];
const FAULTS_OF_THE_STORE: &[Fault] = &[Fault::DeleteStore, Fault::RestoreStore, Fault::SecondStore];

/// Acknowledges some events late and rejects a few, so that the relay marks and sweeps their rows.
fn uneven_receiver(seed: u64) -> impl FnMut(&Delivery) -> Reply + Send + 'static {
    let mut rng = StdRng::seed_from_u64(seed);
    move |_| match rng.random_range(0..100) {
        0..2 => Reply::Nack("try again".to_owned()),
        2..7 => Reply::AckAfter(Duration::from_millis(rng.random_range(0..400))),
        _ => Reply::Ack,
    }
}

struct System<'a> {
    setup: Setup<'a>,
    /// The running relays, with their names.
    relays: Vec<(String, Relay)>,
    started_relays: u32,
    /// The events with which the test checks that delivery has resumed.
    probes: Vec<Attempt>,
    rng: StdRng,
}

impl System<'_> {
    fn case(&self) -> (Kind, Engine) {
        (self.setup.kind, self.setup.store.engine())
    }

    fn start_relay(&mut self) -> Result<()> {
        self.started_relays += 1;
        let name = format!("relay{:04}", self.started_relays);
        let relay = self.setup.store.relay(&name)?;
        self.relays.push((name, relay));
        Ok(())
    }

    /// Removes the holder of one source's lease from the list of relays.
    async fn take_reader(&mut self) -> Result<(String, Relay)> {
        let source = self.rng.random_range(0..self.setup.sources.len());
        let index = self.wait_for_readers().await?[source];
        Ok(self.relays.remove(index))
    }

    /// Ends each source's lease until one of the listed relays has it, and returns the indexes of those relays.
    async fn wait_for_readers(&mut self) -> Result<Vec<usize>> {
        let mut readers = Vec::new();
        let has_readers = async || {
            readers.clear();
            'sources: for source in &mut self.setup.sources {
                for (index, (name, _)) in self.relays.iter().enumerate() {
                    if source.is_leased_by(name).await? {
                        readers.push(index);
                        continue 'sources;
                    }
                }
                source.expire_lease().await?;
            }
            Ok(readers.len() == self.setup.sources.len())
        };
        until("the relays to take the leases", has_readers).await?;
        Ok(readers)
    }

    async fn wait_for_new_delivery(&mut self) -> Result<()> {
        let id = Uuid::now_v7();
        let key = id.to_string();
        self.setup.execute(&writers::insert_for(self.setup.kind, id, &key)).await?;
        for source in &self.setup.sources {
            let key = source.key(&key);
            let is_probe = |one: &Recorded| one.delivery.aggregate_id == key && one.reply.delivers();
            let has_arrived =
                self.setup.sink.wait_for(HANG_TIMEOUT, |all| all.iter().rev().any(is_probe)).await;
            ensure!(has_arrived, "the delivery of {key} has not resumed");
        }
        self.probes.push(Attempt { id, key, position: 0, outcome: Outcome::Committed });
        Ok(())
    }

    /// Kills the relays at a time when the store has events that no receiver has seen.
    async fn lose_store(&mut self, replacement: Fixture) -> Result<()> {
        self.setup.sink.set_script(|_| Reply::Ignore);
        for index in 0..self.setup.sources.len() {
            let newest =
                self.setup.delivered_from(&self.setup.sources[index]).iter().filter_map(source_seq).max();
            let unseen = format!("held AND seq > {}", newest.unwrap_or_default());
            let source = &mut self.setup.sources[index];
            until("undelivered events", async || Ok(source.rows(&unseen).await? >= 5)).await?;
        }
        self.relays.clear();
        self.setup.store = replacement;
        self.setup.sink.set_script(uneven_receiver(self.rng.random()));
        self.start_relay()?;
        self.start_relay()
    }

    async fn inject(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::KillReader => {
                drop(self.take_reader().await?);
                self.start_relay()?;
            }
            Fault::FreezeReader => {
                let (name, frozen) = self.take_reader().await?;
                self.setup.pause(&frozen).await?;
                self.wait_for_readers().await?;
                self.wait_for_new_delivery().await?;
                frozen.resume();
                self.relays.push((name, frozen));
            }
            Fault::CrashSource if self.setup.kind == Kind::Files => {}
            Fault::CrashSource => {
                self.setup.server.crash_and_restart()?;
                for source in &mut self.setup.sources {
                    source.session = Session::open(&source.url).await?;
                }
            }
            Fault::DeleteStore => self.lose_store(self.setup.empty_store().await?).await?,
            Fault::RestoreStore => {
                let backup = self.setup.copy_of_store().await?;
                self.wait_for_new_delivery().await?;
                self.lose_store(backup).await?;
            }
            Fault::SecondStore => {
                let new_store = self.setup.empty_store().await?;
                let _old_store = std::mem::replace(&mut self.setup.store, new_store);
                let _old_relays = std::mem::take(&mut self.relays);
                self.start_relay()?;
                self.start_relay()?;
                self.wait_for_readers().await?;
                self.wait_for_new_delivery().await?;
            }
        }
        self.wait_for_readers().await?;
        self.wait_for_new_delivery().await
    }

    /// Injects each of `faults` in a random order, and repeats that for at least `duration`.
    async fn inject_all(&mut self, faults: &[Fault], duration: Duration) -> Result<()> {
        let (started, mut faults) = (Instant::now(), faults.to_vec());
        loop {
            faults.shuffle(&mut self.rng);
            for &fault in &faults {
                sleep(Duration::from_millis(self.rng.random_range(0..1000))).await;
                eprintln!("{:?}: {fault:?} after {:.1?}", self.case(), started.elapsed());
                self.inject(fault).await.with_context(|| format!("{fault:?}"))?;
            }
            if started.elapsed() >= duration {
                return Ok(());
            }
        }
    }

    async fn run(&mut self, duration: Duration) -> Result<()> {
        self.setup.sink.set_script(uneven_receiver(self.rng.random()));
        let writers = Writers::start(&mut self.setup, self.rng.random()).await?;
        self.start_relay()?;
        self.start_relay()?;
        self.wait_for_new_delivery().await?;

        self.inject_all(FAULTS_WITH_ONE_STORE, duration / 2).await?;
        // A killed relay may repeat a delivery, but only a second copy has another `seq` in the store.
        let mut seqs = HashMap::new();
        for Recorded { delivery, .. } in self.setup.sink.recorded() {
            ensure!(
                *seqs.entry(delivery.id).or_insert(delivery.seq) == delivery.seq,
                "copied twice: {delivery:?}"
            );
        }
        let later_faults = if duration.is_zero() { &[] } else { FAULTS_WITH_ONE_STORE };
        self.inject_all(&[FAULTS_OF_THE_STORE, later_faults].concat(), duration / 2).await?;

        let mut attempts = writers.stop().await?;
        for attempts in &mut attempts {
            attempts.extend(self.probes.clone());
        }
        self.setup.until_empty(&self.relays[0].1).await?;
        self.setup.until_stored("TRUE", 0, &self.relays[0].1).await?;
        for report in writers::check(&self.setup, &attempts)? {
            eprintln!("{:?}: {report:?}", self.case());
            ensure!(report.committed > self.probes.len(), "the writers have committed nothing");
        }
        self.setup.store.check_invariants().await
    }
}

/// Injects every fault at least once, and more of them until `duration` has passed.
pub(crate) async fn run(kind: Kind, engine: Engine, duration: Duration) -> Result<()> {
    let crashing = (kind != Kind::Files).then(|| kind.start_server()).transpose()?;
    let server = crashing.as_deref().unwrap_or_else(|| kind.shared_server());
    run_in(Setup::of_on(kind, server, engine, QUEUE).await?, duration).await
}

/// Works like [`run`] on a PostgreSQL source that the relays reach through PgBouncer in transaction mode.
pub(crate) async fn run_behind_pgbouncer(kind: Kind, engine: Engine, duration: Duration) -> Result<()> {
    // Consecutive transactions use different connections.
    const SETTINGS: &str =
        "pool_mode = transaction\nmin_pool_size = 3\nserver_round_robin = 1\nserver_login_retry = 1";
    let server = postgres::start_installed();
    let pooler = Pgbouncer::start(&server, SETTINGS)?;
    let mut setup = Setup::of_on(kind, &server, engine, QUEUE).await?;
    setup.set_url(pooler.url(&server.url(&setup.selector())));
    run_in(setup, duration).await.context("behind PgBouncer")
}

async fn run_in(mut setup: Setup<'_>, duration: Duration) -> Result<()> {
    eprintln!("OUTBOX_TEST_SEED={}", seed());
    // With short waits, a fault is more likely to interrupt a turn.
    setup.set("OUTBOX_SOURCE__POLL_INTERVAL", "20ms".to_owned());
    let rng = StdRng::seed_from_u64(seed());
    let mut system = System { setup, relays: Vec::new(), started_relays: 0, probes: Vec::new(), rng };
    let outcome = system.run(duration).await;
    outcome.with_context(|| system.relays.iter().map(|(_, relay)| relay.log()).collect::<String>())
}
