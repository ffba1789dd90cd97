//! Tests recovery from an incident, through both the CLI and the web console.
//!
//! Of 10,000 events, 300 become dead letters with three different errors. The operator then retries dead
//! letters, discards some and undoes the discard.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_tests::browser::Browser;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{TOKEN_FILE, free_address};
use outbox_tests::process::Relay;
use serde_json::Value;
use thirtyfour::prelude::*;

use super::driver::Console;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
const DELIVERED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
const FAILED: &str = "SELECT count(*) FROM outbox_tasks WHERE failed_at IS NOT NULL";

/// Each of these three event types makes up 1% of the events, and is rejected until the receiver is fixed.
const LARGE: &str = "Large";
const STRANGE: &str = "Strange<b>&\"'";
const STALE: &str = "Stale";

/// A running relay with 300 dead letters, and a flag that makes the receiver accept all events.
struct Incident {
    fixture: Fixture,
    sink: Controller,
    is_fixed: Arc<AtomicBool>,
    relay: Relay,
}

impl Incident {
    async fn begin(engine: Engine, console_config: &str) -> Result<Self> {
        let is_fixed = Arc::new(AtomicBool::new(false));
        let fixed = Arc::clone(&is_fixed);
        let respond = move |delivery: &Delivery| match delivery.event_type.as_deref() {
            _ if fixed.load(Ordering::Relaxed) => Reply::Ack,
            Some(LARGE) => Reply::Reject(format!("message of {} bytes is too large", 1000 + delivery.seq)),
            Some(STRANGE) => Reply::Reject("no such customer <i>".to_owned()),
            Some(STALE) => Reply::Reject("422 Unprocessable Entity".to_owned()),
            _ => Reply::Ack,
        };
        let sink = Controller::bind(respond).await?;
        let config = format!(
            "[queues.default]\nsink = \"scripted\"\non_failed = \"skip\"\n{console_config}\n\
             [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
            sink.address()
        );
        let mut fixture = Fixture::new(engine, config).await?;
        let strange = STRANGE.replace('\'', "''");
        fixture
            .execute(&format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type)
                 WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 9999)
                 SELECT 'Order', CAST(n % 73 AS text),
                   CASE n % 100 WHEN 3 THEN '{LARGE}' WHEN 5 THEN '{strange}' WHEN 7 THEN '{STALE}' ELSE 'Fine' END
                 FROM numbers"
            ))
            .await?;
        let relay = fixture.relay("relay")?;
        let mut incident = Self { fixture, sink, is_fixed, relay };
        incident.until(FAILED, 300).await?;
        incident.until(DELIVERED, 9700).await?;
        Ok(incident)
    }

    async fn until(&mut self, sql: &str, expected: i64) -> Result<()> {
        self.fixture.until(sql, expected, DELIVERY_TIMEOUT).await.with_context(|| self.relay.log())
    }

    fn fix_receiver(&self) {
        self.is_fixed.store(true, Ordering::Relaxed);
    }

    /// Checks that each event was delivered once, in order within its key and event type. Order across types
    /// is not checked, because retried dead letters arrive after the other events.
    fn check_order(&self) -> Result<()> {
        let delivered = self.sink.delivered();
        ensure!(delivered.len() == 10_000, "{} deliveries", delivered.len());
        let mut last: HashMap<(&str, Option<&str>), i64> = HashMap::new();
        for delivery in &delivered {
            let kind = (delivery.aggregate_id.as_str(), delivery.event_type.as_deref());
            let before = last.insert(kind, delivery.seq);
            ensure!(before.is_none_or(|before| before < delivery.seq), "{kind:?} out of order");
        }
        Ok(())
    }
}

