//! Tests the commands and console pages for customers' endpoints and for the copies that fan-out makes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use outbox_tests::browser::Browser;
use outbox_tests::process::{STARTUP_TIMEOUT, wait_until};
use serde_json::{Value, json};
use thirtyfour::prelude::*;
use tokio::net::TcpListener;

use crate::bulk_actions::{document, words};
use crate::cli::sql;
use crate::console_jobs::{check_layout, texts};
use crate::fixture::{Engine, Fixture, on_both_engines};
use crate::grants::{read_only_grants, unprivileged_role};
use crate::incident::{Console, open};
use crate::zombie::{free_address, get};

const TIMEOUT: Duration = Duration::from_secs(120);

const CONFIG: &str = r#"
[queues.default.fan_out]
audit = "true"
customers = "true"
[queues.audit]
sink = "null"
[queues.customers]
sink = "customers"
max_retries = 0
[sinks.null]
type = "null"
[sinks.customers]
type = "http"
endpoints = true
allow_private_addresses = true
tenant_header = "account"
"#;

const KEY: &str = "MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0";

/// The password, path and query of every endpoint's URL contain this text.
const URL_SECRET: &str = "hunter2";

const MARKUP: &str = "</a></td><img id=injected src=x>";

const SOURCE: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

/// Fans out two events to three endpoints of one tenant, and stops the relay. `good` has received both. `bad` and `bad-2` have
/// two dead letters each, and `bad` is disabled. Another tenant's endpoint `idle` has no deliveries.
async fn delivered(engine: Engine) -> Result<Fixture> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let receiver = Router::new().route("/good/{secret}", post(async || StatusCode::OK));
    let receiver = tokio::spawn(axum::serve(listener, receiver).into_future());
    let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
    for (id, tenant) in [("good", "acme"), ("bad", "acme"), ("bad-2", "acme"), ("idle", "other")] {
        fixture
            .execute(&format!(
                "INSERT INTO outbox_endpoints (id, queue, tenant, url, secret) VALUES ('{id}', 'customers', '{tenant}',
                 'http://user:{URL_SECRET}@{address}/{id}/{URL_SECRET}?token={URL_SECRET}', 'whsec_{KEY}')"
            ))
            .await?;
    }
    fixture
        .execute(&format!(
            r#"INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload, headers) VALUES
               ('{SOURCE}', 'Order', '1', 'Paid', '1', '{{"account": "acme"}}'),
               ('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d91', 'Order', '2', 'Paid', '2', '{{"account": "acme"}}')"#
        ))
        .await?;
    let mut relay = fixture.relay("relay")?;
    for (query, count) in [
        ("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NOT NULL OR failed_at IS NOT NULL", 10),
        ("SELECT count(failing_since) FROM outbox_endpoints", 2),
        // Commands read the queues' sinks from the heartbeat, and a stopping relay may give up on its final one.
        ("SELECT count(*) FROM outbox_relays", 1),
    ] {
        fixture.until(query, count, TIMEOUT).await.with_context(|| relay.log())?;
    }
    relay.terminate();
    relay.wait(TIMEOUT)?;
    receiver.abort();
    fixture.execute("UPDATE outbox_endpoints SET disabled_at = created_at WHERE id = 'bad'").await?;
    Ok(fixture)
}

fn without_secrets(output: String) -> Result<String> {
    ensure!(!output.contains(URL_SECRET) && !output.contains(KEY), "a secret is shown: {output}");
    Ok(output)
}

fn text(fixture: &Fixture, command: &str) -> Result<String> {
    without_secrets(fixture.outbox(&words(command))?)
}

fn json_of(fixture: &Fixture, command: &str) -> Result<Value> {
    document(&text(fixture, &format!("{command} --format json"))?)
}

/// Returns one key of each object in an array.
fn column(array: &Value, key: &str) -> Value {
    array.as_array().into_iter().flatten().map(|object| object[key].clone()).collect()
}

