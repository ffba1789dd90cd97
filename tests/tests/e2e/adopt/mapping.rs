//! Tests presets, custom mappings, mistakes and the life cycle of an adoption.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Engine;
use serde_json::json;

use super::{ADOPT_EVENTS, App, EVENTS, insert, on_both_engines, payloads};

on_both_engines!(
    rows_in_every_state_come_along_and_undo_stops_forwarding,
    a_bad_mapping_changes_nothing,
    the_backlog_is_ordered_by_the_source_columns,
    a_preset_is_rejected_for_other_status_values,
    the_debezium_preset_forwards_only_new_rows,
    the_jobs_preset_converts_times_and_limits,
    the_printed_script_adopts_a_table_with_awkward_names,
    check_suggests_a_command_that_repairs_the_adoption,
    rows_are_deleted_in_place_of_a_poller_that_deletes_them,
    rows_after_the_offset_of_a_poller_are_imported_once,
    header_values_become_strings,
);

async fn rows_in_every_state_come_along_and_undo_stops_forwarding(engine: Engine) -> Result<()> {
    let rows = [insert(4, "PENDING"), insert(3, "PROCESSING"), insert(2, "FAILED"), insert(1, "PUBLISHED")];
    let mut app =
        App::new(engine, &format!("{EVENTS}; {} UPDATE events SET last_error = 'old'", rows.concat()))
            .await?;
    let counts = |result: serde_json::Value| (result["pending"].clone(), result["failed"].clone());
    assert_eq!(counts(app.json(&[&ADOPT_EVENTS[..], &["--dry-run"]].concat())?), (json!(2), json!(1)));
    app.assert_untouched(1).await?;
    assert_eq!(counts(app.json(&ADOPT_EVENTS)?), (json!(2), json!(1)));
    assert_eq!(counts(app.json(&ADOPT_EVENTS)?), (json!(0), json!(0)));

    app.run(&format!(
        "BEGIN; {} ROLLBACK; {} {}",
        insert(90, "PENDING"),
        insert(5, "PENDING"),
        insert(91, "PUBLISHED")
    ))
    .await?;
    assert_eq!(app.fixture.texts("SELECT status FROM events WHERE status <> 'PUBLISHED'").await?, ["FAILED"]);
    assert_eq!(
        app.fixture.texts("SELECT last_error FROM outbox_tasks WHERE last_error IS NOT NULL").await?,
        ["old"]
    );
    app.fixture.check_invariants().await?;
    let undone = app.json(&["adopt", "events", "--undo"])?;
    assert_eq!((&undone["undelivered"], &undone["failed"]), (&json!(3), &json!(1)));
    app.run(&insert(6, "PENDING")).await?;
    assert_eq!(app.deliver()?, [3, 4, 5]);
    app.fixture.outbox(&["failed", "retry", "--all", "--yes"])?;
    assert_eq!(app.deliver()?, [2]);
    assert_eq!(app.fixture.number("SELECT count(*) FROM events WHERE status = 'PENDING'").await?, 1);
    app.fails(&["adopt", "events", "--undo"], "is not adopted").map(drop)
}

