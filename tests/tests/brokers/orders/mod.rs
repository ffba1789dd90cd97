//! Runs the orders example under load with each kind of broker.
//!
//! Relays are killed between delivering and settling, and consumers between committing and acknowledging.
//! Account balances must stay exact. As a control, a second consumer without deduplication must end up with
//! wrong balances.
#![allow(clippy::print_stderr)] // Tests print their statistics.

mod gate;
mod inbox;
mod load;
mod other_brokers;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::{free_port, wait_for_port};
use outbox_tests::fixture::{Database, Engine, Fixture};
use outbox_tests::postgres;
use outbox_tests::process::{Relay, orders_bin, outbox_bin, wait_until};
use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::gate::Gate;
use self::load::{OrderTotals, place_orders, request};
use crate::sinks::Broker;
use crate::sinks::kafka::Cluster;

const TIMEOUT: Duration = Duration::from_secs(60);

/// How many times the relay and the consumer are each killed at a point that guarantees a duplicate.
const KILLS: i64 = 2;

/// The broker settings that connect the relay to the consumers.
struct Transport {
    /// The contents of the `[sinks.broker]` table.
    sink: String,
    /// The value of the consumers' `--from` flag.
    from: String,
    topic: String,
    /// Whether two consumers can each receive every event, as with separate consumer groups.
    has_groups: bool,
    /// Whether an event that the relay sends twice also reaches the consumer twice.
    delivers_duplicates: bool,
}

