//! A night's work, by commands and by the page: of 10,000 events 300 fail in three ways, and each way ends as the operator wants.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_tests::browser::Browser;
use outbox_tests::process::Relay;
use serde_json::Value;
use thirtyfour::prelude::*;

use crate::fixture::{Engine, Stage};
use crate::zombie::free_address;

const LONG: Duration = Duration::from_secs(120);
const SOON: Duration = Duration::from_secs(60);
const DELIVERED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
const FAILED: &str = "SELECT count(*) FROM outbox_tasks WHERE failed_at IS NOT NULL";

/// Of a hundred events one of each of these types fails until the receiver is mended.
const LARGE: &str = "Large";
const STRANGE: &str = "Strange<b>&\"'";
const STALE: &str = "Stale";

/// A relay in trouble, and the receiver's switch.
struct Night {
    stage: Stage,
    sink: Controller,
    is_mended: Arc<AtomicBool>,
    relay: Relay,
}

impl Night {
    async fn begin(engine: Engine, console: &str) -> Result<Self> {
        let is_mended = Arc::new(AtomicBool::new(false));
        let mended = Arc::clone(&is_mended);
        let answer = move |delivery: &Delivery| match delivery.event_type.as_deref() {
            _ if mended.load(Ordering::Relaxed) => Reply::Ack,
            Some(LARGE) => Reply::Reject(format!("message of {} bytes is too large", 1000 + delivery.seq)),
            Some(STRANGE) => Reply::Reject("no such customer <i>".to_owned()),
            Some(STALE) => Reply::Reject("422 Unprocessable Entity".to_owned()),
            _ => Reply::Ack,
        };
        let sink = Controller::bind(answer).await?;
        let play = format!(
            "[queues.default]\nsink = \"scripted\"\n{console}\n\
             [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
            sink.address()
        );
        let mut stage = Stage::set(engine, play).await?;
        let strange = STRANGE.replace('\'', "''");
        stage
            .execute(&format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type)
                 WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 9999)
                 SELECT 'Order', CAST(n % 73 AS text),
                   CASE n % 100 WHEN 3 THEN '{LARGE}' WHEN 5 THEN '{strange}' WHEN 7 THEN '{STALE}' ELSE 'Fine' END
                 FROM numbers"
            ))
            .await?;
        let relay = stage.relay("relay")?;
        let mut night = Self { stage, sink, is_mended, relay };
        night.until(FAILED, 300).await?;
        night.until(DELIVERED, 9700).await?;
        Ok(night)
    }

    async fn until(&mut self, sql: &str, wanted: i64) -> Result<()> {
        self.stage.until(sql, wanted, LONG).await.with_context(|| self.relay.log())
    }

    fn mend(&self) {
        self.is_mended.store(true, Ordering::Relaxed);
    }

    /// Each event was delivered once, and of each key and kind in order: what failed came after what did not.
    fn is_in_order(&self) -> Result<()> {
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
async fn three_hundred_failures_are_seen_to_on_postgres() -> Result<()> {
    by_commands(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hundred_failures_are_seen_to_on_sqlite() -> Result<()> {
    by_commands(Engine::Sqlite).await
}

async fn by_commands(engine: Engine) -> Result<()> {
    let mut night = Night::begin(engine, "").await?;
    let groups = json(&night.stage.outbox(&["failed", "groups", "--format", "json"])?)?;
    let found: Vec<_> = groups.as_array().context("a list")?.iter().map(|group| &group["count"]).collect();
    ensure!(found == [100, 100, 100], "{groups}");
    ensure!(night.stage.outbox_finds(&["check"])?.contains("300 FAILED events"));

    night.mend();
    let large = ["failed", "retry", "--type", LARGE, "--error", "is too large"];
    ensure!(night.stage.outbox(&[&large[..], &["--dry-run"]].concat())?.contains("100 would be put back"));
    ensure!(night.stage.outbox(&large)?.contains("100 put back"));
    night.until(DELIVERED, 9800).await?;

    night.stage.outbox(&["failed", "discard", "--type", STRANGE])?;
    night.until(FAILED, 100).await?;
    let actions = json(&night.stage.outbox(&["actions", "--format", "json"])?)?;
    ensure!(actions[0]["what"] == "discard" && actions[0]["events"] == 100, "{actions}");
    night.stage.outbox(&["actions", "undo", &actions[0]["no"].to_string()])?;
    night.until(FAILED, 200).await?;

    night.stage.outbox(&["failed", "retry", "--all"])?;
    night.until(DELIVERED, 10_000).await?;
    night.is_in_order()?;
    night.stage.outbox(&["check"]).map(|_| ())
}

/// One browser, as wide as this.
async fn open(browser: &Browser) -> Result<WebDriver> {
    let mut capabilities = DesiredCapabilities::chrome();
    for argument in &browser.arguments {
        capabilities.add_arg(argument)?;
    }
    Ok(WebDriver::new(&browser.driver, capabilities).await?)
}

/// A page as its reader sees it.
struct Reader {
    driver: WebDriver,
    address: String,
}

impl Reader {
    async fn goes_to(&self, page: &str) -> Result<()> {
        Ok(self.driver.goto(format!("http://{}{page}", self.address)).await?)
    }

    /// Waits for a page that begins with this sentence.
    async fn reads(&self, sentence: &str) -> Result<()> {
        let end = tokio::time::Instant::now() + SOON;
        loop {
            let headline = match self.driver.find(By::Css("h1")).await {
                Ok(headline) => headline.text().await.unwrap_or_default(),
                Err(_) => String::new(),
            };
            if headline == sentence {
                return Ok(());
            }
            ensure!(tokio::time::Instant::now() < end, "the page says {headline:?} and not {sentence:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Presses the button with this label, or follows the link.
    async fn presses(&self, label: &str) -> Result<()> {
        self.presses_in("main", label).await
    }

    /// The same in a part of the page. A page that refreshes under the finger is looked at again.
    async fn presses_in(&self, part: &str, label: &str) -> Result<()> {
        let path = format!(".//*[self::button or self::a or self::summary][normalize-space()='{label}']");
        for _ in 0..5 {
            let part = self.driver.find(By::Css(part)).await?;
            for button in part.find_all(By::XPath(path.as_str())).await? {
                if button.is_displayed().await.unwrap_or_default() && button.click().await.is_ok() {
                    return Ok(());
                }
            }
        }
        anyhow::bail!("no button {label:?} in:\n{}", self.driver.find(By::Css("main")).await?.text().await?)
    }

    /// Opens the group of a type, and says where it is.
    async fn opens_group(&self, event_type: &str) -> Result<String> {
        for group in self.driver.find_all(By::Css(".group")).await? {
            let summary = group.find(By::Css("summary")).await?;
            if !summary.text().await?.contains(event_type) {
                continue;
            }
            if group.attr("open").await?.is_none() {
                summary.click().await?;
            }
            return Ok(format!("#{}", group.attr("id").await?.context("a group has an id")?));
        }
        anyhow::bail!("no group of {event_type}")
    }

    async fn evaluates(&self, script: &str) -> Result<Value> {
        Ok(self.driver.execute(script, Vec::new()).await?.json().clone())
    }

    async fn types(&self, text: &str) -> Result<()> {
        Ok(self.driver.active_element().await?.send_keys(text).await?)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hundred_failures_are_seen_to_on_the_page() -> Result<()> {
    let address = free_address()?;
    let console = format!("[console]\nlisten = \"{address}\"\nactions = true\n");
    let mut night = Night::begin(Engine::Postgres, &console).await?;
    let browser = Browser::start(1280, 1000)?;
    let reader = Reader { driver: open(&browser).await?, address };
    let seen = by_page(&mut night, &reader).await;
    reader.driver.clone().quit().await?;
    seen
}

async fn by_page(night: &mut Night, reader: &Reader) -> Result<()> {
    reader.goes_to("/").await?;
    reader.reads("300 events failed. All others are delivered.").await?;
    reader.presses_in("nav", "Failed 300").await?;
    ensure!(reader.driver.find_all(By::Css(".group")).await?.len() == 3);
    ensure!(
        reader.evaluates("return document.querySelectorAll('.what b, .what i').length").await? == 0,
        "users' text is text"
    );

    night.mend();
    let group = reader.opens_group(LARGE).await?;
    reader.presses_in(&group, "Retry these 100").await?;
    reader.presses_in(&group, "Retry 100 events").await?;
    reader.reads("Done: retry, 100 events.").await?;
    night.until(DELIVERED, 9800).await?;

    reader.goes_to("/failures").await?;
    let group = reader.opens_group(STRANGE).await?;
    reader.presses_in(&group, "Discard these 100").await?;
    reader.presses_in(&group, "Discard 100 events").await?;
    night.until(FAILED, 100).await?;
    reader.presses("Take it back").await?;
    night.until(FAILED, 200).await?;

    // The rest by the search, whose question says how many are meant; and by keyboard alone.
    reader.goes_to("/").await?;
    reader.types("/").await?;
    reader.types(&format!("{STALE}\u{e007}")).await?;
    reader.reads("100 events found.").await?;
    reader.presses("Retry the failed ones").await?;
    reader.reads("Retry: 100 events?").await?;
    reader.presses("Retry: 100 events").await?;
    night.until(DELIVERED, 9900).await?;
    reader.goes_to("/ask?what=retry&queue=default").await?;
    reader.presses("Retry: 100 events").await?;
    night.until(DELIVERED, 10_000).await?;
    night.is_in_order()?;

    // It refreshes by itself.
    reader.goes_to("/").await?;
    reader.reads("Everything is delivered.").await?;
    fits_a_phone(reader).await
}

/// Nothing is wider than a phone.
async fn fits_a_phone(reader: &Reader) -> Result<()> {
    reader.driver.set_window_rect(0, 0, 500, 900).await?;
    for page in ["/", "/failures", "/relays", "/events"] {
        reader.goes_to(page).await?;
        let beyond = reader.evaluates("return document.documentElement.scrollWidth - innerWidth").await?;
        ensure!(beyond.as_i64().is_some_and(|beyond| beyond <= 0), "{page} is {beyond} too wide");
    }
    Ok(())
}
