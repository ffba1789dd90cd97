//! Tests that bulk actions survive their process, hold back and protect their events, and report any shortfall.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_store::ACTION_LEASE;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::Relay;
use outbox_tests::stall::kill_in_second_batch;
use serde_json::{Value, json};
use tokio::time::sleep;

const BATCH_SIZE: i64 = 500;
const CONFIG: &str = "[queues.default]\nsink = \"null\"\n[queues.aside]\nsink = \"null\"\nkeep_for = \"1s\"\n\
                      [sinks.null]\ntype = \"null\"\n";

macro_rules! on_both_engines {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            use super::*;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn postgres() -> Result<()> {
                super::$name(Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?, Engine::Postgres).await
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn sqlite() -> Result<()> {
                super::$name(Fixture::new(Engine::Sqlite, CONFIG.to_owned()).await?, Engine::Sqlite).await
            }
        }
    )*};
}

on_both_engines!(
    a_killed_action_changes_each_event_exactly_once,
    a_cancel_holds_its_queue_only_while_it_runs,
    retention_spares_the_events_of_an_unfinished_action,
    an_abandoned_action_expires,
    an_undo_stops_a_running_action,
    a_replay_keeps_the_record_of_the_first_delivery,
    deleting_events_leaves_nothing_behind,
);

async fn insert(fixture: &mut Fixture, queue: &str, count: i64) -> Result<()> {
    let sql = format!(
        "WITH RECURSIVE g(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < {count})
         INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) SELECT '{queue}', 'Order', CAST(i % 997 AS TEXT) FROM g"
    );
    fixture.execute(&sql).await
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Parses the JSON document in a command's combined output.
pub(crate) fn document(output: &str) -> Result<Value> {
    let line = output
        .lines()
        .find(|line| line.starts_with(['{', '[']))
        .with_context(|| format!("no JSON in {output}"))?;
    Ok(serde_json::from_str(line)?)
}

fn latest_action(fixture: &Fixture) -> Result<Value> {
    Ok(document(&fixture.outbox(&words("actions --format json"))?)?[0].take())
}

/// Starts a command, and waits until it has processed some events.
async fn start_action(fixture: &mut Fixture, command: &str) -> Result<Relay> {
    let last =
        fixture.number("SELECT coalesce(max(no), 0) FROM outbox_actions WHERE command IS NULL").await?;
    let process = fixture.start(&words(command))?;
    let sql = format!("SELECT count(*) FROM outbox_actions WHERE no > {last} AND processed > 0");
    fixture.until(&sql, 1, HANG_TIMEOUT).await.with_context(|| process.log())?;
    Ok(process)
}

async fn a_killed_action_changes_each_event_exactly_once(mut fixture: Fixture, engine: Engine) -> Result<()> {
    let events = if outbox_tests::is_long_run() { 50_000 } else { 1_200 };
    insert(&mut fixture, "default", events).await?;
    let later = if engine == Engine::Postgres { "now() + interval '1 day'" } else { "created_at + 86400000" };
    let backoff = format!("last_error = 'timeout', available_at = {later}");
    // Each step has an optional SET clause that prepares the events, a command, and the condition that it establishes.
    for (prepare, command, result) in [
        ("", "cancel --since 1h", "receipt = 'cancelled'"),
        ("", "actions undo 1", "status = 'PENDING'"),
        ("", "move --queue default --to aside", "queue = 'aside'"),
        ("", "actions undo 3", "queue = 'default'"),
        (&backoff, "retry-now --all", &*format!("available_at < {later}")),
        ("status = 'FAILED'", "failed discard --all", "receipt = 'discarded'"),
        ("", "failed restore --all", "failed_at IS NOT NULL"),
        ("", "failed retry --all", "status = 'PENDING'"),
        ("status = 'PUBLISHED'", "replay --since 1h --new-ids", "status = 'PENDING'"),
        ("", "replay --since 1h", "CAST(headers AS TEXT) LIKE '%x-outbox-replay%'"),
    ] {
        if !prepare.is_empty() {
            fixture.execute(&format!("UPDATE outbox_tasks SET {prepare}")).await?;
        }
        let actions = fixture.number("SELECT count(*) FROM outbox_actions").await?;
        kill_in_second_batch(&mut fixture, &words(command)).await?;
        let killed = latest_action(&fixture)?;
        assert_eq!(json!([killed["can_resume"], killed["events"]]), json!([true, BATCH_SIZE]), "{command}");
        fixture.outbox(&words(command))?;
        let action = latest_action(&fixture)?;
        let expected = json!([actions + 1, "done", events, events]);
        assert_eq!(
            json!([action["no"], action["state"], action["events"], action["total"]]),
            expected,
            "{command}"
        );
        let changed = fixture.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {result}")).await?;
        assert_eq!(changed, events, "{command}");
    }
    assert_eq!(fixture.number("SELECT count(*) FROM outbox_tasks").await?, 2 * events);
    assert_eq!(fixture.number("SELECT count(*) FROM outbox_actions WHERE undone_at IS NOT NULL").await?, 2);
    assert_eq!(fixture.number("SELECT count(*) FROM outbox_action_selection").await?, 0);
    Ok(())
}