fn json(text: &str) -> Result<Value> {
    serde_json::from_str(text).with_context(|| text.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_are_resolved_with_the_cli() -> Result<()> {
    let mut incident = Incident::begin(Engine::Postgres, "").await?;
    let groups = json(&incident.fixture.outbox(&["failed", "groups", "--format", "json"])?)?;
    let found: Vec<_> =
        groups.as_array().context("expected a JSON array")?.iter().map(|group| &group["count"]).collect();
    ensure!(found == [100, 100, 100], "{groups}");
    ensure!(incident.fixture.outbox_fails(&["check"])?.contains("300 failed events"));

    incident.fix_receiver();
    let large = ["failed", "retry", "--type", LARGE, "--error", "is too large"];
    ensure!(
        incident.fixture.outbox(&[&large[..], &["--dry-run"]].concat())?.contains("Would retry 100 events")
    );
    ensure!(incident.fixture.outbox(&large)?.contains("Queued 100 events for retry"));
    incident.until(DELIVERED, 9800).await?;

    incident.fixture.outbox(&["failed", "discard", "--type", STRANGE])?;
    incident.until(FAILED, 100).await?;
    let actions = json(&incident.fixture.outbox(&["actions", "--format", "json"])?)?;
    ensure!(actions[0]["what"] == "discard" && actions[0]["events"] == 100, "{actions}");
    incident.fixture.outbox(&["actions", "undo", &actions[0]["no"].to_string()])?;
    incident.until(FAILED, 200).await?;

    incident.fixture.outbox(&["failed", "retry", "--all"])?;
    incident.until(DELIVERED, 10_000).await?;
    incident.check_order()?;
    incident.fixture.outbox(&["check"]).map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_are_resolved_in_the_web_console() -> Result<()> {
    let address = free_address()?;
    let console_config =
        format!("[console]\ntoken_file = {TOKEN_FILE:?}\nlisten = \"{address}\"\nactions = true\n");
    let mut incident = Incident::begin(Engine::Postgres, &console_config).await?;
    let browser = Browser::start(1280, 1000)?;
    let console = Console::sign_in(&browser, address).await?;
    let result = resolve_in_console(&mut incident, &console).await;
    console.driver.clone().quit().await?;
    result
}

async fn resolve_in_console(incident: &mut Incident, console: &Console) -> Result<()> {
    console.visit("/").await?;
    // Dead letters alone make the headline amber.
    console.driver.query(By::Css("#answer > svg.warn")).first().await?;
    console.click_in("nav", "Failed 300").await?;
    ensure!(console.driver.find_all(By::Css(".group")).await?.len() == 3);
    ensure!(
        console.evaluate("return document.querySelectorAll('.what b, .what i').length").await? == 0,
        "event data was not HTML-escaped"
    );

    incident.fix_receiver();
    let group = console.open_group(LARGE).await?;
    console.click_in(&group, "Retry these 100").await?;
    console.wait_for_heading("Retry 100 events?").await?;
    console.click("Retry 100 events").await?;
    console.wait_for_heading("Queued 100 events for retry.").await?;
    incident.until(DELIVERED, 9800).await?;

    console.visit("/failures").await?;
    let group = console.open_group(STRANGE).await?;
    console.click_in(&group, "Discard these 100").await?;
    console.wait_for_heading("Discard 100 events?").await?;
    console.click("Discard 100 events").await?;
    console.wait_for_heading("Discarded 100 events.").await?;
    incident.until(FAILED, 100).await?;
    console.click("Undo").await?;
    console.wait_for_heading("Undo action 2?").await?;
    console.click("Undo action 2").await?;
    incident.until(FAILED, 200).await?;

    // Open the search with its keyboard shortcut, and retry the remaining events from there. The confirmation
    // page shows how many events match.
    console.visit("/").await?;
    console.type_text("/").await?;
    console.type_text(&format!("{STALE}\u{e007}")).await?;
    console.wait_for_heading("100 events found.").await?;
    console.click("Retry failed events").await?;
    console.wait_for_heading("Retry 100 events?").await?;
    console.click("Retry 100 events").await?;
    incident.until(DELIVERED, 9900).await?;
    console.visit("/ask?what=retry&queue=default").await?;
    console.click("Retry 100 events").await?;
    incident.until(DELIVERED, 10_000).await?;
    incident.check_order()?;

    // The overview refreshes automatically.
    console.visit("/").await?;
    console.wait_for_heading("No delivery problems found.").await?;
    fits_a_phone(console).await
}

/// Checks that the main pages fit a phone screen without horizontal scrolling.
async fn fits_a_phone(console: &Console) -> Result<()> {
    console.driver.set_window_rect(0, 0, 500, 900).await?;
    for page in ["/", "/failures", "/relays", "/events"] {
        console.visit(page).await?;
        let beyond = console.evaluate("return document.documentElement.scrollWidth - innerWidth").await?;
        ensure!(beyond.as_i64().is_some_and(|beyond| beyond <= 0), "{page} is {beyond} px too wide");
    }
    Ok(())
}
