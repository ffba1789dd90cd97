//! Tests that unconvertible text, extreme timestamps and extreme counts do not stop a queue or break a
//! command.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::postgres::shared;
use serde_json::Value;

const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
const QUEUES: [&str; 3] = ["skip", "block", "unordered"];
const CONFIG: &str = r#"
[queues]
skip = { sink = "s", on_failed = "skip" }
block = { sink = "s", on_failed = "block" }
unordered = { sink = "s", ordering = "none" }
[sinks.s]
type = "null"
"#;

async fn postgres(encoding: &str) -> Result<Fixture> {
    let url = shared().create_database_with_encoding(encoding).await?;
    Fixture::with_url(Engine::Postgres, url, CONFIG.to_owned()).await
}

/// Inserts an event whose `column` is the SQL expression `value`.
async fn insert(fixture: &mut Fixture, queue: &str, key: &str, column: &str, value: &str) -> Result<()> {
    let (queue, key) = (format!("'{queue}'"), format!("'{key}'"));
    let mut row = std::collections::BTreeMap::from([
        ("queue", &*queue),
        ("aggregate_type", "'Order'"),
        ("aggregate_id", &*key),
    ]);
    row.insert(column, value);
    let (columns, values): (Vec<_>, Vec<_>) = row.into_iter().unzip();
    fixture
        .execute(&format!("INSERT INTO outbox_tasks ({}) VALUES ({})", columns.join(", "), values.join(", ")))
        .await
}

