//! Tests row selection and the layout of the web console in a browser, under a sub-path.

use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::browser::Browser;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{TOKEN_FILE, free_address};
use outbox_tests::process::{STARTUP_TIMEOUT, wait_until};
use serde_json::json;
use thirtyfour::prelude::*;

use super::driver::{Console, texts};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_selected_and_long_names_fit_under_a_sub_path() -> Result<()> {
    let address = free_address()?;
    let config = format!(
        "[console]\ntoken_file = {TOKEN_FILE:?}\nlisten = \"{address}\"\nactions = true\nbase_path = \"/outbox\"\n\
         [queues.default]\nsink = \"null\"\n[sinks.null]\ntype = \"null\"\n"
    );
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    // No relay serves this queue, so its events keep waiting.
    let long = "W".repeat(400);
    fixture
        .execute(&format!(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type)
             WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 203)
             SELECT '{long}', '{long}', CAST(n AS text), '{long}' FROM numbers"
        ))
        .await?;
    let _relay = fixture.relay("relay")?;
    wait_until("the console", STARTUP_TIMEOUT, || std::net::TcpStream::connect(&address).is_ok())?;
    let browser = Browser::start(1280, 1000)?;
    let console = Console::sign_in(&browser, format!("{address}/outbox")).await?;
    let result = async {
        cancel_the_second_page(&mut fixture, &console).await?;
        back_ticks_no_other_row(&mut fixture, &console).await?;
        pages_fit(&mut fixture, &console, &long).await?;
        search_is_folded_on_a_phone(&console).await
    };
    let result = result.await;
    console.driver.clone().quit().await?;
    result
}

async fn cancel_the_second_page(fixture: &mut Fixture, console: &Console) -> Result<()> {
    console.visit("/events").await?;
    console.click("Older").await?;
    console.driver.query(By::LinkText("Newest")).first().await?;
    console.driver.find(By::Css("[data-all]")).await?.click().await?;
    console.driver.find(By::Css("[name=id]")).await?.click().await?;
    // The periodic refresh must not clear the selection.
    console.evaluate("document.activeElement.blur()").await?;
    tokio::time::sleep(Duration::from_secs(6)).await;
    console.click("Cancel").await?;
    console.wait_for_heading("Cancel 2 events?").await?;
    console.click("Cancel 2 events").await?;
    console.wait_for_heading("Cancelled 2 events.").await?;
    let cancelled =
        fixture.texts("SELECT aggregate_id FROM outbox_tasks WHERE status = 'FAILED' ORDER BY seq").await?;
    ensure!(cancelled == ["1", "2"], "{cancelled:?}");
    Ok(())
}

/// A browser restores ticks by their position, although the rows may have shifted.
async fn back_ticks_no_other_row(fixture: &mut Fixture, console: &Console) -> Result<()> {
    console.visit("/events?status=waiting").await?;
    let row = console.driver.find(By::Css("[name=id]")).await?;
    row.click().await?;
    let ticked = row.value().await?.unwrap_or_default();
    console.click("Cancel").await?;
    console.wait_for_heading("Cancel 1 event?").await?;
    fixture.execute("INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) SELECT queue, 'Order', 'new' FROM outbox_tasks LIMIT 1").await?;
    // A changed cookie evicts the list from the back/forward cache, so that it is loaded again.
    console.evaluate("document.cookie = 'other=1; path=/'").await?;
    console.driver.back().await?;
    console.driver.query(By::LinkText("Older")).first().await?;
    let restored = texts(console, "[name=id]:checked", "value").await?;
    ensure!(restored.iter().all(|id| *id == ticked), "ticked {ticked}, but found {restored:?}");
    Ok(())
}

async fn pages_fit(fixture: &mut Fixture, console: &Console, queue: &str) -> Result<()> {
    fixture.outbox(&["pause", queue])?;
    let id = fixture.texts("SELECT id FROM outbox_tasks WHERE aggregate_id = '9'").await?.concat();
    let pages = [
        "/".to_owned(),
        "/failures".to_owned(),
        "/audit".to_owned(),
        "/done/2".to_owned(),
        format!("/event/{id}"),
        format!("/events?queue={queue}"),
        format!("/queue?name={queue}"),
        format!("/ask?what=move&id={id}"),
    ];
    for width in [1280, 800, 500] {
        console.driver.set_window_rect(0, 0, width, 900).await?;
        for page in &pages {
            console.visit(page).await?;
            let beyond = console.evaluate("return document.documentElement.scrollWidth - innerWidth").await?;
            ensure!(
                beyond.as_i64().is_some_and(|beyond| beyond <= 0),
                "{page} is {beyond} px wider than {width}"
            );
        }
    }
    Ok(())
}

async fn search_is_folded_on_a_phone(console: &Console) -> Result<()> {
    let screen = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    console.driver.cdp().send_raw("Emulation.setDeviceMetricsOverride", screen).await?;
    console.visit("/events").await?;
    let visible = "return ['.filter', '[data-row]', '[rel=next]'].map(selector =>
        [...document.querySelectorAll(selector)].filter(one => one.checkVisibility()).length)";
    let folded = console.evaluate(visible).await?;
    ensure!(folded == json!([0, 25, 0]), "{folded}");
    let top =
        console.evaluate("return document.querySelector('[data-row]').getBoundingClientRect().top").await?;
    ensure!(top.as_f64().is_some_and(|top| top < 700.0), "the first row is at {top} px");
    console.click("Filters").await?;
    console.click("Show all 200").await?;
    // The next refresh replaces the marked element.
    console.evaluate("document.activeElement.blur(); document.querySelector('h1').id = 'old'").await?;
    console.driver.query(By::Css("h1:not(#old)")).first().await?;
    let unfolded = console.evaluate(visible).await?;
    ensure!(unfolded == json!([1, 200, 1]), "{unfolded}");
    Ok(())
}