async fn a_bad_mapping_changes_nothing(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, &format!("{EVENTS}; CREATE VIEW recent AS SELECT * FROM events")).await?;
    let fails =
        |app: &App, options: &[&str], expected| app.fails(&[&ADOPT_EVENTS, options].concat(), expected);
    // These are detected even though the table is empty.
    for (option, sql, expected) in [
        ("--map", "aggregate_id=\"order_id\"", "--map aggregate_id: "),
        ("--map", "payload=(", "--map payload: "),
        ("--map", "id=n", "must be a UUID"),
        ("--map", "aggregate_type=", "aggregate_type is not mapped"),
        ("--pending", "state = 1", "--pending: "),
        ("--failed", "state = 1", "--failed: "),
        ("--order-by", "state", "--order-by: "),
        ("--mark", "state = 1", "--mark: "),
        ("--mark", "status = 'PUBLISHED'; DELETE FROM events", "--mark: "),
    ] {
        fails(&app, &[option, sql], expected)?;
    }
    app.fails(&["adopt", "event"], "does not exist")?;
    app.fails(&["adopt", "recent"], "not a regular table")?;
    app.fails(&["adopt", "outbox_tasks", "--preset", "textbook"], "the relay's own table")?;

    // Without a backlog, only producers would run into these, so the mapping is tried on a delivered row.
    app.run(&insert(1, "PUBLISHED")).await?;
    fails(&app, &["--mark", "status = 'done'"], "--mark: ")?;
    fails(&app, &["--mark", "status = 'PROCESSING'"], "still pending")?;
    fails(&app, &["--map", "id=aggregate_id"], "uuid")?;
    fails(&app, &["--map", "available_at=aggregate_id"], "time")?;

    let without_key = "INSERT INTO events (n, aggregate_id) VALUES (3, NULL);";
    app.run(&format!("{} {without_key} {}", insert(2, "PENDING"), insert(4, "PENDING"))).await?;
    fails(&app, &["--dry-run"], "NULL in 1 row")?;
    fails(&app, &[], "NULL in 1 row")?;
    app.assert_untouched(3).await?;

    app.run("DELETE FROM events WHERE n >= 3").await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    ensure!(app.run(without_key).await.is_err(), "an unmappable row was accepted");
    assert_eq!(app.deliver()?, [2]);
    Ok(())
}

async fn the_backlog_is_ordered_by_the_source_columns(engine: Engine) -> Result<()> {
    let rows = [insert(10, "PENDING"), insert(9, "PENDING"), insert(1, "FAILED")].concat();
    let app = App::new(engine, &format!("{EVENTS}; {rows}")).await?;
    app.fixture.outbox(&[&ADOPT_EVENTS[..], &["--map", "event_type=n"]].concat())?;
    // An imported dead letter does not block its key.
    let output = app.fixture.outbox(&["run", "--once", "--set", "queues.default.on_failed=block"])?;
    assert_eq!(payloads(&output)?, [9, 10]);
    Ok(())
}

async fn a_preset_is_rejected_for_other_status_values(engine: Engine) -> Result<()> {
    let app = App::new(engine, &EVENTS.replace("PENDING", "pending")).await?;
    app.fails(&ADOPT_EVENTS, "the preset forwards 'PENDING'")?;
    let app = App::new(engine, &EVENTS.replace("PUBLISHED", "SENT")).await?;
    app.fails(&ADOPT_EVENTS, "does not list the preset's status 'PUBLISHED'")?;
    app.fixture.outbox(&[&ADOPT_EVENTS[..], &["--mark", "status = 'SENT'"]].concat()).map(drop)
}

async fn the_debezium_preset_forwards_only_new_rows(engine: Engine) -> Result<()> {
    let row =
        |n: u32, key: &str| format!("INSERT INTO cdc VALUES ('{n:032x}', 'Order', {key}, 'Placed', '{n}');");
    let table = "CREATE TABLE cdc (id text PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload json);";
    let mut app = App::new(engine, &format!("{table} {}", row(1, "'k'"))).await?;
    let result = app.json(&["adopt", "cdc", "--preset", "debezium"])?;
    assert_eq!(result["wal_position"].is_string(), engine == Engine::Postgres);
    // A row that the outbox already has is skipped.
    app.run(&format!("{} {} DELETE FROM cdc; {}", row(2, "'k'"), row(3, "NULL"), row(2, "'k'"))).await?;
    let events = app
        .fixture
        .texts("SELECT id || ' ' || aggregate_id || ' ' || event_type FROM outbox_tasks ORDER BY seq")
        .await?;
    let id = |n| uuid::Uuid::from_u128(n).to_string();
    assert_eq!(events, [format!("{} k Placed", id(2)), format!("{} {:032x} Placed", id(3), 3)]);
    assert_eq!(app.deliver()?, [2, 3]);
    Ok(())
}

