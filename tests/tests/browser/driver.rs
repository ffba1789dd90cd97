//! Drives the web console through a browser.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::browser::Browser;
use outbox_tests::http::TOKEN;
use serde_json::{Value, json};
use thirtyfour::prelude::*;

const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens a WebDriver session with the browser's command-line arguments.
pub(super) async fn open(browser: &Browser) -> Result<WebDriver> {
    let mut capabilities = DesiredCapabilities::chrome();
    for argument in &browser.arguments {
        capabilities.add_arg(argument)?;
    }
    Ok(WebDriver::new(&browser.driver, capabilities).await?)
}

/// Drives the web console through a browser.
pub(super) struct Console {
    pub(super) driver: WebDriver,
    pub(super) address: String,
}

impl Console {
    /// Opens a browser session, and signs in with the form.
    pub(super) async fn sign_in(browser: &Browser, address: String) -> Result<Self> {
        let console = Self { driver: open(browser).await?, address };
        console.visit("/").await?;
        console.driver.find(By::Name("token")).await?.send_keys(format!("{TOKEN}\u{e007}")).await?;
        console.driver.query(By::Css("nav")).wait(PAGE_TIMEOUT, Duration::from_millis(50)).first().await?;
        Ok(console)
    }

    pub(super) async fn visit(&self, page: &str) -> Result<()> {
        Ok(self.driver.goto(format!("http://{}{page}", self.address)).await?)
    }

    /// Waits until the page's main heading equals `sentence`.
    pub(super) async fn wait_for_heading(&self, sentence: &str) -> Result<()> {
        let end = tokio::time::Instant::now() + PAGE_TIMEOUT;
        loop {
            let headline = match self.driver.find(By::Css("h1")).await {
                Ok(headline) => headline.text().await.unwrap_or_default(),
                Err(_) => String::new(),
            };
            if headline == sentence {
                return Ok(());
            }
            ensure!(tokio::time::Instant::now() < end, "the heading is {headline:?}, expected {sentence:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Clicks the button or link with this label.
    pub(super) async fn click(&self, label: &str) -> Result<()> {
        self.click_in("main", label).await
    }

    /// Clicks the button or link with this label inside the element that matches the CSS selector `part`.
    /// Retries, because the page may refresh between finding the element and clicking it.
    pub(super) async fn click_in(&self, part: &str, label: &str) -> Result<()> {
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

    /// Expands the failure group for an event type, and returns the group's CSS selector.
    pub(super) async fn open_group(&self, event_type: &str) -> Result<String> {
        for group in self.driver.find_all(By::Css(".group")).await? {
            let summary = group.find(By::Css("summary")).await?;
            if !summary.text().await?.contains(event_type) {
                continue;
            }
            if group.attr("open").await?.is_none() {
                summary.click().await?;
            }
            return Ok(format!("#{}", group.attr("id").await?.context("the group has no id")?));
        }
        anyhow::bail!("no failure group for {event_type}")
    }

    pub(super) async fn evaluate(&self, script: &str) -> Result<Value> {
        Ok(self.driver.execute(script, Vec::new()).await?.json().clone())
    }

    pub(super) async fn type_text(&self, text: &str) -> Result<()> {
        Ok(self.driver.active_element().await?.send_keys(text).await?)
    }
}

/// Returns a property of each element that matches a CSS selector.
pub(super) async fn texts(console: &Console, selector: &str, property: &str) -> Result<Vec<String>> {
    let script = format!("return [...document.querySelectorAll('{selector}')].map(one => one.{property})");
    Ok(serde_json::from_value(console.evaluate(&script).await?)?)
}

/// Checks that the page needs no horizontal scrolling, and that no data became an element.
pub(super) async fn check_layout(console: &Console, width: u64) -> Result<()> {
    let script =
        "return [innerWidth, document.documentElement.scrollWidth <= innerWidth, document.images.length]";
    let found = console.evaluate(script).await?;
    ensure!(found == json!([width, true, 0]), "{}: {found}", console.driver.current_url().await?);
    Ok(())
}
