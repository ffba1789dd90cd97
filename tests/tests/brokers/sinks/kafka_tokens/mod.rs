//! Tests the Kafka sink's token logins. The tests share one broker, and each has its own topic and principal.

mod command;
mod msk;

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::Directory;
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{free_address, get};
use outbox_tests::process::{Relay, wait_until};
use tokio::sync::OnceCell;

use super::kafka::Cluster;
use super::{Broker, tls};

const TIMEOUT: Duration = Duration::from_secs(180);
const KEYS: [&str; 3] = ["a", "b", "c"];

/// A database whose sink creates its own topic on the shared broker.
struct Scenario {
    cluster: &'static Cluster,
    fixture: Fixture,
    topic: &'static str,
    /// The address of the relay's health checks.
    address: String,
}

impl Scenario {
    /// `login` is appended to the sink's options. `HOME` is the fixture's directory.
    async fn new(topic: &'static str, login: &str) -> Result<Self> {
        static SHARED: OnceCell<(Cluster, Directory)> = OnceCell::const_new();
        let start = || async {
            let files = Directory::new("outbox-kafka-tokens")?;
            make_certificates(files.path())?;
            anyhow::Ok((Cluster::of(Kafka::start_with_tokens(files.path())?), files))
        };
        let (cluster, files) = SHARED.get_or_try_init(start).await?;
        let configuration = format!(
            r#"
            [queues.default]
            sink = "broker"
            destination = "{topic}"
            [sinks.broker]
            type = "kafka"
            brokers = "{}"
            tls = true
            ca_file = "{}"
            create = true
            {login}
            "#,
            cluster.private_kafka().token_broker().context("no token listener")?,
            files.path().join("ca.crt").display()
        );
        let mut fixture = Fixture::new(Engine::Sqlite, configuration).await?;
        let home = fixture.path("").display().to_string();
        // The verbose log gives a leaked secret the chance to appear.
        fixture.environment.extend([("HOME", home), ("RUST_LOG", "info,outbox_sinks=trace".to_owned())]);
        Ok(Self { cluster, fixture, topic, address: free_address()? })
    }

    /// Replaces a file atomically, and returns its path.
    fn write(&self, name: &str, text: &str) -> Result<String> {
        let (staged, path) = (self.fixture.path("staged"), self.fixture.path(name));
        fs::write(&staged, text)?;
        fs::rename(staged, &path)?;
        Ok(path.display().to_string())
    }

    fn relay(&self) -> Result<Relay> {
        self.fixture.relay_listening("relay", &self.address)
    }

    /// Returns the expiry and extensions of each distinct token with which `principal` has logged in.
    fn logins(&self, principal: &str) -> BTreeSet<String> {
        let (log, prefix) = (self.cluster.private_kafka().log(0), format!("login {principal} "));
        log.lines().filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned).collect()
    }

    fn until_readiness(&self, relay: &Relay, text: &str) -> Result<()> {
        let readiness = || get(&self.address, "/readyz").unwrap_or_default();
        wait_until(text, TIMEOUT, || readiness().contains(text))
            .with_context(|| format!("{}\n{}", readiness(), relay.log()))
    }

    /// Waits until `/readyz` and `outbox why` report a failed login with this cause.
    fn until_reported(&self, relay: &Relay, cause: &str) -> Result<()> {
        self.until_readiness(relay, cause)?;
        let why = || {
            let text = self.fixture.outbox(&["why"]).unwrap_or_else(|error| error.to_string());
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        let is_reported = |text: String| text.contains("authentication to sink") && text.contains(cause);
        wait_until(cause, TIMEOUT, || is_reported(why())).with_context(why)
    }

    async fn enqueue(&mut self) -> Result<()> {
        for key in KEYS {
            self.fixture.insert(key, 2).await?;
        }
        Ok(())
    }

    async fn enqueue_until(&mut self, relay: &Relay, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let started = Instant::now();
        while !is_done(self) {
            ensure!(started.elapsed() < TIMEOUT, "timed out: {}", relay.log());
            self.enqueue().await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        self.enqueue().await
    }

    async fn until_delivered(&mut self, relay: &Relay) -> Result<()> {
        let waiting = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'";
        self.fixture.until(waiting, 0, TIMEOUT).await.with_context(|| relay.log())
    }

    /// Checks that every event arrives in order without using an attempt, and that no secret is logged.
    async fn verify(&mut self, relay: &Relay) -> Result<()> {
        self.until_delivered(relay).await?;
        ensure!(self.fixture.number(tls::FAILED_OR_RETRIED).await? == 0, "an attempt was used");
        let mut received = self.cluster.consume(self.topic).await?;
        received.sort_by_key(|message| message.key.clone());
        let mut seen = HashSet::new();
        let ids = received.iter().map(|message| message.headers["outbox-id"].clone());
        let first_copies: Vec<_> = ids.filter(|id| seen.insert(id.clone())).collect();
        let expected = self.fixture.texts("SELECT id FROM outbox_tasks ORDER BY aggregate_id, seq").await?;
        ensure!(first_copies == expected, "events were lost or reordered");
        check_no_secret(&relay.log())
    }
}

/// Looks for the secret key, and for the text with which a JSON Web Token or an MSK token starts.
fn check_no_secret(output: &str) -> Result<()> {
    ensure!(!["hunter2", "eyJhbGci", "aHR0cHM6"].iter().any(|secret| output.contains(secret)), "{output}");
    Ok(())
}
