//! Tests cron schedules with real processes, and with a database clock that the tests control.

mod edits;
mod failed_runs;
mod failover;
mod random_changes;

use std::time::Duration;

use anyhow::{Context, Result};
use outbox_tests::postgres::{Options, Postgres};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::faults::clock::Clock;
use crate::fixture::{Engine, Fixture};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A database whose clock can be set.
struct Site {
    fixture: Fixture,
    clock: Clock,
    _server: Option<Postgres>,
}

impl Site {
    async fn new(engine: Engine, config: &str) -> Result<Self> {
        let (clock, config) = (Clock::new()?, config.to_owned());
        let environment = clock.environment(engine)?;
        if engine == Engine::Sqlite {
            let mut fixture = Fixture::new(engine, config).await?;
            fixture.environment = environment;
            return Ok(Self { fixture, clock, _server: None });
        }
        let server =
            Postgres::start_with_env(Options { fsync: false, ..Options::installed()? }, &environment)?;
        let fixture = Fixture::with_url(engine, server.url("postgres"), config).await?;
        Ok(Self { fixture, clock, _server: Some(server) })
    }

    /// Runs a command at a time such as `01-10T06:00` in 2031, with `--set` for each of `settings`.
    fn outbox_at(&self, time: &str, settings: &[String], command: &[&str]) -> Result<String> {
        self.clock.set(OffsetDateTime::parse(&format!("2031-{time}:02Z"), &Rfc3339)?)?;
        let flags = settings.iter().flat_map(|setting| ["--set", setting]);
        self.fixture.outbox(&flags.chain(command.iter().copied()).collect::<Vec<_>>())
    }
}

/// Returns the settings of the schedule `name`, whose queue is `ticks`.
fn schedule(name: &str, settings: &[&str]) -> Vec<String> {
    ["queue=ticks"].iter().chain(settings).map(|setting| format!("schedules.{name}.{setting}")).collect()
}

/// Returns the tick in an event's headers.
fn tick_of(headers: &str) -> Result<OffsetDateTime> {
    let headers: serde_json::Value = serde_json::from_str(headers)?;
    Ok(OffsetDateTime::parse(headers["scheduled-at"].as_str().context("the header is missing")?, &Rfc3339)?)
}

/// Formats a tick as [`Site::outbox_at`] takes it.
fn short(tick: OffsetDateTime) -> String {
    format!("{:02}-{:02}T{:02}:{:02}", u8::from(tick.month()), tick.day(), tick.hour(), tick.minute())
}