async fn the_jobs_preset_converts_times_and_limits(engine: Engine) -> Result<()> {
    let millis = match engine {
        Engine::Postgres => "(extract(epoch from available_at) * 1000)::bigint",
        Engine::Sqlite => "available_at",
    };
    for (kind, time) in [
        ("bigint", "4102444800"),
        ("bigint", "4102444800000"),
        ("timestamp", "'2100-01-01 00:00:00'"),
        ("text", "'2100-01-01T02:00:00.000+02:00'"),
        ("text", "'2100-01-01 02:00:00 +0200'"),
    ] {
        let table = format!(
            "CREATE TABLE jobs (id integer PRIMARY KEY, queue text, payload json, status text DEFAULT 'pending',
               max_attempts integer, priority integer, available_at {kind})"
        );
        let mut app = App::new(engine, &table).await?;
        app.fixture.outbox(&["adopt", "jobs", "--preset", "jobs"])?;
        if engine == Engine::Postgres {
            app.run("SET TimeZone = 'Asia/Tokyo'").await?;
        }
        app.run(&format!("INSERT INTO jobs VALUES (7, 'mail', '7', 'pending', 5, 99999, {time})")).await?;
        app.run("INSERT INTO jobs (id, payload) VALUES (8, '8')").await?;
        let columns = format!(
            "queue || ' ' || aggregate_type || '/' || aggregate_id || ' ' || max_retries || ' ' || priority || ' ' || {millis}"
        );
        let delayed = app
            .fixture
            .texts(&format!("SELECT {columns} FROM outbox_tasks WHERE available_at IS NOT NULL"))
            .await?;
        assert_eq!(delayed, ["mail jobs/7 4 32767 4102444800000"], "{kind} {time}");
        assert_eq!(app.deliver()?, [8]);
    }
    Ok(())
}

async fn the_printed_script_adopts_a_table_with_awkward_names(engine: Engine) -> Result<()> {
    let table = r#""It's {schema} $adopt$""#;
    let row = |n: u32| format!("INSERT INTO {table} (\"No\", \"new\") VALUES ({n}, '{n}');");
    let create = format!("CREATE TABLE {table} (\"No\" integer PRIMARY KEY, \"new\" json, found text);");
    let mut app = App::new(engine, &[create, row(2), row(1)].concat()).await?;
    let key = r"{table} $adopt$ \ '' --";
    let output = app.fixture.outbox(&[
        "adopt",
        table,
        "--sql",
        "--map",
        "aggregate_type='Order'",
        "--map",
        &format!("aggregate_id='{key}'"),
        "--map",
        "payload=\"new\"",
        "--pending",
        "found is null",
        "--mark",
        "found = 'sent' -- a comment",
    ])?;
    let is_note = |line: &&str| line.starts_with("Database: ") || line.starts_with("warning: ");
    let script = output.lines().skip_while(is_note).collect::<Vec<_>>().join("\n");
    assert_eq!(app.fixture.number("SELECT count(*) FROM outbox_tasks").await?, 0);
    // The row after the script relies on the caller's search_path.
    app.run(&format!("BEGIN; {script} {} COMMIT", row(3))).await?;
    assert_eq!(
        app.fixture.texts("SELECT DISTINCT aggregate_id FROM outbox_tasks").await?,
        [key.replace("''", "'")]
    );
    assert_eq!(app.deliver()?, [1, 2, 3]);
    ensure!(app.fixture.outbox(&["check"])?.contains("adopted; forwarding new rows with found is null"));
    app.fixture.outbox(&["adopt", table, "--undo"]).map(drop)
}

async fn check_suggests_a_command_that_repairs_the_adoption(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, EVENTS).await?;
    ensure!(app.fixture.outbox(&["check"])?.contains("events --preset textbook --dry-run"));
    app.fixture.outbox(&[&ADOPT_EVENTS[..], &["--map", "event_type='It''s new'"]].concat())?;
    let disable = match engine {
        Engine::Postgres => "ALTER TABLE events DISABLE TRIGGER outbox_adopt",
        Engine::Sqlite => "DROP TRIGGER outbox_adopt_events",
    };
    for (damage, expected, delivered) in [
        (format!("{disable}; {}", insert(1, "PENDING")), "trigger is missing or disabled", &[1][..]),
        (
            format!(
                "BEGIN; {} COMMIT; UPDATE events SET status = 'PENDING' WHERE n = 2",
                insert(2, "FAILED")
            ),
            "has 1 pending row",
            &[2],
        ),
        ("DROP TABLE events".to_owned(), "dropped or renamed", &[]),
    ] {
        app.run(&damage).await?;
        app.paste(&app.fails(&["check"], expected)?)?;
        assert_eq!(app.deliver()?, delivered);
        app.fixture.outbox(&["check"])?;
    }
    assert_eq!(app.fixture.texts("SELECT DISTINCT event_type FROM outbox_tasks").await?, ["It's new"]);
    Ok(())
}