/// Starts a cancel of 3,000 events that takes many minutes, and waits until it has cancelled some.
async fn start_slow_cancel(fixture: &mut Fixture) -> Result<Relay> {
    insert(fixture, "default", 3000).await?;
    // A cancel has no rate limit, so record one with a limit as if it had been interrupted.
    for sql in [
        "INSERT INTO outbox_actions (who, what, filter, command, state, total, selected, processed, interval_us)
         VALUES ('test', 'cancel', '--all', 'cancel --all', 'interrupted', 3000, 3000, 0, 200000)",
        "INSERT INTO outbox_action_selection (action, ordinal, id, change) SELECT 1, seq - 1, id, 'cancel' FROM outbox_tasks",
    ] {
        fixture.execute(sql).await?;
    }
    start_action(fixture, "actions resume 1").await
}

/// A cancel that is suspended for a few seconds loses its hold on the queue, so make each hold an hour longer. Returns
/// the statement that undoes this.
async fn extend_holds(fixture: &mut Fixture, engine: Engine) -> Result<&'static str> {
    if engine == Engine::Sqlite {
        let trigger = "CREATE TRIGGER extend AFTER UPDATE OF held_until ON outbox_queues
                       BEGIN UPDATE outbox_queues SET held_until = held_until + 3600000 WHERE queue = NEW.queue; END";
        return fixture.execute(trigger).await.map(|()| "DROP TRIGGER extend");
    }
    let function = "CREATE FUNCTION extend() RETURNS trigger LANGUAGE plpgsql
                    AS $$ BEGIN NEW.held_until = NEW.held_until + interval '1 hour'; RETURN NEW; END $$";
    fixture.execute(function).await?;
    let trigger = "CREATE TRIGGER extend BEFORE UPDATE OF held_until ON outbox_queues FOR EACH ROW EXECUTE FUNCTION extend()";
    fixture.execute(trigger).await.map(|()| "DROP TRIGGER extend ON outbox_queues")
}

async fn a_cancel_holds_its_queue_only_while_it_runs(mut fixture: Fixture, engine: Engine) -> Result<()> {
    const EVENTS: i64 = 20_000;
    insert(&mut fixture, "default", EVENTS).await?;
    insert(&mut fixture, "aside", 1).await?;
    fixture.outbox(&words("pause default"))?;
    let relay = fixture.relay("relay")?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 1, HANG_TIMEOUT).await?;

    let remove_trigger = extend_holds(&mut fixture, engine).await?;
    let mut cancel = start_action(&mut fixture, "cancel --queue default").await?;
    fixture.execute("UPDATE outbox_queues SET paused = false").await?;
    ensure!(cancel.wait(HANG_TIMEOUT)?.success(), "{}", cancel.log());
    assert_eq!(fixture.count("FAILED").await?, EVENTS);
    assert_eq!(fixture.number("SELECT count(*) FROM outbox_queues WHERE held_until IS NOT NULL").await?, 0);
    fixture.execute(remove_trigger).await?;

    fixture.outbox(&words("pause default"))?;
    let selected = 3 * BATCH_SIZE;
    insert(&mut fixture, "default", selected).await?;
    kill_in_second_batch(&mut fixture, &words("cancel --queue default")).await?;
    fixture.outbox(&words("resume default"))?;
    fixture.backdate("outbox_queues", "held_until", ACTION_LEASE).await?;
    let unsettled = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";
    fixture.until(unsettled, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let result = document(&fixture.outbox_fails(&words("cancel --queue default --format json"))?)?;
    assert_eq!(
        json!([result["events"], result["skipped"], result["state"]]),
        json!([BATCH_SIZE, selected - BATCH_SIZE, "done"])
    );
    assert!(result["error"].as_str().is_some_and(|error| error.contains("already delivered")), "{result}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancel_also_holds_an_unordered_queue() -> Result<()> {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let config = CONFIG.replace("[queues.default]", "[queues.default]\nordering = \"none\"");
        a_cancel_holds_its_queue_only_while_it_runs(Fixture::new(engine, config).await?, engine).await?;
    }
    Ok(())
}

