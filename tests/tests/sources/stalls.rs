//! Tests that `why`, `check`, `status`, the console and the metrics report a source whose rows are not copied.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::http::{TOKEN_FILE, free_address, get, scrape};
use outbox_tests::process::Relay;
use serde_json::Value;

use super::kinds::{all_kinds, on_each};
use super::setup::{PASSWORD, Setup, stop, until};

const CODE: &str = "source-stalled";
const NO_READER: &str = "No running process";
const BEHIND: &str = "not shrinking";

/// Returns the reasons that `outbox why` gives for the source and its tenants.
pub(super) async fn reasons(setup: &Setup<'_>) -> Result<Vec<Value>> {
    let output = setup.succeeds(&["why", "--format=json"]).await?;
    let reasons: Vec<Value> = serde_json::from_str(&output).with_context(|| output.clone())?;
    Ok(reasons.into_iter().filter(|reason| reason["code"] == CODE).collect())
}

async fn reason(setup: &Setup<'_>) -> Result<Option<Value>> {
    Ok(reasons(setup).await?.into_iter().next())
}

/// Checks that the commands report a stall with this cause, and returns its title.
async fn commands_report(setup: &Setup<'_>, cause: &str) -> Result<String> {
    let reason = reason(setup).await?.context("`outbox why` reports no stall")?;
    ensure!(reason["text"].to_string().contains(cause), "{reason}");
    ensure!((reason["severity"] == "stopped") == (cause != BEHIND), "{reason}");
    let title = reason["title"].as_str().context("the reason has no title")?;
    // The URL follows, and then a duration that differs between two commands.
    let scheme = setup.kind.dialect("mysql://", "sqlite://", "postgres://");
    let title = title.split(scheme).next().unwrap_or_default().to_owned();
    setup.exits(&["check"], 1, &[&title]).await?;
    setup.exits(&["status"], 0, &[&format!("Source {scheme}"), &format!("warning: {title}")]).await?;
    Ok(title)
}

/// A relay that serves its metrics and the console.
pub(super) struct Monitored {
    pub(super) relay: Relay,
    pub(super) metrics: String,
    console: String,
}

impl Monitored {
    /// Starts the relay, and waits for its first heartbeat.
    pub(super) async fn start(setup: &mut Setup<'_>, name: &str, has_source: bool) -> Result<Self> {
        let (metrics, console) = (free_address()?, free_address()?);
        let (config, log) = setup.store.relay_files(name, &metrics)?;
        let environment = if has_source { &setup.store.environment[..] } else { &[] };
        let relay = Relay::start_with_env(
            &config,
            &[
                "run",
                &format!("--set=console.listen={console}"),
                &format!("--set=console.token_file={TOKEN_FILE}"),
            ],
            &log,
            environment,
        )?;
        let heartbeats = format!("SELECT count(*) FROM outbox_relays WHERE relay = '{name}'");
        until("a heartbeat", async || Ok(setup.store.number(&heartbeats).await? == 1)).await?;
        Ok(Self { relay, metrics, console })
    }

