//! An operator who overrides the limits of a queue while other faults occur.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Fixture;
use outbox_tests::process::{Relay, outbox_bin};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use uuid::Uuid;

use super::settings::Settings;

/// A limit that no run reaches.
const HIGH_LIMIT: u32 = 100_000;

/// Runs `outbox limit` without the proxy, and remembers the override that must be in force.
pub(crate) struct Operator {
    queue: &'static str,
    settings: Settings,
    url: String,
    environment: Vec<(&'static str, String)>,
    log: PathBuf,
    /// The overrides of `max_in_flight` and of the rate per second.
    overridden: Option<(u32, u32)>,
}

impl Operator {
    pub(crate) fn new(fixture: &Fixture, queue: &'static str, settings: &Settings) -> Self {
        let (url, environment) = (fixture.url.clone(), fixture.environment.clone());
        Self {
            queue,
            settings: settings.clone(),
            url,
            environment,
            log: fixture.path("limit"),
            overridden: None,
        }
    }

    /// Throttles the queue for `duration`, and then raises its limits to at least the configured ones. That override stays
    /// through the following faults, and the next call removes it.
    pub(super) async fn throttle(&mut self, duration: Duration) -> Result<()> {
        if self.overridden.is_some() {
            self.reset().await?;
        }
        self.set(1, 2).await?;
        sleep(duration).await;
        self.check_override().await?;
        let Settings { max_in_flight, rate_per_second, .. } = self.settings;
        self.set(max_in_flight.unwrap_or(HIGH_LIMIT), rate_per_second.map_or(HIGH_LIMIT, |rate| rate * 2))
            .await
    }

    /// Checks that the last override has survived, and that removing it restores the configured limits.
    pub(crate) async fn reset(&mut self) -> Result<()> {
        self.check_override().await?;
        self.overridden = None;
        let Settings { max_in_flight, rate_per_second, rate_burst, .. } = self.settings;
        let expected = json!([max_in_flight, rate_per_second.map(per_second), rate_burst]);
        let found = self.run(&["--reset"]).await?;
        let limits = json!([found["max_in_flight"], found["rate_limit"], found["rate_burst"]]);
        ensure!(limits == expected, "expected {expected} after a reset, but found {found}");
        Ok(())
    }

    async fn set(&mut self, max_in_flight: u32, rate: u32) -> Result<()> {
        self.overridden = Some((max_in_flight, rate));
        self.run(&["--max-in-flight", &max_in_flight.to_string(), "--rate", &per_second(rate)])
            .await
            .map(drop)
    }

    async fn check_override(&self) -> Result<()> {
        let (found, expected) =
            (self.run(&[]).await?, self.overridden.map(|(max, rate)| json!([max, per_second(rate)])));
        let limits =
            found["override"].is_object().then(|| json!([found["max_in_flight"], found["rate_limit"]]));
        ensure!(limits == expected, "expected the override {expected:?}, but found {found}");
        Ok(())
    }

    async fn run(&self, options: &[&str]) -> Result<Value> {
        let url = format!("--set=store.url={}", self.url);
        let mut arguments = vec!["--config=/dev/null", &url, "limit", self.queue, "--format=json"];
        arguments.extend(options);
        // A suspended relay can hold the write lock.
        arguments.extend(self.url.starts_with("sqlite").then_some("--set=store.sqlite.busy_timeout=1h"));
        let log = self.log.with_extension(Uuid::now_v7().to_string());
        let mut command = Relay::start_program_with_env(&outbox_bin()?, &arguments, &log, &self.environment)?;
        // Blocking this task would also block the fault that resumes such a relay.
        let (status, output) = spawn_blocking(move || (command.wait(HANG_TIMEOUT), command.log())).await?;
        ensure!(status?.success(), "outbox limit {options:?}: {output}");
        output.lines().find_map(|line| serde_json::from_str(line).ok()).with_context(|| output.clone())
    }
}

fn per_second(rate: u32) -> String {
    format!("{rate}/s")
}