impl Transport {
    fn new(sink: String, from: String) -> Self {
        let topic = format!("orders-{}", Uuid::now_v7().simple());
        Self { sink, from, topic, has_groups: true, delivers_duplicates: true }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_sqlite_and_a_file() -> Result<()> {
    let directory = TempDir::new()?;
    let path = directory.path().join("events.jsonl");
    let transport = Transport::new(
        format!("type = \"file\"\npath = \"{}\"", path.display()),
        format!("file:{}", path.display()),
    );
    demo(None, None)?;
    Shop::open(Engine::Sqlite, transport, path).await?.run_with_kills().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balances_stay_exact_with_postgres_and_kafka() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let transport = Transport::new(cluster.sink(), format!("kafka://{}", cluster.brokers));
    cluster.create(&transport.topic).await?;
    on_postgres(transport).await
}

async fn on_postgres(transport: Transport) -> Result<()> {
    let url = postgres::shared().create_database().await?;
    demo(Some(&url), Some(&transport.from))?;
    Shop::open(Engine::Postgres, transport, PathBuf::new()).await?.run_with_kills().await
}

/// Runs the `demo` command that the example's README shows.
fn demo(database: Option<&str>, broker: Option<&str>) -> Result<()> {
    let directory = TempDir::new()?;
    let outbox = outbox_bin()?.display().to_string();
    let mut arguments = vec!["demo", "--outbox", &outbox, "--orders", "60"];
    arguments.extend(database.into_iter().flat_map(|url| ["--database", url]));
    arguments.extend(broker.into_iter().flat_map(|url| ["--broker", url]));
    let mut demo = Relay::start_program(&orders_bin()?, &arguments, &directory.path().join("log"))?;
    let status = tokio::task::block_in_place(|| demo.wait(TIMEOUT))?;
    ensure!(status.success() && demo.log().contains("every balance is exact"), "{}", demo.log());
    Ok(())
}

/// A consumer's process and its database.
struct Consumer {
    arguments: Vec<String>,
    log: PathBuf,
    database: Database,
    /// The gate that blocks this consumer's commits. `None` on SQLite.
    commit: Option<Gate>,
    process: Relay,
}

impl Consumer {
    async fn open(
        engine: Engine,
        transport: &Transport,
        name: &str,
        directory: &Path,
        extra: &[&str],
    ) -> Result<Self> {
        let url = match engine {
            Engine::Postgres => postgres::shared().create_database().await?,
            Engine::Sqlite => format!("sqlite://{}", directory.join(format!("{name}.db")).display()),
        };
        let arguments = [
            "consume",
            "--database",
            &url,
            "--from",
            &transport.from,
            "--topic",
            &transport.topic,
            "--group",
            name,
        ];
        let arguments: Vec<String> =
            arguments.iter().chain(extra).map(|&argument| argument.to_owned()).collect();
        let log = directory.join(format!("{name}.log"));
        let process = start_orders(&arguments, &log)?;
        // Once the consumer logs this line, it is subscribed and receives every published event.
        wait_until("the consumer is ready", TIMEOUT, || process.log().contains("keeping balances"))
            .with_context(|| process.log())?;
        let database = Database::connect(engine, &url).await?;
        let commit = match engine {
            Engine::Postgres => Some(Gate::install(&url, gate::COMMIT).await?),
            Engine::Sqlite => None,
        };
        Ok(Self { arguments, log, database, commit, process })
    }

    /// Kills the consumer after it applies an event but before it acknowledges the event, then restarts it.
    /// This forces at least one redelivery.
    async fn kill_before_acknowledgement(&mut self) -> Result<()> {
        match &mut self.commit {
            Some(commit) => {
                commit.close().await?;
                commit.until_blocked(TIMEOUT).await?;
                // The server has received COMMIT, so the transaction commits even though the client is
                // killed.
                self.process.kill();
                commit.open().await?;
            }
            None => {
                // The file source has no acknowledgements, so a consumer starts at the first line. Once it
                // applies a new event, it has counted the duplicates that the previous kill caused.
                let applied = self.database.number(APPLIED).await?;
                self.until_at_least(APPLIED, applied + 1).await?;
                self.process.kill();
            }
        }
        self.process = start_orders(&self.arguments, &self.log)?;
        Ok(())
    }

    /// Kills the consumer and rolls back its transaction. The `processed_events` row must roll back together
    /// with the balance update, or the redelivered event would be skipped as a duplicate.
    async fn kill_before_commit(&mut self) -> Result<()> {
        let Some(commit) = &mut self.commit else { return Ok(()) };
        commit.close().await?;
        commit.until_blocked(TIMEOUT).await?;
        self.process.kill();
        commit.abort_blocked().await?;
        commit.open().await?;
        self.process = start_orders(&self.arguments, &self.log)?;
        Ok(())
    }

    /// Waits until a query returns at least `expected`.
    async fn until_at_least(&mut self, sql: &str, expected: i64) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let found = self.database.number(sql).await?;
            if found >= expected {
                return Ok(());
            }
            ensure!(
                Instant::now() < end,
                "{sql} returned {found}, expected at least {expected}:\n{}",
                self.process.log()
            );
            sleep(Duration::from_millis(20)).await;
        }
    }
}

fn start_orders(arguments: &[String], log: &Path) -> Result<Relay> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    Relay::start_program(&orders_bin()?, &arguments, log)
}

const APPLIED: &str = "SELECT CAST(coalesce(sum(applied), 0) AS BIGINT) FROM balances";
const DUPLICATES: &str = "SELECT CAST(coalesce(sum(duplicates), 0) AS BIGINT) FROM balances";

/// The mechanism that blocks the relay between delivering and settling.
enum SettleBlocker {
    Postgres(Gate),
    /// The path of the file sink's output.
    Sqlite(PathBuf),
}

/// The order service, a relay, a consumer, and a control consumer that does not deduplicate.
struct Shop {
    fixture: Fixture,
    settle: SettleBlocker,
    service: Relay,
    address: String,
    relay: Relay,
    consumer: Consumer,
    control: Option<Consumer>,
    /// The minimum number of duplicates that a consumer receives because the relay is killed.
    relay_duplicates: i64,
    _directory: TempDir,
}

