//! Tests that `outbox why` and `outbox check` diagnose each cause of stuck events, and that the suggested
//! fixes work.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::diagnosis::{apply_fix, arguments, command, run, why};
use outbox_tests::fixture::{Database, Engine, Fixture, on_both_engines};
use outbox_tests::http::{TOKEN_FILE, free_address, get};
use outbox_tests::process::{Relay, wait_until};
use serde_json::{Value, json};
use sqlx::{Connection, PgConnection, Row};

const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
const LONG_AGO: Duration = Duration::from_mins(10);

/// Waits until `outbox why` reports `code` as its most severe reason, and `outbox check` reports the same
/// problem. Returns that reason.
async fn wait_for_reason(fixture: &Fixture, code: &str) -> Result<Value> {
    let end = tokio::time::Instant::now() + HANG_TIMEOUT;
    loop {
        let output = fixture.outbox(&["why", "--format", "json"])?;
        let reasons: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
        let mut found = String::new();
        if reasons[0]["code"] == code {
            found = fixture.outbox_fails(&["check"])?;
            // Retry if `why` and `check` print different titles. The problem may have spread to more events
            // between the two commands.
            if found.contains(reasons[0]["title"].as_str().context("the reason has no title")?) {
                return Ok(reasons[0].clone());
            }
        }
        ensure!(
            tokio::time::Instant::now() < end,
            "expected `why` and `check` to report {code}, got {reasons} and {found}"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until every event is settled and `outbox why` reports nothing.
async fn wait_until_clear(fixture: &mut Fixture) -> Result<()> {
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await?;
    wait_until("`outbox why` to report nothing", HANG_TIMEOUT, || {
        why(fixture, &[]).is_ok_and(|found| found == json!([]))
    })
    .with_context(|| format!("{:?}", why(fixture, &[])))
}

/// Returns a statement that inserts `count` events into a queue, spread over `keys` keys.
fn bulk_insert(queue: &str, count: u32, keys: u32) -> String {
    format!(
        "WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {count})
         INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id)
         SELECT '{queue}', 'Order', CAST(n % {keys} AS TEXT) FROM n ORDER BY n"
    )
}

/// Creates a database with the queues `default`, which blocks keys, and `loose`, which has no ordering. The first
/// retry is an hour after a failure.
async fn with_two_queues(engine: Engine, sink: &Controller) -> Result<Fixture> {
    let queue = "sink = \"scripted\"\nretry = { initial = \"1h\" }";
    let config = format!(
        "[queues.default]\n{queue}\non_failed = \"block\"\n[queues.loose]\n{queue}\nordering = \"none\"\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    Fixture::new(engine, config).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_diagnosed_on_postgres() -> Result<()> {
    faults(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_diagnosed_on_sqlite() -> Result<()> {
    faults(Engine::Sqlite).await
}

async fn faults(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Refuse("HTTP 401 Unauthorized".to_owned())).await?;
    let console = free_address()?;
    let config = format!(
        "[console]\ntoken_file = {TOKEN_FILE:?}\nlisten = \"{console}\"\n[queues.default]\nsink = \"scripted\"\non_failed = \"block\"\nretry = {{ initial = \"200ms\", max = \"200ms\" }}\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(engine, config).await?;
    let mut relay = fixture.relay("relay")?;
    fixture.insert("a", 2).await?;
    let down = wait_for_reason(&fixture, "sink-down").await?;
    // The error text suggests an authentication failure, but only the error kind counts.
    ensure!(down["title"].as_str().is_some_and(|title| title.contains("is unavailable")), "{down}");
    sink.set_script(|_| Reply::Ack);
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Miss("no such topic".to_owned()));
    fixture.insert("b", 2).await?;
    let destination = wait_for_reason(&fixture, "destination").await?;
    let list = command(&destination)?;
    wait_until("the error to be listed", HANG_TIMEOUT, || {
        run(&fixture, list).is_ok_and(|rows| rows.contains("no such topic"))
    })?;
    sink.set_script(|_| Reply::Ack);
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Reject("too large".to_owned()));
    fixture.insert("c", 3).await?;
    let blocked = wait_for_reason(&fixture, "blocked-key").await?;
    sink.set_script(|_| Reply::Ack);
    apply_fix(&fixture, &blocked)?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

    fixture
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('defualt', 'Order', 'd')",
        )
        .await?;
    let misspelt = wait_for_reason(&fixture, "unknown-queue").await?;
    apply_fix(&fixture, &misspelt)?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;

    fixture.outbox(&["pause", "default"])?;
    fixture.insert("e", 1).await?;
    let paused = wait_for_reason(&fixture, "paused").await?;
    apply_fix(&fixture, &paused)?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    rejected_claims(engine, &mut fixture).await.with_context(|| relay.log())?;
    fixture.outbox(&["check"])?;
    match engine {
        Engine::Postgres => locks(&mut fixture, &console).await?,
        Engine::Sqlite => {
            fixture.execute("BEGIN IMMEDIATE").await?;
            wait_for_reason(&fixture, "table-lock").await?;
            fixture.execute("COMMIT").await?;
        }
    }

    // A crashed relay is reported even while its queue is empty, and before any event is old.
    relay.kill();
    fixture.wait_for_sessions_to_end().await?;
    fixture.backdate("outbox_relays", "seen_at", LONG_AGO).await?;
    wait_for_reason(&fixture, "no-relay").await?;
    fixture.insert("f", 1).await?;
    let gone = why(&fixture, &[])?[0].take();
    ensure!(gone["text"].as_str().is_some_and(|text| text.contains("no heartbeat for 10 min")), "{gone}");
    ensure!(fixture.outbox(&["status"])?.contains("no relay"));
    let words = arguments(command(&gone)?)?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let _relay = Relay::start(&fixture.path("command.toml"), &words, &fixture.path("restarted.log"))?;
    wait_until_clear(&mut fixture).await
}

/// Checks that `outbox why` shows the database's error if the relay cannot claim events.
async fn rejected_claims(engine: Engine, fixture: &mut Fixture) -> Result<()> {
    let (reject, accept) = match engine {
        Engine::Postgres => (
            "ALTER TABLE outbox_claims ADD CONSTRAINT no_more_claims CHECK (false) NOT VALID",
            "ALTER TABLE outbox_claims DROP CONSTRAINT no_more_claims",
        ),
        Engine::Sqlite => (
            "CREATE TRIGGER reject BEFORE INSERT ON outbox_claims BEGIN SELECT RAISE(ABORT, 'no_more_claims'); END",
            "DROP TRIGGER reject",
        ),
    };
    fixture.execute(reject).await?;
    fixture.insert("unclaimable", 1).await?;
    let reason = wait_for_reason(fixture, "database-error").await?;
    ensure!(
        reason["severity"] == "stopped" && reason["text"].to_string().contains("no_more_claims"),
        "{reason}"
    );
    fixture.execute(accept).await?;
    wait_until_clear(fixture).await
}

/// Checks the diagnosis when another session holds a row lock or a table lock.
async fn locks(fixture: &mut Fixture, console: &str) -> Result<()> {
    fixture.outbox(&["pause", "default"])?;
    fixture.insert("locked", 1).await?;
    let mut other_session = PgConnection::connect(&fixture.url).await?;
    let mut transaction = other_session.begin().await?;
    let row = sqlx::query("SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' FOR UPDATE");
    let id: String = row.fetch_one(&mut *transaction).await?.try_get(0)?;
    fixture.outbox(&["resume", "default"])?;
    let locked = fixture.outbox(&["why", &id])?;
    ensure!(locked.contains("is locked by pid") && locked.contains("pg_terminate_backend"), "{locked}");
    fixture.insert("locked", 1).await?;
    let next = sqlx::query(
        "SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' ORDER BY seq DESC LIMIT 1",
    );
    let next: String = next.fetch_one(&mut *transaction).await?.try_get(0)?;
    let behind = fixture.outbox(&["why", &next])?;
    ensure!(behind.contains(&format!("outbox why {id}")), "{behind}");
    let mut innocent = PgConnection::connect(&fixture.url).await?;
    let insert =
        "BEGIN; INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', 'innocent')";
    sqlx::raw_sql(insert).execute(&mut innocent).await?;
    tokio::time::sleep(Duration::from_secs(6)).await;
    let reason = wait_for_reason(fixture, "open-transaction").await?;
    ensure!(why(fixture, &[])?[1].is_null(), "only the session that locks an event may be named");
    innocent.close().await?;
    let text = reason["text"].as_str().unwrap_or_default();
    let terminate = text.split('`').find(|part| part.contains("pg_terminate_backend"));
    ensure!(text.contains("rolls back"), "{text}");
    fixture.execute(terminate.with_context(|| text.to_owned())?).await?;
    ensure!(transaction.rollback().await.is_err(), "the wrong session was terminated");
    wait_until_clear(fixture).await?;

    let mut other_session = PgConnection::connect(&fixture.url).await?;
    let mut transaction = other_session.begin().await?;
    sqlx::query("LOCK TABLE outbox_tasks IN ACCESS EXCLUSIVE MODE").execute(&mut *transaction).await?;
    wait_for_reason(fixture, "table-lock").await?;
    let status = fixture.outbox_fails(&["status"])?;
    ensure!(status.contains("LOCK TABLE"), "{status}");
    let first = get(console, "/")?;
    ensure!(first.contains("an outbox table is locked"), "{first}");
    for other in ["/events", "/failures", &format!("/event/{id}"), "/ask?what=retry&queue=default"] {
        let response = get(console, other)?;
        ensure!(
            response.contains("303 See Other") && response.contains("location: /"),
            "{other}: {response}"
        );
    }
    transaction.rollback().await?;
    wait_until_clear(fixture).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_on_the_heartbeats_is_diagnosed() -> Result<()> {
    second_table_lock("outbox_relays").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_on_the_migration_history_is_diagnosed() -> Result<()> {
    second_table_lock("outbox_migrations").await
}

/// Each command waits for its query timeout, so each table has a test of its own.
async fn second_table_lock(table: &str) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = with_two_queues(Engine::Postgres, &sink).await?;
    let _relay = fixture.relay("relay")?;
    fixture.insert("before", 1).await?;
    wait_until_clear(&mut fixture).await?;
    fixture.execute("BEGIN").await?;
    fixture.execute(&format!("LOCK TABLE outbox_tasks, {table}")).await?;
    assert_eq!(why(&fixture, &[])?[0]["code"], "table-lock");
    for command in ["relays", "check"] {
        ensure!(fixture.outbox_fails(&[command])?.contains("LOCK TABLE"), "{command}");
    }
    fixture.execute("ROLLBACK").await?;
    wait_until_clear(&mut fixture).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_that_waits_behind_a_backup_is_named_and_can_be_cancelled() -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = with_two_queues(Engine::Postgres, &sink).await?;
    let mut backup = Database::connect(Engine::Postgres, &fixture.url).await?;
    let mut migration = Database::connect(Engine::Postgres, &fixture.url).await?;
    let pid = "SELECT pg_backend_pid()::bigint";
    let (holder, waiter) = (backup.number(pid).await?, migration.number(pid).await?);
    backup.execute("BEGIN").await?;
    backup.execute("LOCK TABLE outbox_tasks IN ACCESS SHARE MODE").await?;
    let alter =
        tokio::spawn(async move { migration.execute("ALTER TABLE outbox_tasks ADD note text").await });
    // Younger transactions are not reported.
    let is_waiting = format!(
        "SELECT count(*) FROM pg_stat_activity
         WHERE pid = {waiter} AND wait_event_type = 'Lock' AND xact_start < now() - interval '2 seconds'"
    );
    fixture.until(&is_waiting, 1, HANG_TIMEOUT).await?;

    let reasons = why(&fixture, &[])?;
    ensure!(reasons[0]["code"] == "table-lock" && reasons[1].is_null(), "{reasons}");
    let text = reasons[0]["text"].as_str().unwrap_or_default();
    let parts = [format!("held by pid {holder} "), format!("behind pid {waiter},"), "ALTER TABLE".to_owned()];
    ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
    let cancel = text.split('`').find(|part| part.contains("pg_cancel_backend"));
    fixture.execute(cancel.with_context(|| text.to_owned())?).await?;
    ensure!(tokio::time::timeout(HANG_TIMEOUT, alter).await??.is_err(), "the migration was not cancelled");
    assert_eq!(why(&fixture, &[])?, json!([]));
    backup.execute("COMMIT").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_command_fixes_all_events_with_one_cause() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        bulk_faults(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn bulk_faults(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Reject("it's too large".to_owned())).await?;
    let mut fixture = with_two_queues(engine, &sink).await?;
    let _relay = fixture.relay("relay")?;
    let parked = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL AND available_at IS NOT NULL";
    fixture.execute(&bulk_insert("default", 900, 300)).await?;
    fixture.until(parked, 600, HANG_TIMEOUT).await?;
    let blocked = wait_for_reason(&fixture, "blocked-key").await?;
    ensure!(blocked["waiting"] == 600 && blocked["title"].to_string().contains("300 keys"), "{blocked}");
    ensure!(why(&fixture, &["loose"])? == json!([]), "another queue's failures were reported");
    let key = why(&fixture, &["Order/7"])?;
    let padded = format!(" {} ", key["id"].as_str().context("no id")?);
    ensure!(key["text"] == why(&fixture, &[&padded])?["text"], "{key}");
    ensure!(key["text"].to_string().contains("too large"), "{key}");
    sink.set_script(|_| Reply::Ack);
    apply_fix(&fixture, &blocked)?;
    wait_until_clear(&mut fixture).await?;

    sink.set_script(|_| Reply::Reject("too large".to_owned()));
    fixture.execute(&bulk_insert("loose", 3, 3)).await?;
    fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await?;
    let groups = run(&fixture, command(&wait_for_reason(&fixture, "failed").await?)?)?;
    sink.set_script(|_| Reply::Ack);
    run(&fixture, groups[groups.find("outbox failed retry").context("no command")?..].trim_end())?;
    wait_until_clear(&mut fixture).await?;

    fixture.execute(&bulk_insert("webhooks", 3, 3)).await?;
    run(&fixture, &command(&wait_for_reason(&fixture, "unserved").await?)?.replace("QUEUE", "default"))?;
    wait_until_clear(&mut fixture).await?;

    let arguments = ["replay", "--queue", "loose", "--rate", "0.5"];
    let replay = Relay::start(&fixture.path("command.toml"), &arguments, &fixture.path("replay.log"))?;
    fixture
        .until("SELECT count(*) FROM outbox_actions WHERE what = 'replay' AND events > 0", 1, HANG_TIMEOUT)
        .await?;
    replay.terminate();
    apply_fix(&fixture, &wait_for_reason(&fixture, "unfinished-action").await?)?;
    fixture.until("SELECT events FROM outbox_actions WHERE what = 'replay'", 3, HANG_TIMEOUT).await?;
    wait_until_clear(&mut fixture).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_events_are_reported_and_can_be_retried_now() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        retries(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn retries(engine: Engine) -> Result<()> {
    let receiver = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = with_two_queues(engine, &receiver).await?;
    let retried = "SELECT count(*) FROM outbox_tasks WHERE retry_count = 1 AND status = 'PENDING'";
    // A failure counts as an attempt only if the sink accepts other events at the same time.
    let reject_some = |delivery: &Delivery| match delivery.key().1 {
        "0" => Reply::Ack,
        _ => Reply::Nack("out of stock".to_owned()),
    };
    for (queue, failing, waiting) in [("default", 4, 8), ("loose", 8, 8)] {
        receiver.set_script(reject_some);
        fixture.execute(&bulk_insert(queue, 10, 5)).await?;
        fixture.backdate("outbox_tasks", "created_at", LONG_AGO).await?;
        let _relay = fixture.relay("relay")?;
        fixture.until(retried, failing, HANG_TIMEOUT).await?;
        fixture.until(UNSETTLED, waiting, HANG_TIMEOUT).await?;
        let reason = why(&fixture, &[])?[0].take();
        ensure!(reason["code"] == "retried-key" && reason["waiting"] == waiting, "{reason}");
        ensure!(reason["text"].to_string().contains("out of stock"), "{reason}");
        if queue == "default" {
            let status: Value = serde_json::from_str(&fixture.outbox(&["status", "--format", "json"])?)?;
            let age = status[0]["oldest_pending_age"].as_f64();
            ensure!(age > Some(590.0), "a failed attempt reset the age: {status}");
        }

        // An event's own cause is shown even while its queue has a problem.
        fixture.outbox(&["pause", queue])?;
        let id = fixture.texts(&retried.replace("count(*)", "CAST(id AS TEXT)")).await?.remove(0);
        let own = why(&fixture, &[&id])?;
        ensure!(
            ["out of stock", "is paused"].iter().all(|part| own["text"].to_string().contains(part)),
            "{own}"
        );
        fixture.outbox(&["resume", queue])?;

        receiver.set_script(|_| Reply::Ack);
        apply_fix(&fixture, &own)?;
        fixture.until(retried, failing - 1, HANG_TIMEOUT).await?;
        apply_fix(&fixture, &reason)?;
        wait_until_clear(&mut fixture).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sweep_fixes_what_a_crashed_relay_left_behind() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        crashed_relay(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn crashed_relay(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Hold).await?;
    let mut fixture = with_two_queues(engine, &sink).await?;
    let mut crashed = fixture.relay("crashed")?;
    fixture.insert("a", 1).await?;
    wait_until("the event to be sent", HANG_TIMEOUT, || sink.held() == 1)?;
    fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
    crashed.kill();
    fixture.wait_for_sessions_to_end().await?;
    sink.set_script(|_| Reply::Ack);
    for (table, column) in [("outbox_relays", "seen_at"), ("outbox_claims", "claimed_at")] {
        fixture.backdate(table, column, LONG_AGO).await?;
    }
    let mut other = fixture.relay("other")?;
    let reason = wait_for_reason(&fixture, "unresponsive-relay").await?;
    ensure!(reason["text"].to_string().contains("Relay crashed"), "{reason}");
    other.terminate();
    other.wait(HANG_TIMEOUT)?;

    fixture.backdate("outbox_claims", "lease_until", LONG_AGO).await?;
    apply_fix(&fixture, &wait_for_reason(&fixture, "expired-claims").await?)?;
    fixture.outbox(&["run", "--once"])?;
    wait_until_clear(&mut fixture).await?;

    sink.set_script(|_| Reply::Reject("too large".to_owned()));
    fixture.insert("b", 2).await?;
    fixture.outbox(&["run", "--once"])?;
    sink.set_script(|_| Reply::Ack);
    fixture.execute("DELETE FROM outbox_tasks WHERE status = 'FAILED'").await?;
    fixture.backdate("outbox_blocked_keys", "since", LONG_AGO).await?;
    apply_fix(&fixture, &wait_for_reason(&fixture, "headless-key").await?)?;
    fixture.outbox(&["run", "--once"])?;
    wait_until_clear(&mut fixture).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_busy_system_raises_no_alarm() -> Result<()> {
    on_both_engines(busy).await
}

/// Keeps two relays busy with a backlog for longer than a heartbeat interval. On PostgreSQL, an application
/// transaction that has written an event stays open all the time.
async fn busy(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::AckAfter(Duration::from_millis(100))).await?;
    let mut fixture = with_two_queues(engine, &sink).await?;
    let _relays = [fixture.relay("one")?, fixture.relay("two")?];
    fixture.until("SELECT count(*) FROM outbox_relays", 2, HANG_TIMEOUT).await?;
    let mut application = Database::connect(engine, &fixture.url).await?;
    if engine == Engine::Postgres {
        application.execute("BEGIN").await?;
        application.execute(&bulk_insert("default", 1, 1)).await?;
    }
    let end = Instant::now() + Duration::from_secs(18);
    while Instant::now() < end {
        fixture.execute(&bulk_insert("default", 100, 5)).await?;
        fixture.execute(&bulk_insert("loose", 50, 5)).await?;
        let found = why(&fixture, &[])?;
        // The snapshot may fall between two batches, which is noted but is no alarm.
        let is_calm = found.as_array().is_some_and(|all| all.iter().all(|one| one["code"] == "no-progress"));
        ensure!(is_calm, "{found}");
        let text = fixture.outbox(&["why"])?;
        ensure!(!text.contains("Nothing has stalled yet"), "{text}");
        fixture.outbox(&["check"])?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    ensure!(fixture.count("PUBLISHED").await? > 100, "the relays were not busy");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_keeps_watching_through_a_database_outage() -> Result<()> {
    let sink = Controller::bind(|_| Reply::Ack).await?;
    let mut fixture = with_two_queues(Engine::Postgres, &sink).await?;
    let watch = fixture.start(&["status", "--watch"])?;
    watch.wait_for_log("default", HANG_TIMEOUT).await?;
    let (server, name) = fixture.url.rsplit_once('/').context("the URL has no database")?;
    let mut admin = Database::connect(Engine::Postgres, &format!("{server}/postgres")).await?;
    let allow = |is_allowed| format!("ALTER DATABASE {name} ALLOW_CONNECTIONS {is_allowed}");
    let (refuse, accept) = (allow(false), allow(true));
    admin.execute(&refuse).await?;
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                      WHERE datname = current_database() AND pid <> pg_backend_pid()";
    fixture.execute(disconnect).await?;
    watch.wait_for_log("retrying", HANG_TIMEOUT).await?;
    admin.execute(&accept).await?;
    fixture.execute(&bulk_insert("after-the-outage", 1, 1)).await?;
    watch.wait_for_log("after-the-outage", HANG_TIMEOUT).await.map(drop)
}