    pub(super) fn gauge(&self, name: &str) -> Option<f64> {
        let metrics = scrape(&self.metrics).ok()?;
        metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    pub(super) async fn until_stalled_tables(&self, expected: f64) -> Result<()> {
        let is_exported = async || {
            tokio::time::sleep(Duration::from_millis(500)).await;
            Ok(self.gauge("outbox_stalled_tables") == Some(expected))
        };
        until(&format!("outbox_stalled_tables {expected}"), is_exported)
            .await
            .with_context(|| self.relay.log())
    }

    /// Waits until the metrics report a stall, and checks that the commands and the console give this cause.
    pub(super) async fn reports(&self, setup: &Setup<'_>, cause: &str) -> Result<()> {
        self.until_stalled_tables(1.0).await?;
        // A heartbeat with the cause may follow up to ten seconds later.
        let has_cause = async || {
            Ok(reason(setup).await?.is_some_and(|reason| reason["text"].to_string().contains(cause)))
        };
        let waited = until(cause, has_cause).await;
        let title = commands_report(setup, cause).await?;
        waited?;
        if cause != BEHIND {
            setup.exits(&["status"], 0, &["stalled"]).await?;
        }
        let is_shown = async || Ok(get(&self.console, "/")?.contains(&title));
        until(&format!("the console to show {title:?}"), is_shown).await
    }
}

pub(super) async fn until_healthy(setup: &Setup<'_>) -> Result<()> {
    let waited = until("the stall to end", async || Ok(reason(setup).await?.is_none())).await;
    let remaining = reason(setup).await?;
    waited.with_context(|| format!("{remaining:?}"))
}

/// Makes heartbeats report a lag of ten minutes for five minutes ago. Otherwise the test would have to wait that long.
async fn pretend_earlier_lag(store: &mut Fixture) -> Result<()> {
    let report = r#"replace(new.report, '"earlier_lag_seconds":null', '"earlier_lag_seconds":600')"#;
    match store.engine() {
        Engine::Postgres => {
            let body = format!("$$ BEGIN new.report = {report}; RETURN new; END $$");
            store
                .execute(&format!("CREATE FUNCTION earlier_lag() RETURNS trigger LANGUAGE plpgsql AS {body}"))
                .await?;
            store.execute("CREATE TRIGGER earlier_lag BEFORE UPDATE ON outbox_relays FOR EACH ROW EXECUTE FUNCTION earlier_lag()").await
        }
        Engine::Sqlite => {
            let body =
                format!("BEGIN UPDATE outbox_relays SET report = {report} WHERE relay = new.relay; END");
            store.execute(&format!("CREATE TRIGGER earlier_lag AFTER UPDATE ON outbox_relays {body}")).await
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    FailureFromTheStart,
    LaterFailure,
    OtherStore,
    OtherSource,
    DeadReader,
    Lag,
}

async fn stall_and_repair(engine: Engine, cause: Cause) -> Result<()> {
    let mut setup = Setup::new(engine, "").await?;
    setup.use_least_privileges().await?;
    let user = setup.database.clone();
    let monitored = match cause {
        Cause::FailureFromTheStart => {
            setup.execute(&format!("ALTER USER {user} IDENTIFIED BY 'other'")).await?;
            let monitored = Monitored::start(&mut setup, "reader", true).await?;
            monitored.reports(&setup, "Access denied").await?;
            setup.execute(&format!("ALTER USER {user} IDENTIFIED BY '{PASSWORD}'")).await?;
            monitored
        }
        Cause::LaterFailure => {
            let monitored = Monitored::start(&mut setup, "reader", true).await?;
            setup.delivers("before", &monitored.relay).await?;
            until_healthy(&setup).await?;
            monitored.until_stalled_tables(0.0).await?;
            setup.execute(&format!("REVOKE UPDATE ON outbox_reader FROM {user}")).await?;
            setup.insert(&[]).await?;
            monitored.reports(&setup, "denied").await?;
            let relays = setup.succeeds(&["relays", "--format=json"]).await?;
            let source = &serde_json::from_str::<Value>(&relays)?[0]["report"]["source"];
            ensure!(source["error"].to_string().contains("denied"), relays);
            setup.execute(&format!("GRANT UPDATE ON outbox_reader TO {user}")).await?;
            monitored
        }
        Cause::OtherStore => {
            let other_store = setup.empty_store().await?;
            let other = other_store.relay("relay-of-another-store")?;
            setup.delivers("before", &other).await?;
            setup.until_empty(&other).await?;
            // The other store gets this row, although the new reader sees it first.
            setup.pause(&other).await?;
            let monitored = Monitored::start(&mut setup, "reader", true).await?;
            setup.execute("UPDATE outbox_reader SET lease_until = '2000-01-01'").await?;
            setup.insert(&[]).await?;
            monitored.relay.wait_for_log("another store", HANG_TIMEOUT).await?;
            other.resume();
            setup.until_empty(&other).await?;
            monitored.reports(&setup, "relay-of-another-store").await?;
            assert_eq!(setup.stored("TRUE").await?, 0);
            stop(other).await?;
            monitored
        }
        Cause::OtherSource => {
            let mut other = Setup::new(engine, "").await?;
            let url = other.sources[0].url.clone();
            let monitored = Monitored::start(&mut setup, "reader", true).await?;
            let own_environment = setup.store.environment.clone();
            setup.set_url(url);
            let relay = setup.store.relay("relay-of-another-source")?;
            setup.store.environment = own_environment;
            let has_cause = async || {
                tokio::try_join!(setup.insert(&[]), other.insert(&[]))?;
                Ok(reason(&setup)
                    .await?
                    .is_some_and(|reason| reason.to_string().contains("the same source.url")))
            };
            until("the cause", has_cause).await?;
            stop(relay).await?;
            monitored
        }
        Cause::DeadReader => {
            // This relay and the commands know of the source only from the reader's heartbeat.
            let monitored = Monitored::start(&mut setup, "bystander", false).await?;
            let mut reader = Monitored::start(&mut setup, "reader", true).await?.relay;
            setup.delivers("before", &reader).await?;
            until_healthy(&setup).await?;
            reader.kill();
            let environment = std::mem::take(&mut setup.store.environment);
            monitored.reports(&setup, NO_READER).await?;
            setup.store.environment = environment;
            monitored
        }
        Cause::Lag => {
            // These events do not finish, so each batch takes a whole poll interval.
            setup.set("OUTBOX_SOURCE__POLL_INTERVAL", "10s".to_owned());
            setup.insert_many("default", 15_000, "n").await?;
            setup
                .execute("UPDATE outbox_tasks SET inserted_us = inserted_us - 3600e6, delay_seconds = 86400")
                .await?;
            pretend_earlier_lag(&mut setup.store).await?;
            let monitored = Monitored::start(&mut setup, "reader", true).await?;
            monitored.reports(&setup, BEHIND).await?;
            ensure!(monitored.gauge("outbox_source_lag_seconds") >= Some(3600.0));
            setup.execute("TRUNCATE outbox_tasks").await?;
            monitored
        }
    };
    let _successor =
        matches!(cause, Cause::DeadReader).then(|| setup.store.relay("successor")).transpose()?;
    setup.delivers("after", &monitored.relay).await?;
    until_healthy(&setup).await?;
    monitored.until_stalled_tables(0.0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_cause_of_a_stall_is_reported_until_it_is_repaired() -> Result<()> {
    // Most causes take 30 seconds to count as a stall, so all cases run at once.
    on_both_engines(async |engine| {
        let causes = [
            Cause::FailureFromTheStart,
            Cause::LaterFailure,
            Cause::OtherStore,
            Cause::OtherSource,
            Cause::DeadReader,
            Cause::Lag,
        ];
        let cases =
            causes.map(async |cause| stall_and_repair(engine, cause).await.context(format!("{cause:?}")));
        try_join_all(cases).await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_has_never_been_read_is_stalled_at_once() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.insert(&[]).await?;
        commands_report(&setup, NO_READER).await?;

        setup.store.environment.clear();
        ensure!(reason(&setup).await?.is_none(), "a store without a source must not change");
        Ok(())
    })
    .await
}