impl Shop {
    /// Starts all processes. `file` is the file sink's output, which is only used on SQLite.
    async fn open(engine: Engine, transport: Transport, file: PathBuf) -> Result<Self> {
        let config = format!(
            "[queues.default]\nsink = \"broker\"\ndestination = \"{}\"\n\
             [sinks.broker]\n{}\n[sweeper]\ninterval = \"200ms\"\n",
            transport.topic, transport.sink
        );
        let fixture = Fixture::new(engine, config).await?;
        let directory = TempDir::new()?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let arguments = ["serve", "--database", &fixture.url, "--listen", &address].map(str::to_owned);
        let service = start_orders(&arguments, &directory.path().join("service.log"))?;
        let consumer = Consumer::open(engine, &transport, "books", directory.path(), &[]).await?;
        let control = if transport.has_groups {
            let without = ["--without-deduplication"];
            Some(Consumer::open(engine, &transport, "careless", directory.path(), &without).await?)
        } else {
            None
        };
        let settle = match engine {
            Engine::Postgres => SettleBlocker::Postgres(Gate::install(&fixture.url, gate::SETTLE).await?),
            Engine::Sqlite => SettleBlocker::Sqlite(file),
        };
        let port = address.rsplit(':').next().context("the address has no port")?.parse()?;
        wait_for_port(port, TIMEOUT).with_context(|| service.log())?;
        let relay = fixture.relay("relay")?;
        let relay_duplicates = if transport.delivers_duplicates { KILLS } else { 0 };
        Ok(Self {
            fixture,
            settle,
            service,
            address,
            relay,
            consumer,
            control,
            relay_duplicates,
            _directory: directory,
        })
    }

    /// Kills relays and consumers while customers place orders, and then checks the balances.
    async fn run_with_kills(mut self) -> Result<()> {
        let stop = CancellationToken::new();
        let customers = tokio::spawn(place_orders(self.address.clone(), stop.clone()));
        let done = self.kill_all().await;
        stop.cancel();
        let ordered = customers.await?.with_context(|| self.service.log())?;
        done.with_context(|| format!("{}\n{}", self.relay.log(), self.consumer.process.log()))?;
        self.settle_all().await?;
        self.check(&ordered).await
    }

    async fn kill_all(&mut self) -> Result<()> {
        for _ in 0..KILLS {
            self.kill_relay_before_settle().await?;
            self.consumer.kill_before_acknowledgement().await?;
            // On SQLite the control consumer is not killed. The duplicates sent by the relay are enough to
            // corrupt that consumer's balances.
            if let Some(control) = self.control.as_mut().filter(|control| control.commit.is_some()) {
                control.kill_before_acknowledgement().await?;
            }
        }
        self.consumer.kill_before_commit().await
    }

    /// Kills and restarts the relay so that at least one delivered event is delivered again.
    async fn kill_relay_before_settle(&mut self) -> Result<()> {
        match &mut self.settle {
            SettleBlocker::Postgres(settle) => {
                settle.close().await?;
                settle.until_blocked(TIMEOUT).await?;
                self.relay.kill();
                settle.abort_blocked().await?;
                self.fixture.wait_for_sessions_to_end().await?;
                settle.open().await?;
            }
            SettleBlocker::Sqlite(path) => {
                let delivered = hold_settle(&mut self.fixture, path).await;
                self.relay.kill();
                delivered?;
                self.fixture.execute("ROLLBACK").await?;
            }
        }
        // Expire the leases now instead of waiting for them to run out.
        let past = match &self.settle {
            SettleBlocker::Postgres(_) => "'-infinity'",
            SettleBlocker::Sqlite(_) => "0",
        };
        self.fixture.execute(&format!("UPDATE outbox_claims SET lease_until = {past}")).await?;
        self.relay = self.fixture.relay("relay")?;
        // Wait until the sweep has deleted the expired claims. The gate pauses any transaction that deletes a
        // claim, so closing the gate too early could pause the sweep instead of the transaction that settles
        // the next claim.
        let swept = format!("SELECT count(*) FROM outbox_claims WHERE lease_until = {past}");
        self.fixture.until(&swept, 0, TIMEOUT).await
    }