async fn retention_spares_the_events_of_an_unfinished_action(mut fixture: Fixture, _: Engine) -> Result<()> {
    insert(&mut fixture, "aside", 100).await?;
    fixture.execute("INSERT INTO outbox_queues (queue) VALUES ('aside')").await?;
    fixture.execute("UPDATE outbox_tasks SET status = 'PUBLISHED'").await?;
    let mut replay = start_action(&mut fixture, "replay --all --rate 0.01").await?;
    replay.terminate();
    assert_eq!(replay.wait(HANG_TIMEOUT)?.code(), Some(1));
    assert!(replay.log().contains("interrupted after 1 of 100 events"), "{}", replay.log());
    assert_eq!(latest_action(&fixture)?["state"], "interrupted");

    sleep(Duration::from_millis(1100)).await;
    fixture.outbox(&["sweep"])?;
    assert_eq!(fixture.count("PUBLISHED").await?, 99);
    fixture.outbox(&words("actions abort 1"))?;
    assert!(fixture.outbox_fails(&words("actions resume 1"))?.contains("cannot be resumed"));
    fixture.outbox(&["sweep"])?;
    assert_eq!(fixture.count("PUBLISHED").await?, 0);
    Ok(())
}

async fn an_abandoned_action_expires(mut fixture: Fixture, engine: Engine) -> Result<()> {
    const WEEK: i64 = 7 * 24 * 60;
    insert(&mut fixture, "default", 1).await?;
    // An action with `selected < total` was still storing its selection.
    for (selected, idle_minutes) in [(2, WEEK - 1), (2, WEEK + 1), (1, 9), (1, 11)] {
        let lease_until = match engine {
            Engine::Postgres => format!("now() - interval '{idle_minutes} minutes'"),
            Engine::Sqlite => format!("(unixepoch() - {idle_minutes} * 60) * 1000"),
        };
        let sql = format!(
            "INSERT INTO outbox_actions (who, what, filter, command, state, total, selected, processed, lease_until)
             VALUES ('test', 'cancel', '--all', 'cancel --all', 'interrupted', 2, {selected}, 0, {lease_until})"
        );
        fixture.execute(&sql).await?;
    }
    let select = "INSERT INTO outbox_action_selection (action, ordinal, id, change)
                  SELECT a.no, 0, t.id, 'cancel' FROM outbox_actions a, outbox_tasks t";
    fixture.execute(select).await?;

    let _relay = fixture.relay("relay")?;
    fixture.until("SELECT count(*) FROM outbox_actions WHERE command IS NULL", 2, HANG_TIMEOUT).await?;
    let selections = "SELECT CAST(action AS TEXT) FROM outbox_action_selection ORDER BY action";
    assert_eq!(fixture.texts(selections).await?, ["1", "3"]);
    assert!(fixture.outbox_fails(&words("actions resume 2"))?.contains("cannot be resumed"));
    Ok(())
}

