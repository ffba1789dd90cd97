//! Runs cron schedules in real processes, with a database clock that the test controls.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::HANG_TIMEOUT;
use crate::clock::Clock;
use crate::fixture::{Engine, Fixture};
use crate::postgres::{Options, Postgres};

/// A database whose clock can be set.
pub struct Site {
    pub fixture: Fixture,
    pub clock: Clock,
    _server: Option<Postgres>,
}

impl Site {
    pub async fn new(engine: Engine, config: &str) -> Result<Self> {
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
    pub fn outbox_at(&self, time: &str, settings: &[String], command: &[&str]) -> Result<String> {
        self.clock.set(OffsetDateTime::parse(&format!("2031-{time}:02Z"), &Rfc3339)?)?;
        let flags = settings.iter().flat_map(|setting| ["--set", setting]);
        self.fixture.outbox(&flags.chain(command.iter().copied()).collect::<Vec<_>>())
    }
}

/// Returns the settings of the schedule `name`, whose queue is `ticks`.
pub fn schedule(name: &str, settings: &[&str]) -> Vec<String> {
    ["queue=ticks"].iter().chain(settings).map(|setting| format!("schedules.{name}.{setting}")).collect()
}

/// Returns the tick in an event's headers.
pub fn tick_of(headers: &str) -> Result<OffsetDateTime> {
    let headers: serde_json::Value = serde_json::from_str(headers)?;
    Ok(OffsetDateTime::parse(headers["scheduled-at"].as_str().context("the header is missing")?, &Rfc3339)?)
}

/// Formats a tick as [`Site::outbox_at`] takes it.
pub fn short(tick: OffsetDateTime) -> String {
    format!("{:02}-{:02}T{:02}:{:02}", u8::from(tick.month()), tick.day(), tick.hour(), tick.minute())
}

pub const EVERY_SECOND: &str =
    "[schedules.tick]\ncron = \"* * * * * *\"\nqueue = \"ticks\"\nmissed = \"all\"\n";

/// Returns the Unix time of each enqueued tick, in the order of insertion.
async fn ticks(fixture: &mut Fixture) -> Result<Vec<i64>> {
    let headers = fixture.texts("SELECT CAST(headers AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
    headers.iter().map(|headers| Ok(tick_of(headers)?.unix_timestamp())).collect()
}

/// Waits for a tick that is not due yet, and then checks that no tick is missing, repeated, early or out of order.
pub async fn expect_every_tick(fixture: &mut Fixture) -> Result<()> {
    let (start, now) = (tokio::time::Instant::now(), || OffsetDateTime::now_utc().unix_timestamp());
    let wanted = now() + 1;
    loop {
        let ticks = ticks(fixture).await?;
        ensure!(ticks.is_sorted_by(|a, b| a + 1 == *b) && ticks.last() <= Some(&now()), "{ticks:?}");
        if ticks.last() >= Some(&wanted) {
            return Ok(());
        }
        ensure!(start.elapsed() < HANG_TIMEOUT, "the schedule has stopped: {ticks:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