    /// Waits until every event is settled and consumed. Also waits for the consumers to process the expected
    /// duplicates.
    async fn settle_all(&mut self) -> Result<()> {
        let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
        self.fixture.until(unsettled, 0, TIMEOUT).await.with_context(|| self.relay.log())?;
        let orders = self.fixture.number("SELECT count(*) FROM orders").await?;
        self.consumer.until_at_least(APPLIED, orders).await?;
        self.consumer.until_at_least(DUPLICATES, KILLS + self.relay_duplicates).await?;
        if let Some(control) = &mut self.control {
            let redelivered = if control.commit.is_some() { KILLS } else { 0 };
            control.until_at_least(APPLIED, orders + self.relay_duplicates + redelivered).await?;
        }
        Ok(())
    }

    async fn check(&mut self, ordered: &OrderTotals) -> Result<()> {
        let orders: i64 = ordered.values().map(|(orders, _)| orders).sum();
        let database = &mut self.consumer.database;
        let marks = database.number("SELECT count(*) FROM processed_events").await?;
        let duplicates = database.number(DUPLICATES).await?;
        let mut wrong_balances = 0;
        for (account, (_, cents)) in ordered {
            let (status, response) =
                request(&self.address, "GET", &format!("/accounts/{account}"), "").await?;
            ensure!(
                status == 200 && response["total_cents"] == *cents,
                "the service lost an order: {response}"
            );
            let balance = format!("SELECT cents FROM balances WHERE account_id = '{account}'");
            let found = self.consumer.database.number(&balance).await?;
            ensure!(found == *cents, "{account} has {found} cents after orders for {cents}");
            if let Some(control) = &mut self.control {
                wrong_balances += i64::from(control.database.number(&balance).await? != *cents);
            }
        }
        eprintln!(
            "{orders} orders for {} accounts, {marks} marked as processed, {duplicates} duplicates, {wrong_balances} balances wrong without deduplication",
            ordered.len()
        );
        ensure!(marks == orders, "{marks} events are marked as processed after {orders} orders");
        ensure!(
            duplicates >= KILLS + self.relay_duplicates,
            "inconclusive: only {duplicates} duplicates arrived"
        );
        ensure!(
            self.control.is_none() || wrong_balances > 0,
            "inconclusive: all balances are correct even without deduplication"
        );
        Ok(())
    }
}

/// Waits until an event is delivered but not settled. Returns with SQLite's write lock held, which prevents
/// the relay from settling the event.
async fn hold_settle(fixture: &mut Fixture, path: &Path) -> Result<()> {
    // Let the existing events settle first. The file already has those that a killed relay wrote, so they
    // would look delivered as soon as this relay claims them.
    let newest = fixture.number("SELECT coalesce(max(seq), 0) FROM outbox_tasks").await?;
    let unsettled = format!("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL AND seq <= {newest}");
    fixture.until(&unsettled, 0, TIMEOUT).await?;
    let end = Instant::now() + TIMEOUT;
    let file = File::options().create(true).append(true).open(path)?;
    // The file lock stops the relay from writing to the sink's file, so the relay's next claim stays
    // unsettled.
    flock(&file, FlockOperation::LockExclusive)?;
    loop {
        fixture.execute("BEGIN IMMEDIATE").await?;
        if fixture.number("SELECT count(*) FROM outbox_claims").await? > 0 {
            break;
        }
        fixture.execute("ROLLBACK").await?;
        ensure!(Instant::now() < end, "the relay has claimed nothing");
        sleep(Duration::from_millis(5)).await;
    }
    flock(&file, FlockOperation::Unlock)?;
    let claimed = fixture.texts("SELECT id FROM outbox_tasks WHERE status = 'PROCESSING'").await?;
    wait_until("the relay writes a claimed event to the file", TIMEOUT, || {
        let text = fs::read_to_string(path).unwrap_or_default();
        let whole = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
        claimed.iter().any(|id| whole.contains(id.as_str()))
    })
}
