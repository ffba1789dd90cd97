//! Tests what `outbox adopt` and `outbox check` find in a table's rows.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Engine;
use serde_json::json;

use super::{ADOPT_EVENTS, App, insert, on_both_engines};

on_both_engines!(
    a_preset_that_knows_no_status_is_rejected,
    check_reports_statuses_that_the_mapping_ignores,
    the_meaning_that_a_mapping_drops_is_reported,
    a_mapping_that_makes_only_dead_letters_is_rejected,
    a_preset_works_without_a_status_column,
);

/// A table whose application sets the status, so that its definition says nothing about the values.
const TABLE: &str = "CREATE TABLE events (n integer PRIMARY KEY, aggregate_type text DEFAULT 'Order',
    aggregate_id text DEFAULT 'k', payload json, status text);";

async fn a_preset_that_knows_no_status_is_rejected(engine: Engine) -> Result<()> {
    let rows = [insert(1, "SENT"), insert(2, "SENT"), insert(3, "NEW"), insert(4, "FAILED")].concat();
    let mut app = App::new(engine, &format!("{TABLE} {rows}")).await?;
    let output = app.fails(&ADOPT_EVENTS, "2 rows with status 'SENT', 1 row with status 'NEW'")?;
    let options = ["--pending", "status = 'NEW'", "--dry-run"];
    let status =
        |status, rows, treated_as| json!({ "status": status, "rows": rows, "treated_as": treated_as });
    assert_eq!(
        app.json(&[&ADOPT_EVENTS[..], &options].concat())?["statuses"],
        json!([status("SENT", 2, "ignored"), status("FAILED", 1, "failed"), status("NEW", 1, "pending")])
    );
    app.paste(&output)?;
    app.run(&insert(5, "NEW")).await?;
    assert_eq!(app.deliver()?, [3, 5]);
    assert_eq!(app.fixture.number("SELECT count(*) FROM events WHERE status = 'SENT'").await?, 4);
    Ok(())
}

async fn check_reports_statuses_that_the_mapping_ignores(engine: Engine) -> Result<()> {
    let mut app = App::new(engine, TABLE).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&insert(1, "CANCELLED")).await?;
    ensure!(app.fixture.outbox(&["check"])?.contains("ignoring 1 row with status 'CANCELLED'"));
    app.run(&insert(2, "offen")).await?;
    app.fails(&["check"], "1 row with status 'offen'")?;
    app.run(&insert(3, "pending")).await?;
    app.paste(&app.fails(&["check"], "1 row with status 'pending'")?)?;
    assert_eq!(app.deliver()?, [3]);
    // Rows are being forwarded now, so the unknown status may be intended.
    ensure!(app.fixture.outbox(&["check"])?.contains("1 row with status 'offen'"));
    Ok(())
}

async fn the_meaning_that_a_mapping_drops_is_reported(engine: Engine) -> Result<()> {
    let table = "CREATE TABLE jobs (id integer PRIMARY KEY, queue text, payload json, status text DEFAULT 'pending',
            wake_at timestamp, touched_at timestamp, dedupe text);
        CREATE UNIQUE INDEX one_waiting ON jobs (dedupe) WHERE status = 'pending';
        INSERT INTO jobs (id, queue, wake_at, touched_at) VALUES (1, 'mail', '2100-01-01 00:00:00', '2020-01-01 00:00:00')";
    let app = App::new(engine, table).await?;
    let dry_run = ["adopt", "jobs", "--preset", "jobs", "--dry-run"];
    let output = app.fixture.outbox(&dry_run)?;
    for expected in [
        "wake_at lies in the future in 1 pending row",
        "partial unique index (one_waiting)",
        "queue \"mail\"",
    ] {
        ensure!(output.contains(expected) && !output.contains("touched_at"), "{expected}: {output}");
    }
    let output = app.fixture.outbox(&[&dry_run[..], &["--map", "available_at=wake_at"]].concat())?;
    ensure!(!output.contains("in the future"), "{output}");
    let app = App::new(engine, &format!("{TABLE} ALTER TABLE events ADD id text")).await?;
    ensure!(app.fixture.outbox(&ADOPT_EVENTS)?.contains("each id must be a UUID"));
    Ok(())
}

async fn a_mapping_that_makes_only_dead_letters_is_rejected(engine: Engine) -> Result<()> {
    let app = App::new(engine, &[TABLE, &insert(1, "PENDING"), &insert(2, "PENDING")].concat()).await?;
    let map = |headers| [&ADOPT_EVENTS[..], &["--map", headers]].concat();
    app.fails(
        &map(r#"headers='{"outbox-id": "1"}'"#),
        "every row in a sample of 2 would become a dead letter",
    )?;
    // Only a broker sink has rules for destinations.
    if cfg!(feature = "integrations") {
        let kafka = ["sinks.k.type=kafka", "sinks.k.brokers=127.0.0.1:1", "queues.default.sink=k"]
            .map(|set| ["--set", set]);
        app.fails(
            &[&ADOPT_EVENTS[..], &["--map", "destination='a b'"], &kafka.concat()].concat(),
            "invalid topic name",
        )?;
    }
    let output = app.fixture.outbox(&map("headers=case n when 1 then '[]' end"))?;
    ensure!(output.contains("1 row in a sample of 2 would become a dead letter: headers"), "{output}");
    Ok(())
}

async fn a_preset_works_without_a_status_column(engine: Engine) -> Result<()> {
    let table = "CREATE TABLE events (aggregate_type text, aggregate_id text, payload json, created_at timestamp, sent integer);
        INSERT INTO events VALUES ('Order', 'k', '1', '2020-01-01 00:00:00', 0)";
    let app = App::new(engine, table).await?;
    app.fails(&ADOPT_EVENTS, "no status column")?;
    app.fixture.outbox(&[&ADOPT_EVENTS[..], &["--pending", "sent = 0", "--mark", "sent = 1"]].concat())?;
    assert_eq!(app.deliver()?, [1]);
    Ok(())
}