/// A table without a status, and a mapping for it.
const LOG: &str = "CREATE TABLE log (n integer PRIMARY KEY, body json); INSERT INTO log VALUES (1, '1'), (2, '2'), (3, '3')";
const ADOPT_LOG: [&str; 8] =
    ["adopt", "log", "--map", "aggregate_type='Log'", "--map", "aggregate_id=0", "--map", "payload=body"];

async fn rows_are_deleted_in_place_of_a_poller_that_deletes_them(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, LOG).await?;
    ensure!(
        app.fixture
            .outbox(&[&ADOPT_LOG[..], &["--dry-run"]].concat())?
            .contains("existing rows are not delivered")
    );
    app.fixture.outbox(&[&ADOPT_LOG[..], &["--delete", "--dry-run"]].concat())?;
    assert_eq!(app.fixture.number("SELECT count(*) FROM log").await?, 3);
    app.fixture.outbox(&[&ADOPT_LOG[..], &["--delete"]].concat())?;
    app.run("INSERT INTO log VALUES (4, '4')").await?;
    assert_eq!(
        (app.deliver()?, app.fixture.number("SELECT count(*) FROM log").await?),
        (vec![1, 2, 3, 4], 0)
    );
    app.fixture.outbox(&["check"]).map(drop)
}

async fn rows_after_the_offset_of_a_poller_are_imported_once(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, LOG).await?;
    let adopt = [&ADOPT_LOG[..], &["--backlog", "n > 1"]].concat();
    assert_eq!((&app.json(&adopt)?["pending"], &app.json(&adopt)?["pending"]), (&json!(2), &json!(0)));
    app.run("BEGIN; INSERT INTO log VALUES (4, '0'); UPDATE log SET body = '4' WHERE n = 4; COMMIT").await?;
    assert_eq!(app.deliver()?, [2, 3, 4]);
    let trigger = if engine == Engine::Postgres { "outbox_adopt ON log" } else { "outbox_adopt_log" };
    app.run(&format!("DROP TRIGGER {trigger}; INSERT INTO log VALUES (5, '5')")).await?;
    app.fails(&["check"], "a new --backlog")?;
    ensure!(app.fixture.outbox(&adopt)?.contains("a new --backlog"));
    app.fixture.outbox(&[&ADOPT_LOG[..], &["--backlog", "n > 4"]].concat())?;
    assert_eq!(app.deliver()?, [5]);
    app.fixture.outbox(&["check"]).map(drop)
}

async fn header_values_become_strings(engine: Engine) -> Result<()> {
    let row = |n: u32| {
        let headers = r#"{"version": 1.5, "urgent": true, "absent": null, "name": "a\"b", "list": [1]}"#;
        format!("INSERT INTO events (n, payload, headers) VALUES ({n}, '{n}', '{headers}');")
    };
    let mut app =
        App::new(engine, &format!("{EVENTS}; ALTER TABLE events ADD headers json; {}", row(1))).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&format!("{} {}", row(2), insert(3, "PENDING"))).await?;
    assert_eq!(app.deliver()?, [1, 2, 3]);
    let stored = "SELECT DISTINCT CAST(headers AS text) FROM outbox_tasks WHERE headers IS NOT NULL";
    let stored: Vec<serde_json::Value> = app
        .fixture
        .texts(stored)
        .await?
        .iter()
        .map(|json| serde_json::from_str(json))
        .collect::<Result<_, _>>()?;
    assert_eq!(stored, [json!({"version": "1.5", "urgent": "true", "name": "a\"b", "list": "[1]"})]);
    Ok(())
}
