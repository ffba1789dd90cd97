//! Tests how an operator finds a flood of jobs in a browser, cancels it and throttles the queue.

use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::browser::Browser;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{console_token, free_address};
use outbox_tests::process::{STARTUP_TIMEOUT, wait_until};
use serde_json::{Value, json};
use thirtyfour::prelude::*;

use super::driver::{Console, check_layout, texts};

const CONFIG: &str = "[queues.mail]\nworkers = true\nalert_after_waiting = \"2h\"\nlease = \"1h\"\n\
                      rate_limit = \"100/s\"\nretry = { initial = \"1h\", max = \"1h\" }\n\
                      [queues.other]\nworkers = true\nalert_after_waiting = \"2h\"\n";

/// Longer than the interval at which a page refreshes itself.
const REFRESH_WAIT: Duration = Duration::from_secs(7);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_cancelled_and_its_queue_throttled_on_postgres() -> Result<()> {
    a_flood_is_cancelled_and_its_queue_throttled(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_cancelled_and_its_queue_throttled_on_sqlite() -> Result<()> {
    a_flood_is_cancelled_and_its_queue_throttled(Engine::Sqlite).await
}

/// Returns a text with markup, a line break and a word that is wider than any screen.
fn awkward_text() -> String {
    format!("\"></td><img id=injected src=x> {}\nsecond line", "W".repeat(200))
}

/// Enqueues jobs that have the same type and key.
async fn enqueue(fixture: &mut Fixture, queue: &str, count: u32, job_type: &str, key: &str) -> Result<()> {
    let sql = format!(
        "INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id)
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
         SELECT '{queue}', '{job_type}', 'shop/Tenant', '{key}' FROM numbers"
    );
    fixture.execute(&sql).await
}

async fn a_flood_is_cancelled_and_its_queue_throttled(engine: Engine) -> Result<()> {
    let (mut fixture, awkward) = (Fixture::new(engine, CONFIG.to_owned()).await?, awkward_text());
    enqueue(&mut fixture, "mail", 1, &awkward, "broken").await?;
    for queue in ["mail", "other"] {
        fixture.outbox(&["work", queue, "--once", "--", "false"])?;
    }
    fixture.execute(&format!("UPDATE outbox_tasks SET last_error = '{awkward}'")).await?;

    // The only worker stays busy until the temporary directory is removed.
    fixture.outbox(&["enqueue", "--queue", "mail", "--type", "export"])?;
    let wait = format!("while test -d '{}'; do sleep 1; done", fixture.path("").display());
    let _worker = fixture.start(&["work", "mail", "--", "sh", "-c", &wait])?;
    fixture.until("SELECT count(*) FROM outbox_claims", 1, HANG_TIMEOUT).await?;
    enqueue(&mut fixture, "mail", 20, "send_mail", &awkward).await?;
    enqueue(&mut fixture, "other", 500, "bulk_update", "acme").await?;
    enqueue(&mut fixture, "mail", 300, "bulk_update", "acme").await?;
    enqueue(&mut fixture, "mail", 30, "send_mail", "globex").await?;
    fixture.backdate("outbox_tasks", "created_at", Duration::from_secs(120)).await?;

    let address = free_address()?;
    fixture.environment.push(console_token());
    let _console = fixture.start(&["console", "--actions", "--listen", &address])?;
    wait_until("the console", STARTUP_TIMEOUT, || std::net::TcpStream::connect(&address).is_ok())?;
    let browser = Browser::start(1280, 1000)?;
    let console = Console::sign_in(&browser, address).await?;
    let result = async {
        cancel_the_flood(&mut fixture, &console).await?;
        override_and_reset_the_rate(&fixture, &console).await?;
        pages_fit(&console).await
    };
    let result = result.await;
    console.driver.clone().quit().await?;
    result
}

async fn wait_for(console: &Console, selector: &str) -> Result<()> {
    let query = console.driver.query(By::Css(selector)).wait(HANG_TIMEOUT, Duration::from_millis(200));
    ensure!(query.exists().await?, "no {selector} in: {:?}", texts(console, "main", "innerText").await?);
    Ok(())
}

/// Returns whether the page keeps its content for longer than the interval between refreshes.
async fn is_left_alone(console: &Console) -> Result<bool> {
    console.evaluate("document.activeElement.blur(); document.querySelector('h1').id = 'kept'").await?;
    tokio::time::sleep(REFRESH_WAIT).await;
    Ok(!console.driver.find_all(By::Id("kept")).await?.is_empty())
}

async fn cancel_the_flood(fixture: &mut Fixture, console: &Console) -> Result<()> {
    // The chart appears with the worker's next heartbeat. It includes neither the retry nor the other queue.
    console.visit("/queue?name=mail").await?;
    wait_for(console, ".chart svg[aria-label^='Waiting over 30 s: at most 350 ']").await?;
    console.visit("/").await?;
    wait_for(console, "#answer > svg > use[href='#wait']").await?;
    console.click_in(".notes li:has([href$='=mail'])", "Show the backlog").await?;
    console.wait_for_heading("351 jobs are waiting.").await?;
    ensure!(is_left_alone(console).await?, "the Backlog page refreshed itself");
    let names = texts(console, ".backlog td:first-child", "innerText").await?;
    ensure!(names[..2] == ["bulk_update", "send_mail"], "{names:?}");
    ensure!(names.iter().filter(|name| name.contains("<img id=injected")).count() == 3, "{names:?}");

    console.click_in(".backlog tbody tr", "Cancel").await?;
    console.wait_for_heading("Cancel 300 jobs?").await?;
    console.click("Cancel 300 jobs").await?;
    console.wait_for_heading("Cancelled 300 jobs.").await?;
    // A browser submits the line break in this key as CRLF.
    console.visit("/backlog?queue=mail").await?;
    console.click_in("section:nth-of-type(2) tbody tr:nth-child(2)", "Cancel").await?;
    console.wait_for_heading("Cancel 20 jobs?").await?;
    console.click("Cancel 20 jobs").await?;
    console.wait_for_heading("Cancelled 20 jobs.").await?;
    for (queue, left) in [("mail", 31), ("other", 500)] {
        let backlog: Value = serde_json::from_str(&fixture.outbox(&["backlog", queue, "--format", "json"])?)?;
        ensure!(backlog["waiting"] == left, "{backlog}");
    }
    fixture.check_invariants().await
}

async fn override_and_reset_the_rate(fixture: &Fixture, console: &Console) -> Result<()> {
    let rate = || -> Result<Value> {
        let limits: Value = serde_json::from_str(&fixture.outbox(&["limit", "mail", "--format", "json"])?)?;
        Ok(limits["rate_limit"].clone())
    };
    console.visit("/queue?name=mail").await?;
    console.evaluate("document.querySelector('[name=rate]').focus()").await?;
    console.type_text("5/").await?;
    ensure!(is_left_alone(console).await?, "a refresh replaced the half-filled form");
    console.driver.find(By::Name("rate")).await?.send_keys("s\u{e007}").await?;
    wait_for(console, "[value=reset-limit]").await?;
    ensure!(rate()? == "5/s");
    console.click("Reset the limits of mail").await?;
    wait_for(console, "[name=rate][placeholder='now 100/s']").await?;
    ensure!(rate()? == "100/s");
    Ok(())
}

async fn pages_fit(console: &Console) -> Result<()> {
    for width in [1280, 768, 360] {
        // A window cannot be as narrow as a phone.
        let screen = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        console.driver.cdp().send_raw("Emulation.setDeviceMetricsOverride", screen).await?;
        for page in ["/", "/queue?name=mail", "/backlog?queue=mail", "/audit"] {
            console.visit(page).await?;
            check_layout(console, width).await?;
        }
    }
    Ok(())
}
