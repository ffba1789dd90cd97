//! Tests the web console's pages about jobs in a browser, at the widths of a desktop and a phone.

use anyhow::{Result, ensure};
use outbox_tests::browser::Browser;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::free_address;
use outbox_tests::process::STARTUP_TIMEOUT;
use serde_json::json;
use thirtyfour::prelude::*;

use super::driver::{Console, check_layout, open, texts};

const MARKUP: &str = "</pre></code><img id=injected src=x>";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_pages_fit_and_keep_output_and_payloads_as_text() -> Result<()> {
    let config = "[queues.mail]\nworkers = true\nretry = { initial = \"1h\", max = \"1h\" }\n";
    let mut fixture = Fixture::new(Engine::Postgres, config.to_owned()).await?;
    let payload = json!({ "body": MARKUP, "padding": "W".repeat(300) }).to_string();
    for job_type in ["good", "bad", "bad"] {
        fixture.outbox(&["enqueue", "--queue", "mail", "--type", job_type, "--payload", &payload])?;
    }
    fixture.outbox(&["work", "mail", "--once", "--", "sh", "-c", "test $JOB_TYPE = good"])?;
    let output = format!("{MARKUP}\n    at {}", "W".repeat(300));
    fixture.execute(&format!("UPDATE outbox_tries SET error = '{MARKUP}\n{output}'")).await?;
    let address = free_address()?;
    let process = fixture.start(&["console", "--actions", "--listen", &address])?;
    let printed = process.wait_for_log("/login?token=", STARTUP_TIMEOUT).await?;
    let link = printed.lines().rfind(|line| line.starts_with("http://")).unwrap_or_default();
    let browser = Browser::start(1280, 1000)?;
    let console = Console { driver: open(&browser).await?, address };
    console.driver.goto(link).await?;
    let result = check_pages(&console, &output).await;
    console.driver.clone().quit().await?;
    result
}

async fn check_pages(console: &Console, output: &str) -> Result<()> {
    for width in [1280, 360] {
        // A window cannot be as narrow as a phone.
        let screen = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        console.driver.cdp().send_raw("Emulation.setDeviceMetricsOverride", screen).await?;
        for page in ["/", "/jobs"] {
            console.visit(page).await?;
            check_layout(console, width).await?;
        }
        console.click("mail").await?;
        console.driver.query(By::Css(".subject")).first().await?;
        check_layout(console, width).await?;
        let labels = texts(console, ".chart svg[role=img]", "ariaLabel").await?;
        ensure!(
            labels.len() == 3
                && labels[0].starts_with("Completed jobs per minute: 1 in")
                && labels[1].starts_with("Failed attempts per minute: 2 in")
                && labels[2].starts_with("Waiting over 30 s: at most"),
            "{labels:?}"
        );
        ensure!(texts(console, ".chart .y span", "innerText").await?[..6] == ["2", "1", "0", "2", "1", "0"]);
        console.click("Retrying 2").await?;
        console.wait_for_heading("2 jobs found.").await?;
        check_layout(console, width).await?;
        let previews = texts(console, ".events code", "innerText").await?;
        ensure!(previews.len() == 2 && previews[0].contains(MARKUP), "{previews:?}");
        console.click("bad").await?;
        console.driver.query(By::Css(".output")).first().await?;
        check_layout(console, width).await?;
        ensure!(texts(console, ".output", "innerText").await? == [output]);
    }
    console.visit("/events").await?;
    console.click("Filters").await?;
    console.driver.find(By::Name("payload")).await?.send_keys(format!("\"{MARKUP}\u{e007}")).await?;
    console.wait_for_heading("3 matches in the payloads of 3 jobs.").await?;
    check_layout(console, 360).await
}
