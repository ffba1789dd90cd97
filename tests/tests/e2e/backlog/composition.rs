//! Tests the types and keys that `outbox backlog` reports.

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::sql;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::grants::{read_only_grants, unprivileged_role};
use serde_json::{Value, json};

use super::{
    HOUR, column, enqueue, find, hang_statements, hold_a_job, insert, job_queues, json_of, now_plus,
    skip_seq_values, work,
};
use crate::bulk_actions::{document, words};

const COLUMNS: &str = "queue, aggregate_id, event_type";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_backlog_is_counted_exactly_and_ranked_by_size_after_the_most_due() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &["mail", "other"], "").await?;
        let empty = json!({
            "queue": "mail", "waiting": 0, "is_sample": false, "is_complete": true, "types": [], "keys": [], "tenants": [],
            "errors": [],
        });
        assert_eq!(json_of(&fixture, "backlog mail")?, empty);
        assert_contains(&fixture.outbox_fails(&["backlog", "mial"])?, &["mial"]);

        // The first job of the key keeps running, and the others wait behind it.
        enqueue(&mut fixture, "mail", 3, "done").await?;
        work(&fixture, "mail", "true")?;
        insert(&mut fixture, 8, COLUMNS, "'mail', 'acme', 'export'").await?;
        let _worker = hold_a_job(&mut fixture, "mail").await?;
        insert(&mut fixture, 2, COLUMNS, "'mail', 'small', NULL").await?;
        let delayed = format!("'mail', 'later', 'reminder', {}", now_plus(engine, HOUR));
        insert(&mut fixture, 20, &format!("{COLUMNS}, available_at"), &delayed).await?;
        fixture.outbox(&words("enqueue --queue mail --type keyless"))?;
        enqueue(&mut fixture, "other", 30, "export").await?;
        let backlog = json_of(&fixture, "backlog mail")?;
        assert_eq!((&backlog["waiting"], &backlog["is_sample"]), (&json!(30), &json!(false)), "{engine:?}");
        let types = json!([
            {"event_type": "export", "waiting": 7, "due": 7},
            {"event_type": "reminder", "waiting": 20, "due": 0},
            {"event_type": null, "waiting": 2, "due": 2},
            {"event_type": "keyless", "waiting": 1, "due": 1},
        ]);
        assert_eq!(backlog["types"], types, "{engine:?}");
        assert_eq!(backlog["keys"][0], json!({"key": "Tenant/acme", "waiting": 7, "due": 7}), "{engine:?}");
        assert_eq!(backlog["keys"][1]["key"], "Tenant/later", "{engine:?}");
        let text = fixture.outbox(&["backlog", "mail"])?;
        assert_contains(&text, &["30 jobs are waiting", "export", "Tenant/acme"]);
        ensure!(!text.contains('~') && !text.contains("sample"), "{text}");

        // An endpoint's deliveries have many keys, but form one group.
        insert(&mut fixture, 78, COLUMNS, "'many', n % 12, 'type' || (n % 12)").await?;
        insert(&mut fixture, 9, COLUMNS, "'many', n, 'delivery'").await?;
        fixture.execute("UPDATE outbox_tasks SET aggregate_type = 'endpoint:ep1' WHERE event_type = 'delivery'").await?;
        let many = json_of(&fixture, "backlog many")?;
        assert_eq!(column(&many["types"], "due"), json!([9, 7, 7, 7, 7, 7, 7, 6, 6, 6]), "{engine:?}");
        assert_eq!(column(&many["keys"], "due"), json!([9, 7, 7, 7, 7]), "{engine:?}");
        assert_eq!(many["keys"][0]["key"], "endpoint:ep1", "{engine:?}");
        assert_contains(&fixture.outbox(&["backlog", "many"])?, &["(others)"]);
        Ok(())
    })
    .await
}

