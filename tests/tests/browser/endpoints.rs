//! Tests the console's pages about customers' endpoints.

use anyhow::{Context, Result, ensure};
use outbox_tests::browser::Browser;
use outbox_tests::endpoints::{SOURCE, assert_contains, delivered, without_secrets};
use outbox_tests::fixture::Engine;
use outbox_tests::http::{console_token, free_address, get};
use outbox_tests::process::{STARTUP_TIMEOUT, wait_until};
use serde_json::json;
use thirtyfour::prelude::*;

use super::driver::{Console, check_layout, texts};

const WITHOUT_RELAY: &str = "No relay is running for queue \"customers\".";
const MARKUP: &str = "</a></td><img id=injected src=x>";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_leads_from_an_endpoint_to_its_deliveries_and_keeps_customers_text_as_text() -> Result<()>
{
    let mut fixture = delivered(Engine::Postgres).await?;
    let (tenant, error) =
        (format!("{MARKUP}&id=bad{}", "W".repeat(900)), format!("{MARKUP}{}", "W".repeat(400)));
    fixture
        .execute(&format!(
            r#"UPDATE outbox_endpoints SET id = '{}', tenant = '{tenant}', last_error = '{error}', event_types = '["{error}"]'
               WHERE id = 'idle'"#,
            "W".repeat(64)
        ))
        .await?;
    let address = free_address()?;
    fixture.environment.push(console_token());
    let _console = fixture.start(&["console", "--actions", "--listen", &address])?;
    wait_until("the console", STARTUP_TIMEOUT, || std::net::TcpStream::connect(&address).is_ok())?;
    for page in [
        "/events?endpoint=a%20b",
        "/events?endpoint=bad&key=Order/1",
        "/endpoints?status=x",
        "/endpoints?id=%00",
    ] {
        assert_contains(&get(&address, page)?, &["400 Bad Request", "Invalid value for"]);
    }
    assert_contains(&get(&address, "/endpoints?tenant=%00")?, &["No matching endpoints."]);
    let browser = Browser::start(1280, 1000)?;
    let console = Console::sign_in(&browser, address).await?;
    let result = check_pages(&console, &error).await;
    console.driver.clone().quit().await?;
    result?;
    let failed = fixture.texts("SELECT endpoint_id FROM outbox_deliveries WHERE status = 'failed'").await?;
    assert_eq!(failed, ["bad", "bad"]);
    Ok(())
}

async fn check_pages(console: &Console, error: &str) -> Result<()> {
    for width in [1280, 1000, 720, 360] {
        let screen = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        console.driver.cdp().send_raw("Emulation.setDeviceMetricsOverride", screen).await?;
        for page in
            [&format!("/event/{SOURCE}"), "/failures?endpoint=bad", "/events?endpoint=good", "/endpoints"]
        {
            console.visit(page).await?;
            console
                .evaluate("document.querySelectorAll('details[id]').forEach(one => one.open = true)")
                .await?;
            check_layout(console, width).await?;
            without_secrets(console.driver.source().await?)?;
        }
    }
    console.wait_for_heading(WITHOUT_RELAY).await?;
    let errors = texts(console, "[data-l=\"Last error\"]", "innerText").await?;
    ensure!(errors.iter().any(|text| text == error), "{errors:?}");
    let tenants = texts(console, "[data-l=Tenant] a", "textContent").await?;
    let tenant = tenants.iter().find(|text| text.contains("injected")).context("no tenant with markup")?;
    console.click(tenant).await?;
    console.wait_for_heading("1 endpoint found.").await?;

    console.visit(&format!("/event/{SOURCE}")).await?;
    let endpoints = texts(console, ".copies [data-l=Endpoint]", "textContent").await?;
    ensure!(endpoints == ["bad", "bad-2", "–", "good"], "{endpoints:?}");
    let links = texts(console, ".copies a", "textContent").await?;
    console.click(links.first().context("no link to a copy")?).await?;
    console.driver.query(By::LinkText(SOURCE)).first().await?;

    console.click_in("nav", "Endpoints").await?;
    console.wait_for_heading(WITHOUT_RELAY).await?;
    console.click("All").await?;
    console.wait_for_heading("2 events found.").await?;
    console.click("Change all matches").await?;
    console.click("Retry failed events").await?;
    console.wait_for_heading("Retry 2 events?").await?;
    console.click("Retry 2 events").await?;
    console.wait_for_heading("Queued 2 events for retry.").await
}