async fn run_until_left(fixture: &mut Fixture, left: i64) -> Result<()> {
    let mut relay = fixture.relay("relay")?;
    fixture.until(UNSETTLED, left, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    relay.terminate();
    ensure!(
        relay.wait(HANG_TIMEOUT)?.success() && !relay.log().contains("database rejected the operation"),
        "{}",
        relay.log()
    );
    Ok(())
}

async fn commands_work(fixture: &mut Fixture) -> Result<()> {
    let ids = fixture
        .texts("SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE queue NOT IN ('skip', 'unordered')")
        .await?;
    let commands =
        ["status", "why", "list", "failed list", "failed groups", "actions", "sweep"].map(str::to_owned);
    for command in commands.into_iter().chain(ids.iter().map(|id| format!("show {id} --payload"))) {
        fixture.outbox(&command.split(' ').chain(["--format", "json"]).collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Checks that an event becomes a dead letter if its text cannot be converted to UTF-8. `bad` is a SQL
/// expression for a JSON string that contains such text.
async fn becomes_a_dead_letter(mut fixture: Fixture, bad: &str) -> Result<()> {
    let json = format!("{bad}::json");
    let mut columns = ["aggregate_type", "aggregate_id", "event_type", "content_type", "destination"]
        .map(|name| (name, bad))
        .to_vec();
    columns.extend([("headers", &*json), ("payload", &*json)]);
    for queue in QUEUES {
        for (column, value) in &columns {
            insert(&mut fixture, queue, column, column, value).await?;
        }
        insert(&mut fixture, queue, "event_type", "event_type", "'follower'").await?;
        insert(&mut fixture, queue, "é", "last_error", bad).await?;
        insert(&mut fixture, queue, "é", "receipt", bad).await?;
    }
    insert(&mut fixture, "", "unserved", "queue", bad).await?;
    commands_work(&mut fixture).await?;
    for _ in 0..2 {
        fixture.outbox(&["failed", "retry", "--all"])?;
        // Two events remain: one is in a queue that no relay serves, and the other waits behind a dead
        // letter.
        run_until_left(&mut fixture, 2).await?;
        ensure!(fixture.count("PUBLISHED").await? == 8);
        for (column, _) in &columns {
            let failed = format!(
                "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND last_error LIKE '{column}:%UTF-8%'"
            );
            ensure!(fixture.number(&failed).await? == 3, "{column}");
        }
    }
    commands_work(&mut fixture).await?;
    fixture.execute("UPDATE outbox_tasks SET event_type = 'fixed' WHERE status = 'FAILED' AND aggregate_id = 'event_type'").await?;
    fixture.outbox(&["failed", "retry", "--type", "fixed"])?;
    fixture.outbox(&["failed", "discard", "--all"])?;
    fixture.outbox(&["move", "--key", "Order/unserved", "--to", "skip"])?;
    run_until_left(&mut fixture, 0).await?;
    ensure!(fixture.count("PUBLISHED").await? == 13);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unconvertible_text_becomes_a_dead_letter_on_postgres() -> Result<()> {
    for (encoding, bytes) in [("SQL_ASCII", "e9"), ("WIN1252", "81"), ("EUC_JP", "a9a1")] {
        let bad = format!(r"convert_from('\x22{bytes}22', '{encoding}')");
        becomes_a_dead_letter(postgres(encoding).await?, &bad).await.context(encoding)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_utf8_is_delivered_on_sqlite() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Sqlite, CONFIG.to_owned()).await?;
    for column in ["aggregate_type", "aggregate_id", "event_type", "payload", "last_error"] {
        insert(&mut fixture, "block", column, column, "CAST(x'22e922' AS TEXT)").await?;
    }
    commands_work(&mut fixture).await?;
    run_until_left(&mut fixture, 0).await?;
    ensure!(fixture.count("PUBLISHED").await? == 5);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unconvertible_names_can_be_swept_and_selected() -> Result<()> {
    let mut fixture = postgres("WIN1252").await?;
    let bad = r"convert_from('\x5c81', 'WIN1252')";
    insert(&mut fixture, "skip", "lost", "event_type", bad).await?;
    fixture.execute("INSERT INTO outbox_queues (queue) VALUES ('skip')").await?;
    let claim = "SELECT outcome FROM outbox_claim_v4('skip', true, false, false, 1, 'r', 0, 'ready', 1, 1, 1, 100, false,
        NULL, 0, '-infinity', 0, '{}', '{}', '{}', '{}', 0)";
    fixture.execute(claim).await?;
    // Insert more delayed events than the sweep reads at once, so that the sweep has to resume from a key
    // that cannot be converted to UTF-8.
    fixture
        .execute(&format!(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, available_at)
             SELECT 'skip', {bad}, {bad}, now() + '1h' FROM generate_series(0, 10000)"
        ))
        .await?;
    ensure!(fixture.outbox(&["sweep", "--format", "json"])?.contains("\"recovered\":1"));

    insert(&mut fixture, "", "unserved", "queue", bad).await?;
    let reasons: Value = serde_json::from_str(&fixture.outbox(&["why", "--format", "json"])?)?;
    let queue = reasons[0]["queue"].as_str().context("the unserved queue was not reported")?;
    ensure!(fixture.outbox(&["move", "--queue", queue, "--to", "block"])?.contains("Moved 1 event"));
    fixture.outbox(&["actions", "undo", "1"])?;
    ensure!(fixture.number(&format!("SELECT count(*) FROM outbox_tasks WHERE queue = {bad}")).await? == 1);
    fixture.outbox(&["pause", queue])?;
    ensure!(
        fixture.number(&format!("SELECT count(*) FROM outbox_queues WHERE paused AND queue = {bad}")).await?
            == 1
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_that_the_encoding_cannot_store_is_escaped() -> Result<()> {
    let mut fixture = postgres("LATIN1").await?;
    // The `outbox-` prefix is reserved, so this event fails. The error message includes the header name,
    // whose euro sign does not exist in LATIN1.
    insert(&mut fixture, "skip", "a", "headers", r#"'{"outbox-\u20ac": "1"}'"#).await?;
    run_until_left(&mut fixture, 0).await?;
    ensure!(fixture.texts("SELECT last_error FROM outbox_tasks").await?.concat().contains(r"outbox-\u20ac"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extreme_times_and_counts_are_delivered() -> Result<()> {
    for (engine, times, counts) in [
        (
            Engine::Postgres,
            ["'-infinity'", "'infinity'", "'4000-01-01 BC'", "'294276-01-01'"],
            ["-2147483648", "-1", "2147483647"],
        ),
        (
            Engine::Sqlite,
            ["-9223372036854775808", "9223372036854775807", "-99999999999999", "9223372036854775806"],
            ["0", "4294967296", "9223372036854775807"],
        ),
    ] {
        let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
        for queue in ["block", "unordered"] {
            for (columns, values) in [
                (["created_at", "updated_at", "held_since"], &times[..]),
                (["retry_count", "lost_count", "max_retries"], &counts[..]),
            ] {
                for (column, value) in
                    columns.iter().flat_map(|column| values.iter().map(move |value| (column, value)))
                {
                    insert(&mut fixture, queue, column, column, value).await?;
                }
            }
            insert(&mut fixture, queue, "past", "available_at", times[0]).await?;
            insert(&mut fixture, queue, "future", "available_at", times[3]).await?;
        }
        commands_work(&mut fixture).await?;
        run_until_left(&mut fixture, 2).await?;
        ensure!(fixture.count("FAILED").await? == 0);
    }
    Ok(())
}