async fn an_undo_stops_a_running_action(mut fixture: Fixture, _: Engine) -> Result<()> {
    let mut cancel = start_slow_cancel(&mut fixture).await?;
    assert_eq!(latest_action(&fixture)?["state"], "running");
    fixture.outbox(&words("actions undo 1"))?;
    assert_eq!(cancel.wait(HANG_TIMEOUT)?.code(), Some(1));
    assert!(cancel.log().contains("action 1 was aborted after"), "{}", cancel.log());
    assert_eq!(fixture.count("PENDING").await?, 3000);
    fixture.check_invariants().await
}

async fn a_replay_keeps_the_record_of_the_first_delivery(mut fixture: Fixture, _: Engine) -> Result<()> {
    let insert = r#"INSERT INTO outbox_tasks (aggregate_type, aggregate_id, headers) VALUES ('Order', '1', '{"b":"}","a":"1"}')"#;
    fixture.execute(insert).await?;
    fixture.execute("UPDATE outbox_tasks SET status = 'PUBLISHED', receipt = 'offset 7'").await?;
    let id = fixture.texts("SELECT CAST(id AS TEXT) FROM outbox_tasks").await?.remove(0);
    let show = |fixture: &Fixture| document(&fixture.outbox(&["show", &id, "--format", "json"])?);
    let delivered = show(&fixture)?["event"].take();

    fixture.outbox(&words("replay --all"))?;
    assert_eq!(
        show(&fixture)?["deliveries"],
        json!([{ "at": delivered["settled_at"], "receipt": "offset 7" }])
    );
    assert!(fixture.outbox(&["show", &id])?.contains("offset 7"));
    fixture.outbox(&words("cancel --all"))?;
    assert_eq!(show(&fixture)?["event"], delivered);
    fixture.outbox(&words("actions undo 2"))?;
    assert_eq!(show(&fixture)?["event"]["state"], "waiting");
    assert_eq!(show(&fixture)?["deliveries"].as_array().map(Vec::len), Some(1));
    fixture.outbox(&words("cancel --all"))?;

    fixture.outbox(&words("replay --all --new-ids"))?;
    fixture.outbox(&words("replay --all"))?;
    let headers = fixture.texts("SELECT CAST(headers AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
    assert_eq!(headers[0], r#"{"b":"}","a":"1","x-outbox-replay":"6"}"#);
    assert!(
        headers[1].ends_with(&format!(r#","x-outbox-original-id":"{id}","x-outbox-original-seq":"1"}}"#)),
        "{headers:?}"
    );
    assert_eq!(fixture.number("SELECT count(DISTINCT created_at) FROM outbox_tasks").await?, 1);
    fixture.outbox(&words("run --once"))?;
    assert_eq!(fixture.count("PUBLISHED").await?, 2);
    fixture.check_invariants().await
}

async fn deleting_events_leaves_nothing_behind(mut fixture: Fixture, _: Engine) -> Result<()> {
    insert(&mut fixture, "removed", 1200).await?;
    insert(&mut fixture, "default", 1).await?;
    fixture.execute("UPDATE outbox_tasks SET status = 'FAILED', last_error = 'rejected'").await?;
    fixture
        .execute(
            "INSERT INTO outbox_tries (seq, at, error) SELECT seq, created_at, last_error FROM outbox_tasks",
        )
        .await?;
    assert!(fixture.outbox_fails(&words("forget removed"))?.contains("waiting or failed events"));
    fixture.outbox(&words("failed discard --all"))?;

    let result = document(&fixture.outbox(&words("forget removed --format json"))?)?;
    assert_eq!(result, json!({ "queue": "removed", "deleted_events": 1200 }));
    fixture.outbox(&words("pause default"))?;
    assert!(fixture.outbox_fails(&words("forget default"))?.contains("would end the pause"));
    fixture.outbox(&words("resume default"))?;
    assert!(fixture.outbox(&words("forget default"))?.contains("still in use"));
    assert_eq!(latest_action(&fixture)?["what"], "forget");
    for (table, rows) in
        [("outbox_tasks", 1), ("outbox_tries", 1), ("outbox_blocked_keys", 0), ("outbox_queues", 0)]
    {
        assert_eq!(fixture.number(&format!("SELECT count(*) FROM {table}")).await?, rows, "{table}");
    }
    Ok(())
}