#[track_caller]
fn assert_contains(output: &str, fragments: &[&str]) {
    assert!(fragments.iter().all(|fragment| output.contains(fragment)), "expected {fragments:?} in {output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endpoint_with_a_mistyped_queue_is_reported() -> Result<()> {
    let mut fixture = delivered(Engine::Sqlite).await?;
    fixture.execute("UPDATE outbox_endpoints SET queue = 'customer' WHERE id = 'idle'").await?;
    let output = text(&fixture, "endpoints")?;
    assert_contains(&output, &["No relay delivers queue \"customer\" to endpoints"]);
    assert_eq!(output.matches("No relay delivers").count(), 1, "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_endpoint_filter_selects_only_that_endpoints_deliveries() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = delivered(engine).await?;
        let found = |command: &str| anyhow::Ok(column(&json_of(&fixture, command)?, "aggregate_type"));
        let changed = |command: &str| anyhow::Ok(json_of(&fixture, command)?["events"].take());
        assert_eq!(found("list --endpoint good")?, json!(["endpoint:good", "endpoint:good"]));
        assert_eq!(found("failed list --endpoint bad")?, json!(["endpoint:bad", "endpoint:bad"]));
        assert_eq!(found(&format!("list --endpoint good --id {SOURCE}"))?, json!([]));
        assert_eq!(found("list --key endpoint:good/Order/1")?, json!(["endpoint:good"]));
        assert_contains(&text(&fixture, "failed groups --endpoint bad")?, &["--endpoint bad --error"]);
        assert_contains(&text(&fixture, "failed retry --endpoint bad")?, &["is disabled", "2 events"]);
        assert_eq!(changed("replay --endpoint good")?, 2);
        assert_eq!(changed("failed discard --endpoint bad-2 --dry-run")?, 2);
        assert_eq!(found("list --endpoint bad --status ready")?, json!(["endpoint:bad", "endpoint:bad"]));
        assert_eq!(json_of(&fixture, "actions")?[0]["filter"], "--endpoint good");

        let later = if engine == Engine::Postgres { "'2100-01-01'" } else { "4102444800000" };
        let back_off = format!(
            "UPDATE outbox_tasks SET available_at = {later}, retry_count = 1, last_error = '404' WHERE status = 'PENDING'"
        );
        fixture.execute(&back_off).await?;
        // The deliveries of a deleted endpoint can still be changed.
        fixture.execute("DELETE FROM outbox_endpoints WHERE id = 'bad'").await?;
        for (command, count) in [
            ("retry-now --endpoint good", 2),
            ("cancel --endpoint bad", 2),
            ("cancel --endpoint bad", 0),
            ("cancel --endpoint idle", 0),
        ] {
            assert_eq!(json_of(&fixture, command)?["events"], count, "{command}");
        }
        let mut left = fixture.texts("SELECT DISTINCT endpoint_id || ' ' || status FROM outbox_deliveries").await?;
        left.sort_unstable();
        assert_eq!(left, ["bad cancelled", "bad-2 failed", "good retrying"]);

        assert_contains(&text(&fixture, "list --endpoint god")?, &["found no endpoint \"god\""]);
        for (command, code, error) in [
            ("cancel --endpoint god", 1, "found no endpoint \"god\""),
            ("cancel --endpoint good --queue audit", 1, "belongs to queue \"customers\""),
            ("cancel --endpoint a/b", 2, "1 to 64 letters"),
            ("cancel --endpoint=", 2, "1 to 64 letters"),
            ("cancel --endpoint good --all", 2, "cannot be used with"),
            ("list --endpoint good --key Order/1", 2, "cannot be used with"),
        ] {
            let mut process = fixture.start(&words(command))?;
            assert_eq!(process.wait(TIMEOUT)?.code(), Some(code), "{command}");
            assert_contains(&process.log(), &[error]);
        }
        fixture.check_invariants().await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_and_copies_are_listed_without_secrets() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = delivered(engine).await?;
        let shown = json_of(&fixture, &format!("show {SOURCE}"))?;
        let copies = &shown["copies"];
        assert_eq!(column(copies, "endpoint"), json!(["bad", "bad-2", null, "good"]));
        assert_eq!(column(copies, "queue"), json!(["customers", "customers", "audit", "customers"]));
        assert_eq!(column(copies, "state"), json!(["failed", "failed", "delivered", "delivered"]));
        assert_eq!((&shown["copies_are_complete"], &shown["origin"]), (&json!(true), &Value::Null));
        let copy = copies[0]["id"].as_str().context("no id")?;
        assert_contains(&text(&fixture, &format!("show {SOURCE}"))?, &["COPIES IN QUEUE", copy]);
        let shown = json_of(&fixture, &format!("show {copy}"))?;
        assert_eq!(json!([shown["origin"], shown["endpoint"], shown["copies"]]), json!([SOURCE, "bad", []]));
        assert_contains(&text(&fixture, &format!("show {copy}"))?, &["\norigin ", "\nendpoint "]);

        let all = json_of(&fixture, "endpoints")?;
        assert_eq!(column(&all, "state"), json!(["failing", "disabled", "healthy", "healthy"]));
        for (options, ids) in [
            ("--queue customers", json!(["bad-2", "bad", "good", "idle"])),
            ("--tenant acme --status healthy", json!(["good"])),
            ("--id bad", json!(["bad"])),
            ("--queue audit", json!([])),
        ] {
            assert_eq!(column(&json_of(&fixture, &format!("endpoints {options}"))?, "id"), ids, "{options}");
        }
        let enable = all[1]["sql"].as_str().context("no statement")?;
        let repairs = [
            "404",
            enable,
            "retry-now --endpoint bad-2",
            "failed retry --endpoint bad",
            "first 2, but there are more",
        ];
        assert_contains(&text(&fixture, "endpoints --limit 2")?, &repairs);
        fixture.execute(enable).await?;
        assert_contains(&text(&fixture, "endpoints --status disabled")?, &["No endpoint matches"]);

        fixture.execute("UPDATE outbox_endpoints SET tenant = 'a\u{1b}[2J\nb' WHERE id = 'idle'").await?;
        assert_contains(&text(&fixture, "endpoints")?, &["a\\u{1b}[2J\\nb"]);
        fixture.execute("DELETE FROM outbox_endpoints").await?;
        assert_contains(&text(&fixture, "endpoints")?, &["There are no endpoints"]);
        assert_contains(&text(&fixture, &format!("show {SOURCE}"))?, &["Found no copy in \"customers\""]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_lists_of_copies_and_endpoints_say_that_they_are_cut() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Sqlite, CONFIG.to_owned()).await?;
    let address = free_address()?;
    let _console = fixture.start(&["console", "--listen", &address])?;
    wait_until("the console", STARTUP_TIMEOUT, || std::net::TcpStream::connect(&address).is_ok())?;
    let page = get(&address, "/events")?;
    ensure!(page.contains("/audit") && !page.contains("Endpoint"), "{page}");

    fixture
        .execute(&format!(
            r#"INSERT INTO outbox_endpoints (id, queue, tenant, url, secret)
               WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 201)
               SELECT 'ep' || n, 'customers', '42', '{URL_SECRET}', '{KEY}' FROM numbers;
               INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, headers) VALUES ('{SOURCE}', 'Order', '1', '{{"account": "42"}}')"#
        ))
        .await?;
    text(&fixture, "run --once")?;
    let output = text(&fixture, &format!("show {SOURCE} --format json"))?;
    let shown = document(&output)?;
    assert_eq!(
        (shown["copies"].as_array().map(Vec::len), &shown["copies_are_complete"]),
        (Some(100), &json!(false))
    );
    assert_contains(&text(&fixture, &format!("show {SOURCE}"))?, &["Showing 100 of 202 copies"]);
    assert_contains(
        &without_secrets(get(&address, "/endpoints")?)?,
        &["201 endpoints", "Showing the first 200"],
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_role_lists_endpoints_or_gets_the_statement_that_allows_it() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    sql(&mut db, &read_only_grants(&role)?).await?;
    let event = format!(
        r#"insert into outbox_tasks (id, aggregate_type, aggregate_id, headers) values ('{SOURCE}', 'Order', '1', '{{"tenant": "acme"}}')"#
    );
    sql(&mut db, &event).await?;
    for (setup, error) in [
        (format!("revoke all on outbox_endpoints from {role}"), "cannot read the table"),
        ("drop table outbox_endpoints".to_owned(), "does not exist"),
    ] {
        sql(&mut db, &setup).await?;
        cli.succeeds(&["show", SOURCE])?;
        let output = cli.fails(&["endpoints"], &[error])?;
        let (_, fix) = output.split_once("run: ").context("no fix")?;
        sql(&mut db, &fix.replace("role_name", &role)).await?;
        let endpoint = format!(
            "insert into outbox_endpoints (id, queue, tenant, url, secret) values ('ep1', 'customers', 'acme', '{URL_SECRET}', '{KEY}')"
        );
        sql(&mut db, &endpoint).await?;
        assert_contains(&without_secrets(cli.succeeds(&["endpoints"])?)?, &["ep1", "healthy"]);
        cli.succeeds(&["show", SOURCE])?;
        let readable = "select has_column_privilege($1, 'outbox_endpoints', 'secret', 'select')
            or has_column_privilege($1, 'outbox_endpoints', 'url', 'select')";
        assert!(!sqlx::query_scalar::<_, bool>(readable).bind(&role).fetch_one(&mut db).await?);
    }
    Ok(())
}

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
    let console = Console { driver: open(&browser).await?, address };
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
    console.wait_for_heading("4 endpoints: 1 failing, 1 disabled.").await?;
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
    console.wait_for_heading("4 endpoints: 1 failing, 1 disabled.").await?;
    console.click("All").await?;
    console.wait_for_heading("2 events found.").await?;
    console.click("Retry failed events").await?;
    console.wait_for_heading("Retry 2 events?").await?;
    console.click("Retry 2 events").await?;
    console.wait_for_heading("Queued 2 events for retry.").await
}