/// The flood lies at neither end of the queue, and in a tiny part of its range of `seq` values.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sample_finds_a_flood_in_the_middle_of_the_queue() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &["mail"], "").await?;
        let ordinary = "'mail', n % 3000, CASE n % 2 WHEN 0 THEN 'welcome' ELSE 'receipt' END";
        insert(&mut fixture, 1, COLUMNS, ordinary).await?;
        skip_seq_values(&mut fixture).await?;
        insert(&mut fixture, 10_499, COLUMNS, ordinary).await?;
        insert(&mut fixture, 14_000, COLUMNS, "'mail', 'acme', 'bulk_update'").await?;
        insert(&mut fixture, 10_499, COLUMNS, ordinary).await?;
        skip_seq_values(&mut fixture).await?;
        insert(&mut fixture, 1, COLUMNS, ordinary).await?;
        let delayed = format!("'mail', 'r' || n, 'reminder', {}", now_plus(engine, 24 * HOUR));
        insert(&mut fixture, 15_000, &format!("{COLUMNS}, available_at"), &delayed).await?;

        let backlog = json_of(&fixture, "backlog mail")?;
        ensure!(backlog["waiting"] == 50_000 && backlog["is_sample"] == true, "{backlog}");
        let (flood, tenant) = (&backlog["types"][0], &backlog["keys"][0]);
        ensure!(flood["event_type"] == "bulk_update" && tenant["key"] == "Tenant/acme", "{backlog}");
        // The standard deviation is 145.
        let is_near = |due: &Value| due.as_u64().is_some_and(|due| due.abs_diff(14_000) <= 1000);
        ensure!(is_near(&flood["due"]) && is_near(&tenant["due"]), "{backlog}");
        assert_eq!(column(&backlog["keys"], "key"), json!(["Tenant/acme"]), "a sample cannot rank rare keys");
        let reminders = find(&backlog["types"], "event_type", "reminder")?;
        ensure!(reminders["waiting"] == 15_000 && reminders["due"] == 0, "{backlog}");

        let text = fixture.outbox(&["backlog", "mail"])?;
        assert_contains(&text, &["50,000 jobs are waiting", "random sample", "(others)"]);
        let row = text.lines().find(|line| line.starts_with("bulk_update")).with_context(|| text.clone())?;
        ensure!(row.contains('~'), "{text}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sample_that_times_out_is_repeated_with_the_first_rows_and_is_incomplete() -> Result<()> {
    let mut fixture = job_queues(Engine::Postgres, &["mail"], "").await?;
    enqueue(&mut fixture, "mail", 50_000, "early").await?;
    enqueue(&mut fixture, "mail", 1000, "late").await?;
    hang_statements(&mut fixture, "random()", 1).await?;
    let backlog = json_of(&fixture, "backlog mail")?;
    ensure!(backlog["is_complete"] == false && backlog["is_sample"] == true, "{backlog}");
    assert_eq!(column(&backlog["types"], "event_type"), json!(["early"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_characters_in_types_keys_and_errors_are_escaped() -> Result<()> {
    const TEXT: &str = "a\u{1b}[2J\r\nforged\u{9b}\u{202e}z";
    on_both_engines(async |engine| {
        let mut fixture = job_queues(engine, &["mail"], "").await?;
        enqueue(&mut fixture, "mail", 10, TEXT).await?;
        work(&fixture, "mail", "exit 1")?;
        fixture.execute(&format!("UPDATE outbox_tasks SET last_error = '{TEXT}'")).await?;
        let old = format!("'mail', '{TEXT}', '{TEXT}', {}", now_plus(engine, -HOUR));
        insert(&mut fixture, 5, &format!("{COLUMNS}, created_at"), &old).await?;

        for command in ["backlog mail", "why mail", "backlog mail --format json", "why mail --format json"] {
            let output = fixture.outbox(&words(command))?;
            ensure!(output.contains("[2J"), "{command}: {output:?}");
            ensure!(!output.contains(['\u{1b}', '\r', '\u{9b}', '\u{202e}']), "{command}: {output:?}");
            ensure!(
                !output.lines().any(|line| line.trim_start().starts_with("forged")),
                "{command}: {output:?}"
            );
        }
        let backlog = json_of(&fixture, "backlog mail")?;
        assert_eq!(backlog["types"][0]["event_type"], TEXT);
        assert_eq!(backlog["keys"][0]["key"], format!("Tenant/{TEXT}"));
        assert_eq!(backlog["errors"][0]["error"], TEXT);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_role_sees_the_backlog_and_its_retries() -> Result<()> {
    let (mut db, role, cli) = unprivileged_role().await?;
    let setup = format!(
        "{}
         insert into outbox_tasks (aggregate_type, aggregate_id, event_type) select 'Order', n, 'Paid' from generate_series(1, 10050) n;
         update outbox_tasks set retry_count = 1, last_error = 'refused', available_at = now() + interval '1 hour' where seq <= 3",
        read_only_grants(&role)?
    );
    sql(&mut db, &setup).await?;
    let backlog = document(&cli.succeeds(&words("backlog default --format json"))?)?;
    ensure!(backlog["waiting"] == 10_050 && backlog["errors"][0]["count"] == 3, "{backlog}");
    let group = backlog["errors"][0]["group"].as_str().context("no group")?;
    assert_contains(&cli.succeeds(&["backlog", "default"])?, &["Paid", "refused", group]);
    assert_eq!(cli.succeeds(&["list", "--group", group])?.matches("Paid").count(), 3);
    assert_contains(&cli.succeeds(&["status"])?, &["10,050"]);
    Ok(())
}
