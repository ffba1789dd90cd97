//! Tests the commands for customers' endpoints and for the copies that fan-out makes.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::sql;
use outbox_tests::endpoints::{CONFIG, KEY, SOURCE, URL_SECRET, assert_contains, delivered, without_secrets};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::grants::{read_only_grants, unprivileged_role};
use outbox_tests::http::{console_token, free_address, get};
use outbox_tests::process::{STARTUP_TIMEOUT, wait_until};
use serde_json::{Value, json};

use crate::bulk_actions::{document, words};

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
        assert_contains(&text(&fixture, "failed groups --endpoint bad")?, &["--endpoint bad --group"]);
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
            assert_eq!(process.wait(HANG_TIMEOUT)?.code(), Some(code), "{command}");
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
            "outbox retry --endpoint bad-2",
            "outbox retry --endpoint bad ",
            "replay --queue default --endpoint bad --since",
            "pause",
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
    fixture.environment.push(console_token());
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
